package preflight

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

// requiredPrograms are the PostgreSQL programs that a keeper runs.
var requiredPrograms = []string{"postgres", "initdb", "pg_basebackup", "pg_rewind"}

// PostgresOptions returns the options of the keeper's PostgreSQL instance.
func (c *Config) PostgresOptions(log *zap.Logger) proc.Options {
	return proc.Options{
		DataDir:           c.PostgresDir(),
		BinDir:            c.BinDir,
		WALDir:            c.WALDir,
		SocketDir:         c.SocketDirs,
		Port:              c.Port,
		CommitGuard:       c.CommitGuard,
		Superuser:         c.Superuser.User,
		SuperuserPassword: c.Superuser.Password,
		Log:               log,
	}
}

// checkPrograms verifies that PostgreSQL's programs exist and have a supported version.
func (c *Config) checkPrograms(ctx context.Context) error {
	where := cmp.Or(c.BinDir, "$PATH")
	major, _, err := proc.NewRunner(c.BinDir).Version(ctx)

	// This check is the first, because an old version may lack some of the required programs.
	if err == nil && major < conf.MinMajor {
		return fmt.Errorf("%w. A newer version can't start this version's data, so keep the keeper of stolon 0.17 until "+
			"you convert the data as doc/getting-started/upgrade_legacy.md#postgresql-12-or-older describes. "+
			"If you have no data of PostgreSQL %d, set --pg-bin-path to the programs of a supported version",
			conf.CheckVersion(major), major)
	}

	for _, name := range requiredPrograms {
		if !hasProgram(c.BinDir, name) {
			return fmt.Errorf("PostgreSQL's program %s is not in %s; "+
				"--pg-bin-path must name the directory with the programs of PostgreSQL 13 to 19", name, where)
		}
	}

	if err != nil {
		return fmt.Errorf("cannot determine the version of PostgreSQL in %s (--pg-bin-path): %w; "+
			`repair that installation, so that "postgres -V" works`, where, err)
	}
	if err := conf.CheckVersion(major); err != nil {
		return fmt.Errorf("%w (--pg-bin-path)", err)
	}

	if c.UpgradeBinDir == "" {
		return nil
	}
	if major, _, err = proc.NewRunner(c.UpgradeBinDir).Version(ctx); err != nil {
		return fmt.Errorf("--pg-upgrade-bin-path must name a directory with PostgreSQL's programs, not %s", c.UpgradeBinDir)
	}
	if err := conf.CheckVersion(major); err != nil {
		return fmt.Errorf("%w (--pg-upgrade-bin-path)", err)
	}
	return nil
}

// hasProgram reports whether an executable file is in binDir, or in $PATH if binDir is "".
func hasProgram(binDir, name string) bool {
	dirs := filepath.SplitList(os.Getenv("PATH"))
	if binDir != "" {
		dirs = []string{binDir}
	}
	return slices.ContainsFunc(dirs, func(dir string) bool {
		info, err := os.Stat(filepath.Join(dir, name))
		return err == nil && !info.IsDir() && info.Mode()&0o111 != 0
	})
}
