package datadir

import (
	"errors"
	"maps"
	"os"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// Config is the configuration files and signal files of a data directory.
type Config struct{ layout layout.Layout }

// Config returns the configuration files of the data directory.
func (d *Dir) Config() Config { return Config{d.layout} }

// ConfigOf returns the configuration files of a data directory.
func ConfigOf(dataDir string) Config { return Config{layout.Layout{DataDir: dataDir}} }

// WriteForStart writes the configuration and the signal files for a start. With firstStart, the data's own
// configuration is saved and stays in effect, except where c overrides it.
func (f Config) WriteForStart(c conf.Config, firstStart bool) error {
	saveOriginal := f.finishAdoption
	if firstStart {
		saveOriginal = f.beginAdoption
	}
	if err := saveOriginal(); err != nil {
		return err
	}
	if err := f.DisableAlterSystem(); err != nil {
		return err
	}

	if err := f.setSignal(layout.StandbySignal, c.Recovery != nil && c.Recovery.Standby); err != nil {
		return err
	}
	if err := f.setSignal(layout.RecoverySignal, c.Recovery != nil && !c.Recovery.Standby); err != nil {
		return err
	}

	if !firstStart {
		if err := f.ensureCertificate(c.Parameters); err != nil {
			return err
		}
		return f.Write(c)
	}
	if err := errors.Join(f.RecreateInstanceFile(), f.removeKeeperPart()); err != nil {
		return err
	}
	includes, err := f.originalIncludes()
	if err != nil {
		return err
	}
	parameters, err := f.Parameters() // those of a restored backup stay in effect too
	if err != nil {
		return err
	}
	maps.Copy(parameters, c.Parameters)
	if err := f.ensureCertificate(parameters); err != nil {
		return err
	}
	return f.write(c, includes+conf.File(c), layout.FirstStartConf, layout.FirstStartHBA)
}

// Write writes the parameters, pg_hba.conf and, if c says so, pg_ident.conf. If c turns TLS on, it may create a
// certificate. It leaves the signal files alone.
func (f Config) Write(c conf.Config) error {
	if err := f.writeIdent(c.Ident); err != nil {
		return err
	}
	// A running server that uses TLS keeps its certificate if the file is missing, which is better than a self-signed one.
	if ssl, _ := f.Lookup("ssl"); !conf.UsesTLS(map[string]string{"ssl": ssl}) {
		if err := f.ensureCertificate(c.Parameters); err != nil {
			return err
		}
	}

	// In this order, no crash leaves a postgresql.conf that relies on a missing file for its synchronous standbys.
	mainFile := conf.MainFile(c)
	instanceFile := conf.InstanceFile(mainFile) + conf.KeeperPart(c)
	if err := fileutil.WriteDurably(f.layout.Path(layout.InstanceConf), instanceFile); err != nil {
		return err
	}
	return f.write(c, mainFile, layout.MainConf, layout.HBAConf)
}

// RecreateInstanceFile gives a copy of a keeper's data the parameters that backups and pg_rewind omit. It does nothing
// for other data, or if the file exists.
func (f Config) RecreateInstanceFile() error {
	mainFile, err := fileutil.ReadOptional(f.layout.Path(layout.MainConf))
	path, text := f.layout.Path(layout.InstanceConf), conf.InstanceFile(mainFile)
	if err != nil || text == "" || fileutil.Exists(path) {
		return err
	}
	return fileutil.WriteDurably(path, text)
}

// removeKeeperPart keeps a new cluster from importing the parameters that a keeper has had for itself.
func (f Config) removeKeeperPart() error {
	path := f.layout.Path(layout.InstanceConf)
	text, err := fileutil.ReadOptional(path)
	if rest, found := conf.CutKeeperPart(text); found {
		return fileutil.WriteDurably(path, rest)
	}
	return err
}

// writeIdent replaces or restores pg_ident.conf. The first replacement saves the operator's file.
func (f Config) writeIdent(ident conf.Ident) error {
	current, original := f.layout.Path(layout.IdentConf), f.layout.Path(layout.OriginalIdent)
	if ident.Restore {
		return fileutil.IgnoreNotExist(os.Rename(original, current))
	}
	if ident.Text == "" {
		return nil
	}

	if !fileutil.Exists(original) {
		text, err := fileutil.ReadOptional(current)
		if err != nil {
			return err
		}
		if err := fileutil.WriteDurably(original, text); err != nil {
			return err
		}
	}
	return fileutil.WriteFile(current, ident.Text)
}

// writePassfile writes or removes the file with the password of a user's primaryConninfo.
func (f Config) writePassfile(text string) error {
	path := f.layout.Path(conf.UpstreamPassfileName)
	if text == "" {
		return fileutil.RemoveFile(path)
	}
	return fileutil.WriteFile(path, text)
}

// write writes the text of c's parameters, and its pg_hba.conf, to the files with these names.
func (f Config) write(c conf.Config, parameters, confName, hbaName string) error {
	if err := f.writePassfile(c.Passfile()); err != nil {
		return err
	}
	if err := fileutil.WriteFile(f.layout.Path(confName), parameters); err != nil {
		return err
	}
	if err := fileutil.WriteFile(f.layout.Path(hbaName), conf.HBAFile(c)); err != nil {
		return err
	}
	return atomicfile.Sync(f.layout.DataDir)
}

// ServerArgs returns the arguments of postgres that select the files of WriteForStart. Arguments take precedence over
// configuration files. That is necessary at a first start, because the data's own configuration is then included, and
// may name other locations.
func (f Config) ServerArgs(firstStart bool, major int) []string {
	hba := layout.HBAConf
	if firstStart {
		hba = layout.FirstStartHBA
	}
	args := []string{"-c", "data_directory=" + f.layout.DataDir, "-c", "hba_file=" + f.layout.Path(hba)}
	if major >= allowAlterSystemMajor {
		args = append(args, "-c", "allow_alter_system=off")
	}
	if firstStart {
		args = append(args, "-c", "config_file="+f.layout.Path(layout.FirstStartConf))
	}
	return args
}

// Lookup returns the value of a parameter in postgresql.conf.
func (f Config) Lookup(name string) (value string, ok bool) {
	text, err := os.ReadFile(f.layout.Path(layout.MainConf))
	if err != nil {
		return "", false
	}
	return conf.Lookup(string(text), name)
}

// Parameters returns the content of a postgresql.conf that a keeper has written.
func (f Config) Parameters() (map[string]string, error) {
	text, err := fileutil.ReadOptional(f.layout.Path(layout.MainConf))
	return conf.Parse(text), err
}

// HasStandbySignal reports whether standby.signal exists.
func (f Config) HasStandbySignal() bool { return fileutil.Exists(f.layout.Path(layout.StandbySignal)) }

// HasRecoverySignal reports whether recovery.signal exists.
func (f Config) HasRecoverySignal() bool {
	return fileutil.Exists(f.layout.Path(layout.RecoverySignal))
}

// WritePromoteSignal creates the file that makes a standby promote at the next SIGUSR1 (CheckPromoteSignal in
// xlogrecovery.c).
func (f Config) WritePromoteSignal() error { return f.setSignal("promote", true) }

func (f Config) setSignal(name string, present bool) error {
	if present {
		return fileutil.WriteFile(f.layout.Path(name), "")
	}
	return fileutil.RemoveFile(f.layout.Path(name))
}
