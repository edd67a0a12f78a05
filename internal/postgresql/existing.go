package postgresql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
)

// Data that comes from elsewhere has a configuration of its own. It is copied to
// adoptingDir before the first start, which includes it, and kept in originalDir
// from the first ordinary start on, which replaces the files in their places. So
// the names tell which of the two the data directory has been through last,
// whatever was interrupted.
const (
	adoptingDir = "stolon-adopting"
	originalDir = "stolon-original-config"
	// altersFile has what ALTER SYSTEM and the command line had set.
	altersFile = "alters.conf"

	autoConf = "postgresql.auto.conf"
	optsFile = "postmaster.opts"
)

// ExistingConfig is what data that runs for the first time came with.
type ExistingConfig struct {
	Parameters map[string]string // of its configuration files and its last command line
	Prepared   int               // prepared transactions
	Kept       string            // directory with copies of the files
}

// keepConfig copies the configuration files that the data came with, unless that
// was done, or the data is a stolon keeper's: then postgresql.auto.conf sets
// nothing or, in a backup, is missing, and there is a file of the first start.
func (i *Instance) keepConfig() error {
	dir := i.o.DataDir
	kept := filepath.Join(dir, adoptingDir)
	if forgotten, err := autoConfForgotten(dir); forgotten || err != nil {
		return err
	}
	if !exists(filepath.Join(dir, autoConf)) && (exists(kept) || exists(filepath.Join(dir, firstConf))) {
		return nil
	}
	tmp := kept + ".tmp"
	if err := errors.Join(os.RemoveAll(tmp), os.Mkdir(tmp, 0o700)); err != nil {
		return err
	}
	for _, name := range []string{"postgresql.conf", autoConf, "pg_hba.conf", "pg_ident.conf", optsFile, standbySignal, recoverySignal} {
		if err := copyConfig(filepath.Join(dir, name), tmp, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	alters, err := altersIn(tmp)
	if err == nil && alters != "" {
		err = atomicfile.Replace(tmp, altersFile, alters)
	}
	if err := errors.Join(err, atomicfile.SyncDir(tmp), os.RemoveAll(kept)); err != nil {
		return err
	}
	return errors.Join(os.Rename(tmp, kept), atomicfile.SyncDir(dir))
}

// altersIn returns, as configuration lines, what the kept files say of settings
// that were made by other means than postgresql.conf.
func altersIn(kept string) (string, error) {
	auto, err := os.ReadFile(filepath.Join(kept, autoConf))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	started, err := startedWith(kept)
	if err != nil {
		return "", err
	}
	taken, _ := conf.Existing(started)
	return conf.AltersOnly(string(auto)) + conf.File(conf.Config{Parameters: taken}), nil
}

// startedWith returns the parameters on the command line before the keeper's.
func startedWith(kept string) (map[string]string, error) {
	opts, err := os.ReadFile(filepath.Join(kept, optsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	started := conf.Started(string(opts))
	if filepath.Base(started["config_file"]) == firstConf {
		return nil, err // that was us
	}
	return started, err
}

func copyConfig(from, dir, name string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return atomicfile.Replace(dir, name, string(text))
}

// include returns the lines by which a first start goes by what the data came
// with. Debian has postgresql.conf outside of the data directory, and names it on
// the command line.
func (i *Instance) include() (string, error) {
	dir, kept := i.o.DataDir, filepath.Join(i.o.DataDir, adoptingDir)
	text := ""
	if exists(filepath.Join(dir, "postgresql.conf")) {
		text = conf.Include("postgresql.conf")
	} else {
		started, err := startedWith(kept)
		if err != nil {
			return "", err
		}
		if path := started["config_file"]; path != "" {
			f, err := os.Open(path)
			if err != nil {
				return "", fmt.Errorf("the data was last started with a configuration file that can't be read: %w; "+
					"put a copy in %s/postgresql.conf, or an empty file to go on without it", err, dir)
			}
			f.Close()
			text = conf.Include(path)
		}
	}
	if exists(filepath.Join(kept, altersFile)) {
		text += conf.Include(adoptingDir + "/" + altersFile)
	}
	return text, nil
}

// ExistingConfig returns what the data came with, by the words of the server that runs
// for the first time. Configuration files from outside the data directory are
// copied, so that standbys get them too.
func (i *Instance) ExistingConfig(ctx context.Context) (ExistingConfig, error) {
	e := ExistingConfig{Parameters: map[string]string{}}
	var ident string
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		// What the command line has another value for has an error.
		rows, err := queryRows(ctx, c, `
			select lower(name), setting from pg_file_settings
			where name is not null and setting is not null and sourcefile not like '%/`+firstConf+`' order by seqno`,
			func(rows *sql.Rows) (r [2]string, err error) { return r, rows.Scan(&r[0], &r[1]) })
		if err != nil {
			return err
		}
		for _, r := range rows { // later ones win
			e.Parameters[r[0]] = r[1]
		}
		return c.QueryRowContext(ctx, "select count(*), current_setting('ident_file') from pg_prepared_xacts").Scan(&e.Prepared, &ident)
	})
	if err != nil {
		return ExistingConfig{}, fmt.Errorf("ask what the data was configured with: %w", err)
	}
	dir := i.o.DataDir
	kept := filepath.Join(dir, adoptingDir)
	if !exists(kept) {
		conf.DropDefaults(e.Parameters)
		return e, nil
	}
	e.Kept = filepath.Join(dir, originalDir)
	for _, f := range []struct{ from, dir, name string }{
		{e.Parameters["hba_file"], kept, "pg_hba.conf"},
		{ident, kept, "pg_ident.conf"},
		{ident, dir, "pg_ident.conf"},
	} {
		if f.from == "" || f.from == filepath.Join(dir, f.name) {
			continue
		}
		if err := copyConfig(f.from, f.dir, f.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return ExistingConfig{}, fmt.Errorf("copy what the data was configured with: %w", err)
		}
	}
	return e, nil
}

// configKept notes that the data is not configured by what it came with any more.
func (i *Instance) configKept() error {
	kept := filepath.Join(i.o.DataDir, adoptingDir)
	if !exists(kept) {
		return nil
	}
	original := filepath.Join(i.o.DataDir, originalDir)
	return errors.Join(os.RemoveAll(original), os.Rename(kept, original))
}

// RollbackAdoption undoes what a first start changed in the files of the data, which was
// not adopted: what started PostgreSQL before can start it again.
func (i *Instance) RollbackAdoption(context.Context) error {
	dir, kept := i.o.DataDir, filepath.Join(i.o.DataDir, adoptingDir)
	if !exists(kept) {
		return nil
	}
	for _, name := range []string{standbySignal, recoverySignal} {
		// Without the one that it had, a standby's data would start as a primary.
		err := copyConfig(filepath.Join(kept, name), dir, name)
		if errors.Is(err, fs.ErrNotExist) {
			err = removeFile(filepath.Join(dir, name))
		}
		if err != nil {
			return err
		}
	}
	for _, name := range []string{optsFile, autoConf} { // last and in this order, see keepConfig
		if err := copyConfig(filepath.Join(kept, name), dir, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for _, name := range []string{firstConf, firstHBA} {
		if err := removeFile(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(dir)
}
