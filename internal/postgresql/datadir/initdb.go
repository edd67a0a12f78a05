package datadir

import (
	"context"
	"errors"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// InitDB creates a new data directory with initdb. The directory must be missing or empty.
func (d *Dir) InitDB(ctx context.Context, o postgresql.InitDBOptions) error {
	if err := requireEmpty(d.Path()); err != nil {
		return err
	}
	command, err := initdbCommand(d.Path(), o)
	if err != nil {
		return err
	}

	if err := d.layout.markIncomplete(); err != nil {
		return err
	}
	if err := d.runInitdb(ctx, command); err != nil {
		return errors.Join(err, d.external.removeDataDir(context.WithoutCancel(ctx), d.Path()), d.layout.markComplete())
	}

	// New data has no configuration that beginAdoption should save.
	err = linkToDevNull(d.layout.path(autoConf))
	if o.Scram {
		err = errors.Join(err, writeFile(d.layout.path(scramMarker), ""))
	}
	return errors.Join(err, d.layout.markComplete())
}

func initdbCommand(dataDir string, o postgresql.InitDBOptions) (proc.Command, error) {
	c := proc.Command{Name: "initdb", Args: []string{"-D", dataDir, "-U", o.Superuser}}
	if o.Password != "" {
		if strings.ContainsAny(o.Password, "\r\n") {
			return proc.Command{}, errors.New("the superuser's password contains a line break")
		}
		c.Args = append(c.Args, "--pwfile", proc.SecretPath)
		c.Secret = o.Password + "\n"
	}
	if o.Scram {
		c.Args = append(c.Args, "--auth=scram-sha-256") // the resulting pg_hba.conf is replaced anyway
	}
	if o.Config.Locale != "" {
		c.Args = append(c.Args, "--locale", o.Config.Locale)
	}
	if o.Config.Encoding != "" {
		c.Args = append(c.Args, "--encoding", o.Config.Encoding)
	}
	if o.Config.DataChecksums {
		c.Args = append(c.Args, "--data-checksums")
	}
	return c, nil
}

// runInitdb runs the command, with an external WAL directory if one is configured.
func (d *Dir) runInitdb(ctx context.Context, c proc.Command) error {
	if d.external.walParent == "" {
		return d.programs.Run(ctx, c)
	}

	walDir, err := createManagedDir(d.external.walParent)
	if err != nil {
		return err
	}
	c.Args = append(c.Args, "--waldir", walDir)
	if err := d.programs.Run(ctx, c); err != nil {
		return errors.Join(err, removeAll(context.WithoutCancel(ctx), walDir))
	}
	return nil
}
