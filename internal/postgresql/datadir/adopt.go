package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// overridesFile, in layout.AdoptingDir, has the settings of ALTER SYSTEM and of the last command line.
const overridesFile = "alters.conf"

// wasStartedByKeeper recognizes a keeper's data by postgresql.auto.conf: a keeper has reset that file, or it is missing
// because a base backup skipped the link to /dev/null.
func (f Config) wasStartedByKeeper() (bool, error) {
	if reset, err := f.isAutoConfReset(); reset || err != nil {
		return reset, err
	}
	hadFirstStart := fileutil.Exists(f.layout.Path(layout.AdoptingDir)) ||
		fileutil.Exists(f.layout.Path(layout.FirstStartConf))
	return hadFirstStart && !fileutil.Exists(f.layout.Path(layout.AutoConf)), nil
}

// isForeign returns postgresql.DataDirStatus.ForeignConfig. A first start leaves the data's own files in place.
func (f Config) isForeign() bool {
	started, err := f.wasStartedByKeeper()
	return err != nil || !started || fileutil.Exists(f.layout.Path(layout.AdoptingDir))
}

// beginAdoption copies the data's own configuration files to layout.AdoptingDir. It does nothing if the files have been
// copied already, or if a keeper has created the data.
func (f Config) beginAdoption() error {
	saved := f.layout.Path(layout.AdoptingDir)
	if started, err := f.wasStartedByKeeper(); started || err != nil {
		return err
	}

	tmp := saved + ".tmp"
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	if err := os.Mkdir(tmp, 0o700); err != nil {
		return err
	}
	for _, name := range []string{
		layout.MainConf, layout.AutoConf, layout.HBAConf, layout.IdentConf, layout.OptsFile,
		layout.StandbySignal, layout.RecoverySignal,
	} {
		if err := fileutil.IgnoreNotExist(fileutil.CopySmallFile(f.layout.Path(name), filepath.Join(tmp, name))); err != nil {
			return err
		}
	}
	overrides, err := overridesIn(tmp)
	if err == nil && overrides != "" {
		err = fileutil.WriteFile(filepath.Join(tmp, overridesFile), overrides)
	}

	if err != nil {
		return err
	}
	if err := atomicfile.Sync(tmp); err != nil {
		return err
	}
	if err := os.RemoveAll(saved); err != nil {
		return err
	}
	if err := os.Rename(tmp, saved); err != nil {
		return err
	}
	return atomicfile.Sync(f.layout.DataDir)
}

// finishAdoption records that the data's own configuration is no longer in effect.
func (f Config) finishAdoption() error {
	saved, original := f.layout.Path(layout.AdoptingDir), f.layout.Path(layout.OriginalDir)
	if !fileutil.Exists(saved) {
		return nil
	}
	if err := os.RemoveAll(original); err != nil {
		return err
	}
	if err := os.Rename(saved, original); err != nil {
		return err
	}
	return atomicfile.Sync(f.layout.DataDir)
}

// overridesIn returns the content of overridesFile for the files in a directory.
func overridesIn(dir string) (string, error) {
	auto, err := fileutil.ReadOptional(filepath.Join(dir, layout.AutoConf))
	if err != nil {
		return "", err
	}
	options, err := commandLineOptions(dir)
	if err != nil {
		return "", err
	}
	delete(options, conf.WALLogHints) // it may be a keeper's own choice, which must not get into the cluster spec
	imported, _ := conf.Existing(options)
	return conf.FilterAutoConf(auto) + conf.File(conf.Config{Parameters: imported}), nil
}

// commandLineOptions returns the parameters in the postmaster.opts of a directory, unless they come
// from a first start by a keeper.
func commandLineOptions(dir string) (map[string]string, error) {
	opts, err := os.ReadFile(filepath.Join(dir, layout.OptsFile))
	if err != nil {
		return nil, fileutil.IgnoreNotExist(err)
	}
	options := conf.ParsePostmasterOpts(string(opts))
	if filepath.Base(options["config_file"]) == layout.FirstStartConf {
		return nil, nil
	}
	return options, nil
}

// originalIncludes returns the directives with which a first start includes the data's own
// configuration.
func (f Config) originalIncludes() (string, error) {
	path, err := f.originalConfigFile()
	if err != nil {
		return "", err
	}
	var text string
	if path != "" {
		text = conf.Include(path)
	}
	if overrides := layout.AdoptingDir + "/" + overridesFile; fileutil.Exists(f.layout.Path(overrides)) {
		text += conf.Include(overrides)
	}
	return text, nil
}

// originalConfigFile returns the data's own postgresql.conf, or "" if it has none. Debian keeps the
// file outside of the data directory, and names it on the command line.
func (f Config) originalConfigFile() (string, error) {
	if fileutil.Exists(f.layout.Path(layout.MainConf)) {
		return layout.MainConf, nil
	}
	options, err := commandLineOptions(f.layout.Path(layout.AdoptingDir))
	path := options["config_file"]
	if err != nil || path == "" {
		return "", err
	}

	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("the data was last started with a configuration file that can't be read: %w; "+
			"put a copy in %s/postgresql.conf, or an empty file to continue without it", err, f.layout.DataDir)
	}
	return path, file.Close()
}

// ExistingConfig returns the data's own configuration. The server must be running after a first
// start. Configuration files outside of the data directory are copied into it, so that standbys get
// them too.
func (d *Dir) ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error) {
	saved := d.layout.Path(layout.AdoptingDir)
	config, err := d.client.ConfigOutside(ctx, layout.FirstStartConf)
	if err != nil && !fileutil.Exists(saved) && d.Config().HasStandbySignal() {
		config, err = d.standbyConfig() // a standby that awaits a snapshot answers no query
	}
	if err != nil {
		return postgresql.ExistingConfig{}, err
	}
	if !fileutil.Exists(saved) {
		conf.DropKeepersValues(config.Parameters)
		return config, nil
	}

	config.SavedIn = d.layout.Path(layout.OriginalDir)
	for _, file := range []struct{ from, toDir, name string }{
		{config.Parameters["hba_file"], saved, layout.HBAConf},
		{config.IdentFile, saved, layout.IdentConf},
		{config.IdentFile, d.Path(), layout.IdentConf},
	} {
		if file.from == "" || file.from == d.layout.Path(file.name) {
			continue
		}
		err := fileutil.CopySmallFile(file.from, filepath.Join(file.toDir, file.name))
		if fileutil.IgnoreNotExist(err) != nil {
			return postgresql.ExistingConfig{}, fmt.Errorf("copy the existing configuration: %w", err)
		}
	}
	return config, nil
}

// standbyConfig returns the configuration of a keeper's standby without a query.
func (d *Dir) standbyConfig() (postgresql.ExistingConfig, error) {
	parameters, err := d.Config().Parameters()
	if err != nil {
		return postgresql.ExistingConfig{}, err
	}
	prepared, err := os.ReadDir(d.layout.Path("pg_twophase"))
	return postgresql.ExistingConfig{Parameters: parameters, Prepared: len(prepared)}, err
}

// RollbackAdoption undoes the changes of a first start to the configuration files, so that the data can be started
// again with its own configuration.
func (d *Dir) RollbackAdoption(context.Context) error {
	saved := d.layout.Path(layout.AdoptingDir)
	if !fileutil.Exists(saved) {
		return nil
	}
	copyBack := func(name string) error {
		return fileutil.CopySmallFile(filepath.Join(saved, name), d.layout.Path(name))
	}

	// Without its signal file, a standby's data would start as a primary.
	for _, name := range []string{layout.StandbySignal, layout.RecoverySignal} {
		err := copyBack(name)
		if errors.Is(err, fs.ErrNotExist) {
			err = fileutil.RemoveFile(d.layout.Path(name))
		}
		if err != nil {
			return err
		}
	}
	// postgresql.auto.conf is copied last: once it has its original content, beginAdoption saves all files again.
	for _, name := range []string{layout.OptsFile, layout.AutoConf} {
		if err := fileutil.IgnoreNotExist(copyBack(name)); err != nil {
			return err
		}
	}

	for _, name := range []string{layout.FirstStartConf, layout.FirstStartHBA, layout.AutoConfTemp} {
		if err := fileutil.RemoveFile(d.layout.Path(name)); err != nil {
			return err
		}
	}
	return atomicfile.Sync(d.Path())
}
