package datadir

import (
	"cmp"
	"os"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
)

// Config is the configuration files and signal files of a data directory.
type Config struct{ layout layout }

// Config returns the configuration files of the data directory.
func (d *Dir) Config() Config { return Config{d.layout} }

// ConfigOf returns the configuration files of a data directory.
func ConfigOf(dataDir string) Config { return Config{layout{dataDir: dataDir}} }

// ALTER SYSTEM would make the instances differ. Since PostgreSQL 17 it can be disabled. Earlier
// versions get a postgresql.auto.conf that is a link to /dev/null, so that the command fails as it
// does under stolon 0.17. A base backup of such data logs that it skipped a special file.
const (
	allowAlterSystemMajor = 17
	emptyAutoConf         = "# ALTER SYSTEM is refused; use pgParameters in the cluster specification.\n"
)

// WriteForStart writes the configuration and the signal files for a start of data with the given
// major version. With firstStart, the data's own configuration is saved and stays in effect, except
// where c overrides it.
func (f Config) WriteForStart(c conf.Config, firstStart bool, major int) error {
	saveOriginal := f.finishAdoption
	if firstStart {
		saveOriginal = f.beginAdoption
	}
	if err := saveOriginal(); err != nil {
		return err
	}
	if err := f.resetAutoConf(major); err != nil {
		return err
	}

	if err := f.setSignal(standbySignal, c.Recovery != nil && c.Recovery.Standby); err != nil {
		return err
	}
	if err := f.setSignal(recoverySignal, c.Recovery != nil && !c.Recovery.Standby); err != nil {
		return err
	}

	if !firstStart {
		return f.Write(c)
	}
	includes, err := f.originalIncludes()
	if err != nil {
		return err
	}
	return f.write(firstStartConf, includes+conf.File(c), firstStartHBA, conf.HBAFile(c))
}

// Write writes postgresql.conf, pg_hba.conf and, if c says so, pg_ident.conf. It leaves the signal files alone.
func (f Config) Write(c conf.Config) error {
	if err := f.writeIdent(c.Ident); err != nil {
		return err
	}
	return f.write(mainConf, conf.File(c), hbaConf, conf.HBAFile(c))
}

// writeIdent replaces or restores pg_ident.conf. The first replacement saves the operator's file.
func (f Config) writeIdent(ident conf.Ident) error {
	current, original := f.layout.path(identConf), f.layout.path(originalIdent)
	if ident.Restore {
		return ignoreNotExist(os.Rename(original, current))
	}
	if ident.Text == "" {
		return nil
	}

	if !exists(original) {
		text, err := readOptional(current)
		if err != nil {
			return err
		}
		if err := cmp.Or(writeFile(original, text), atomicfile.SyncDir(f.layout.dataDir)); err != nil {
			return err
		}
	}
	return writeFile(current, ident.Text)
}

func (f Config) write(confName, confText, hbaName, hbaText string) error {
	if err := writeFile(f.layout.path(confName), confText); err != nil {
		return err
	}
	if err := writeFile(f.layout.path(hbaName), hbaText); err != nil {
		return err
	}
	return atomicfile.SyncDir(f.layout.dataDir)
}

// ServerArgs returns the arguments of postgres that select the files of WriteForStart. They override
// the files themselves, which at a first start include the user's and may name other locations.
func (f Config) ServerArgs(firstStart bool, major int) []string {
	hba := hbaConf
	if firstStart {
		hba = firstStartHBA
	}
	args := []string{"-c", "data_directory=" + f.layout.dataDir, "-c", "hba_file=" + f.layout.path(hba)}
	if major >= allowAlterSystemMajor {
		args = append(args, "-c", "allow_alter_system=off")
	}
	if firstStart {
		args = append(args, "-c", "config_file="+f.layout.path(firstStartConf))
	}
	return args
}

// Lookup returns the value of a parameter in postgresql.conf.
func (f Config) Lookup(name string) (value string, ok bool) {
	text, err := os.ReadFile(f.layout.path(mainConf))
	if err != nil {
		return "", false
	}
	return conf.Lookup(string(text), name)
}

// Parameters returns the content of a postgresql.conf that a keeper has written.
func (f Config) Parameters() (map[string]string, error) {
	text, err := readOptional(f.layout.path(mainConf))
	return conf.Parse(text), err
}

// HasStandbySignal reports whether standby.signal exists.
func (f Config) HasStandbySignal() bool { return exists(f.layout.path(standbySignal)) }

// HasRecoverySignal reports whether recovery.signal exists.
func (f Config) HasRecoverySignal() bool { return exists(f.layout.path(recoverySignal)) }

// WritePromoteSignal creates the file that makes a standby promote at the next SIGUSR1.
func (f Config) WritePromoteSignal() error { return f.setSignal("promote", true) }

func (f Config) setSignal(name string, present bool) error {
	if present {
		return writeFile(f.layout.path(name), "")
	}
	return removeFile(f.layout.path(name))
}

// resetAutoConf discards the settings of ALTER SYSTEM.
func (f Config) resetAutoConf(major int) error {
	if major < allowAlterSystemMajor {
		return linkToDevNull(f.layout.path(autoConf))
	}
	return writeFile(f.layout.path(autoConf), emptyAutoConf)
}

// isAutoConfReset reports whether postgresql.auto.conf is as resetAutoConf leaves it.
func (f Config) isAutoConfReset() (bool, error) {
	path := f.layout.path(autoConf)
	if isDevNullLink(path) {
		return true, nil
	}
	text, err := readOptional(path)
	return text == emptyAutoConf, err
}

func isDevNullLink(path string) bool {
	target, err := os.Readlink(path)
	return err == nil && target == os.DevNull
}

func linkToDevNull(path string) error {
	if isDevNullLink(path) {
		return nil
	}
	if err := removeFile(path); err != nil {
		return err
	}
	return os.Symlink(os.DevNull, path)
}
