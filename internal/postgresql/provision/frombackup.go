package provision

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// CheckResyncFromBackup returns an error if a restore command could overwrite the tablespaces of data that must be
// kept. Unlike pg_basebackup, a restore command can't be told to put the tablespaces elsewhere. tablespaces are the
// locations of the source's tablespaces, and inPlace reports that the current data need not be kept.
func (p *Provisioner) CheckResyncFromBackup(tablespaces []string, inPlace bool) error {
	asides, err := p.layout.Asides()
	if err != nil {
		return err
	}
	var kept []string
	for _, name := range asides {
		kept = append(kept, p.layout.Sibling(name))
	}
	if !inPlace {
		kept = append(kept, p.dir.Path())
	}

	for _, dir := range kept {
		links, err := os.ReadDir(filepath.Join(dir, "pg_tblspc"))
		if fileutil.IgnoreNotExist(err) != nil {
			return err
		}
		if len(links) > 0 {
			return fmt.Errorf("it could overwrite the tablespaces of %s, which must be kept", dir)
		}
	}
	for _, location := range tablespaces {
		other, err := p.external.OtherUser(location)
		if err != nil {
			return err
		}
		if other != "" {
			return fmt.Errorf("it could overwrite the tablespace %s of the server in %s", location, other)
		}
	}
	return nil
}

// ResyncFromBackup runs a restore command like RestoreBackup, but over the content of the data directory, which is
// lost. The result is a standby's data with the backup ID id. Until the restore is complete, and after an error, the
// directory is DataDirStatus.Incomplete. The instance must be stopped.
//
// A command that fails on existing files, or leaves some of them in place, is run again on an empty
// directory.
func (p *Provisioner) ResyncFromBackup(ctx context.Context, command, id string, progress func(string)) error {
	if err := p.tracker.RequireStopped("restore"); err != nil {
		return err
	}
	if err := p.tracker.TerminateOrphans(ctx); err != nil {
		return err
	}
	if err := p.external.RemoveInterrupted(ctx); err != nil {
		return err
	}
	if err := p.layout.MarkIncomplete(); err != nil {
		return err
	}

	restored := false
	if fileutil.RequireEmpty(p.dir.Path()) != nil {
		err := p.restoreInPlace(ctx, command, progress)
		if ctx.Err() != nil {
			return ctx.Err() // the next attempt reuses what has been restored
		}
		if restored = err == nil; !restored {
			p.log.Warn("the restore over the old data failed, repeating it in an empty directory", zap.Error(err))
		}
	}
	if !restored {
		if err := p.restoreIntoEmpty(ctx, command, progress); err != nil {
			return err
		}
	}

	if err := p.external.CheckNotShared(); err != nil {
		return err
	}
	if err := p.external.MoveWAL(ctx); err != nil {
		return err
	}
	if err := p.external.Sync(ctx); err != nil {
		return err
	}
	if err := sealStandby(p.dir.Path(), id); err != nil {
		return err
	}
	return p.layout.MarkComplete()
}

// restoreInPlace runs the command over the existing files. It fails unless the command removes the files that the
// backup doesn't have. PostgreSQL would read a leftover segment or visibility map as part of its relation.
func (p *Provisioner) restoreInPlace(ctx context.Context, command string, progress func(string)) error {
	if err := discardSavedWAL(ctx, p.layout); err != nil {
		return err
	}
	if err := p.external.RemoveWAL(ctx); err != nil {
		return err
	}
	if err := fileutil.WriteFile(p.layout.Path(layout.StaleMarker), ""); err != nil {
		return err
	}
	if err := p.runRestore(ctx, command, progress); err != nil {
		return err
	}
	if fileutil.Exists(p.layout.Path(layout.StaleMarker)) {
		return errors.New("the command doesn't remove the files that are not in the backup")
	}
	return nil
}

func (p *Provisioner) restoreIntoEmpty(ctx context.Context, command string, progress func(string)) error {
	if err := p.external.RemoveDataDir(ctx, p.dir.Path()); err != nil {
		return err
	}
	if err := p.layout.MarkIncomplete(); err != nil {
		return err
	}
	return p.runRestore(ctx, command, progress)
}
