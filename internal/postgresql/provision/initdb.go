package provision

import (
	"context"
	"errors"
	"strings"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

// InitDB creates a new data directory with initdb. The directory must be missing or empty.
func (p *Provisioner) InitDB(ctx context.Context, o postgresql.InitDBOptions) error {
	if err := fileutil.RequireEmpty(p.dir.Path()); err != nil {
		return err
	}
	command, err := initdbCommand(o)
	if err != nil {
		return err
	}

	if err := p.layout.MarkIncomplete(); err != nil {
		return err
	}
	if err := p.external.RunInitdb(ctx, command, p.dir.Path()); err != nil {
		return errors.Join(err, p.discardIncomplete(context.WithoutCancel(ctx)))
	}

	// This marks the data as a keeper's, so that the first start doesn't save its configuration as if it were adopted.
	if err := p.dir.Config().DisableAlterSystem(); err != nil {
		return err
	}
	if o.Scram {
		if err := fileutil.WriteFile(p.layout.Path(layout.ScramMarker), ""); err != nil {
			return err
		}
	}
	if err := atomicfile.Sync(p.dir.Path()); err != nil { // initdb has flushed the rest
		return err
	}
	return p.layout.MarkComplete()
}

func initdbCommand(o postgresql.InitDBOptions) (proc.Command, error) {
	c := proc.Command{Name: "initdb", Args: []string{"-U", o.Superuser}}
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
	if o.Config.WantsChecksums() {
		c.Args = append(c.Args, "--data-checksums")
	}
	return c, nil
}
