package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/external"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

const (
	// masterSpaceDivisor estimates the space that pg_upgrade --link needs for the new catalogs: the size of the data,
	// divided by this number.
	masterSpaceDivisor = 20
	// checksumsByDefaultMajor is the first version whose initdb has --no-data-checksums.
	checksumsByDefaultMajor = 18
)

// schemaParameters are the user's parameters on which the restore of a schema may depend, apart from those of
// extensions. Other parameters, such as shared_buffers or statement_timeout, could only harm pg_upgrade.
var schemaParameters = strings.Fields(`shared_preload_libraries dynamic_library_path extension_control_path wal_level
	max_locks_per_transaction max_prepared_transactions max_replication_slots max_worker_processes
	dynamic_shared_memory_type max_active_replication_origins output_plugin_libraries`)

// Check returns everything that prevents the upgrade on this host, and notes on what the upgrade destroys there. The
// check continues after a finding, unless the remaining checks depend on the one that failed. Check doesn't change the
// data, which is in use.
func (u *Upgrader) Check(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, findings []error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	findings = []error{fileutil.RequireMovable(u.dir.Path()), u.checkSpace(ctx, o)}
	if fileutil.Exists(u.layout.OldVersionDir()) {
		findings = append(findings, fmt.Errorf("%s is left from an earlier upgrade; remove it", u.layout.OldVersionDir()))
	}

	installed := u.programs.Has(o.To)
	if installed {
		var rejections []error
		o.Parameters, rejections = u.checkParameters(ctx, o)
		findings = append(findings, rejections...)
	} else {
		findings = append(findings, fmt.Errorf("it lacks PostgreSQL %d; install that, and restart the keeper with "+
			"--pg-upgrade-bin-path", o.To))
	}
	if !fileutil.Exists(u.dir.Path()) && !o.Master {
		return nil, findings // a spare keeper
	}

	facts, err := u.instance.Facts(ctx, o.From, o.To)
	if err != nil {
		return nil, append(findings, fmt.Errorf("its PostgreSQL must be running, and can't be queried: %w", err))
	}
	accepted := false
	if installed {
		var more []error
		accepted, more = u.checkNewVersion(ctx, o, facts)
		findings = append(findings, more...)
	}
	// pg_upgrade --check decides whether the upgrade is possible, but names only the first obstacle that it finds.
	if !accepted {
		for _, obstacle := range facts.Obstacles {
			findings = append(findings, errors.New(obstacle))
		}
	}
	return upgradeNotes(o, facts), findings
}

// checkParameters returns the parameters that the new version accepts, and an error for each of the others.
func (u *Upgrader) checkParameters(ctx context.Context, o postgresql.UpgradeOptions) (map[string]string, []error) {
	rejected, err := u.instance.Validate(ctx, o.To, o.Parameters)
	accepted, findings := maps.Clone(o.Parameters), []error{err}
	for _, name := range slices.Sorted(maps.Keys(rejected)) {
		delete(accepted, name)
		findings = append(findings, fmt.Errorf("PostgreSQL %d rejects pgParameters: %s; change that, or use --set",
			o.To, rejected[name].Reason))
	}
	return accepted, findings
}

// checkNewVersion creates the data directory of the new version, and checks the libraries with it. On the master it
// then reports whether pg_upgrade --check accepts the data.
func (u *Upgrader) checkNewVersion(
	ctx context.Context, o postgresql.UpgradeOptions, facts postgresql.UpgradeFacts,
) (accepted bool, findings []error) {
	if err := u.prepare(ctx, o, facts); err != nil {
		return false, []error{err}
	}
	preloadable, findings := u.checkLibraries(ctx, o, facts.Libraries)
	if !o.Master {
		return false, findings
	}

	parameters := maps.Clone(o.Parameters)
	maps.DeleteFunc(parameters, func(name, _ string) bool {
		return !slices.Contains(schemaParameters, name) && !strings.Contains(name, ".")
	})
	parameters["shared_preload_libraries"] = preloadable
	text := conf.File(conf.Config{Parameters: parameters})
	err := fileutil.WriteFile(filepath.Join(u.layout.NewVersionDir(), layout.MainConf), text)
	if err == nil {
		err = u.checkRunning(ctx, o)
	}
	return err == nil, append(findings, err)
}

// checkLibraries makes the new version load each library that the parameters or the functions name. It returns the
// part of shared_preload_libraries that can be loaded.
func (u *Upgrader) checkLibraries(
	ctx context.Context, o postgresql.UpgradeOptions, ofFunctions []string,
) (preloadable string, findings []error) {
	loads := func(library, shared, session string) bool {
		err := u.programs.Run(ctx, proc.Command{Name: "postgres", Major: o.To, Args: []string{
			"--single", "-D", u.layout.NewVersionDir(), "-c", "log_line_prefix=", "-c", "log_checkpoints=off",
			"-c", "shared_preload_libraries=" + shared, "-c", "session_preload_libraries=" + session,
			"-c", proc.NoHugePages, "template1",
		}})
		if err != nil {
			findings = append(findings, fmt.Errorf("install %s for PostgreSQL %d: %w", library, o.To, err))
		}
		return err == nil
	}

	for _, library := range splitLibraries(o.Parameters["shared_preload_libraries"]) {
		// A library may depend on those before it.
		if list := strings.TrimPrefix(preloadable+","+library, ","); loads(library, list, "") {
			preloadable = list
		}
	}
	for _, library := range append(splitLibraries(o.Parameters["session_preload_libraries"]), ofFunctions...) {
		loads(library, preloadable, library)
	}
	return preloadable, findings
}

func splitLibraries(list string) (libraries []string) {
	for library := range strings.SplitSeq(list, ",") {
		if library = strings.TrimSpace(library); library != "" {
			libraries = append(libraries, library)
		}
	}
	return libraries
}

// checkRunning runs pg_upgrade --check against the running server. pg_upgrade reads the socket directory from
// postmaster.pid, and would take a relative path for a host name (get_sock_dir in pg_upgrade/option.c). So pg_upgrade
// is given a substitute data directory, which has links to the real files, and a postmaster.pid with an absolute path.
func (u *Upgrader) checkRunning(ctx context.Context, o postgresql.UpgradeOptions) error {
	l := u.layout
	workDir := l.Sibling(upgradeWorkDir)
	links := filepath.Join(workDir, "links")
	if err := os.RemoveAll(workDir); err != nil {
		return err
	}
	if err := os.MkdirAll(links, 0o700); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(links) }()
	for _, name := range layout.RequiredEntries {
		if name != layout.ControlFile {
			if err := os.Symlink(l.Path(name), filepath.Join(links, name)); err != nil {
				return err
			}
		}
	}

	file, err := proc.ReadPIDFile(l.DataDir)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("%d\n%s\n0\n%s\n%s\n", file.PID, l.DataDir, file.Port, absoluteSocketDir(file))
	if err := fileutil.WriteFile(filepath.Join(links, proc.PIDFileName), text); err != nil {
		return err
	}
	// pg_upgrade tests whether the old server is running by trying to start a second postmaster (setup in
	// pg_upgrade.c). The invalid port ensures that this start fails, so that two postmasters never use the same files.
	return u.pgUpgrade(ctx, o, links, "--check", "--old-options", "-c port=invalid")
}

// checkSpace returns an error unless a base backup fits beside a standby's data, or new catalogs beside the master's.
func (u *Upgrader) checkSpace(ctx context.Context, o postgresql.UpgradeOptions) error {
	linked, err := external.LinkedDirs(u.dir.Path())
	if err != nil {
		return err
	}
	for _, path := range append(linked, u.layout.Parent()) {
		s, err := u.dir.SpaceAt(ctx, path, nil)
		if o.Master {
			s.Current /= masterSpaceDivisor
		}
		if err != nil {
			return err
		}
		if s.Current > s.Free {
			return fmt.Errorf("%s has %d MiB free, and the upgrade needs %d MiB; enlarge it", s.Path, s.Free>>20, s.Current>>20)
		}
	}
	return nil
}

// prepare creates an empty data directory of the new version.
func (u *Upgrader) prepare(ctx context.Context, o postgresql.UpgradeOptions, facts postgresql.UpgradeFacts) error {
	l := u.layout
	if err := u.remove(ctx, l.NewVersionDir()); err != nil {
		return err
	}

	c := proc.Command{Name: "initdb", Major: o.To, Env: u.marker(), Args: []string{
		"-U", o.Superuser, "--auth=trust", "--no-sync", "--encoding", facts.Encoding,
		"--lc-collate", facts.Collate, "--lc-ctype", facts.CType, "--wal-segsize", strconv.Itoa(facts.SegmentMiB),
	}}
	if facts.Checksums {
		c.Args = append(c.Args, "--data-checksums")
	} else if o.To >= checksumsByDefaultMajor {
		c.Args = append(c.Args, "--no-data-checksums")
	}
	return u.external.RunInitdb(ctx, c, l.NewVersionDir())
}
