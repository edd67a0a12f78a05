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
)

// overridesFile, in adoptingDir, has the settings of ALTER SYSTEM and of the last command line.
const overridesFile = "alters.conf"

// beginAdoption copies the data's own configuration files to adoptingDir. It does nothing if that
// was done already or the data is a keeper's. In both cases postgresql.auto.conf has been reset, or
// is missing because a base backup skipped the link.
func (f Config) beginAdoption() error {
	saved := f.layout.path(adoptingDir)
	if reset, err := f.isAutoConfReset(); reset || err != nil {
		return err
	}
	startedByKeeper := exists(saved) || exists(f.layout.path(firstStartConf))
	if startedByKeeper && !exists(f.layout.path(autoConf)) {
		return nil
	}

	tmp := saved + ".tmp"
	if err := errors.Join(os.RemoveAll(tmp), os.Mkdir(tmp, 0o700)); err != nil {
		return err
	}
	for _, name := range []string{mainConf, autoConf, hbaConf, identConf, optsFile, standbySignal, recoverySignal} {
		if err := ignoreNotExist(copySmallFile(f.layout.path(name), filepath.Join(tmp, name))); err != nil {
			return err
		}
	}
	overrides, err := overridesIn(tmp)
	if err == nil && overrides != "" {
		err = writeFile(filepath.Join(tmp, overridesFile), overrides)
	}

	if err := errors.Join(err, atomicfile.SyncDir(tmp), os.RemoveAll(saved)); err != nil {
		return err
	}
	return errors.Join(os.Rename(tmp, saved), atomicfile.SyncDir(f.layout.dataDir))
}

// finishAdoption records that the data's own configuration is no longer in effect.
func (f Config) finishAdoption() error {
	saved, original := f.layout.path(adoptingDir), f.layout.path(originalDir)
	if !exists(saved) {
		return nil
	}
	return errors.Join(os.RemoveAll(original), os.Rename(saved, original))
}

// overridesIn returns the content of overridesFile for the files in a directory.
func overridesIn(dir string) (string, error) {
	auto, err := readOptional(filepath.Join(dir, autoConf))
	if err != nil {
		return "", err
	}
	options, err := commandLineOptions(dir)
	if err != nil {
		return "", err
	}
	imported, _ := conf.Existing(options)
	return conf.FilterAutoConf(auto) + conf.File(conf.Config{Parameters: imported}), nil
}

// commandLineOptions returns the parameters in the postmaster.opts of a directory, unless they come
// from a first start by a keeper.
func commandLineOptions(dir string) (map[string]string, error) {
	opts, err := os.ReadFile(filepath.Join(dir, optsFile))
	if err != nil {
		return nil, ignoreNotExist(err)
	}
	options := conf.ParsePostmasterOpts(string(opts))
	if filepath.Base(options["config_file"]) == firstStartConf {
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
	if overrides := adoptingDir + "/" + overridesFile; exists(f.layout.path(overrides)) {
		text += conf.Include(overrides)
	}
	return text, nil
}

// originalConfigFile returns the data's own postgresql.conf, or "" if it has none. Debian keeps the
// file outside of the data directory, and names it on the command line.
func (f Config) originalConfigFile() (string, error) {
	if exists(f.layout.path(mainConf)) {
		return mainConf, nil
	}
	options, err := commandLineOptions(f.layout.path(adoptingDir))
	path := options["config_file"]
	if err != nil || path == "" {
		return "", err
	}

	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("the data was last started with a configuration file that can't be read: %w; "+
			"put a copy in %s/postgresql.conf, or an empty file to continue without it", err, f.layout.dataDir)
	}
	return path, file.Close()
}

// ExistingConfig returns the data's own configuration. The server must be running after a first
// start. Configuration files outside of the data directory are copied into it, so that standbys get
// them too.
func (d *Dir) ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error) {
	saved := d.layout.path(adoptingDir)
	config, err := d.client.ConfigOutside(ctx, firstStartConf)
	if err != nil && !exists(saved) && d.Config().HasStandbySignal() {
		config, err = d.standbyConfig() // it may await a snapshot
	}
	if err != nil {
		return postgresql.ExistingConfig{}, err
	}
	if !exists(saved) {
		conf.DropDefaults(config.Parameters)
		return config, nil
	}

	config.SavedIn = d.layout.path(originalDir)
	for _, file := range []struct{ from, toDir, name string }{
		{config.Parameters["hba_file"], saved, hbaConf},
		{config.IdentFile, saved, identConf},
		{config.IdentFile, d.Path(), identConf},
	} {
		if file.from == "" || file.from == d.layout.path(file.name) {
			continue
		}
		if err := ignoreNotExist(copySmallFile(file.from, filepath.Join(file.toDir, file.name))); err != nil {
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
	prepared, err := os.ReadDir(d.layout.path("pg_twophase"))
	return postgresql.ExistingConfig{Parameters: parameters, Prepared: len(prepared)}, err
}

// RollbackAdoption undoes the changes of a first start to the configuration files, so that the data
// can be started again as it was before.
func (d *Dir) RollbackAdoption(context.Context) error {
	saved := d.layout.path(adoptingDir)
	if !exists(saved) {
		return nil
	}
	restore := func(name string) error { return copySmallFile(filepath.Join(saved, name), d.layout.path(name)) }

	// Without its signal file, a standby's data would start as a primary.
	for _, name := range []string{standbySignal, recoverySignal} {
		err := restore(name)
		if errors.Is(err, fs.ErrNotExist) {
			err = removeFile(d.layout.path(name))
		}
		if err != nil {
			return err
		}
	}
	// postgresql.auto.conf comes last, because it makes beginAdoption save the files again.
	for _, name := range []string{optsFile, autoConf} {
		if err := ignoreNotExist(restore(name)); err != nil {
			return err
		}
	}

	for _, name := range []string{firstStartConf, firstStartHBA} {
		if err := removeFile(d.layout.path(name)); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(d.Path())
}
