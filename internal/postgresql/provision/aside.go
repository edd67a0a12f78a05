package provision

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// SetAside renames the stopped data directory and returns its new name: "postgres.aside", then "postgres.aside.2", and
// so on. It never replaces a directory that was set aside earlier. note describes the content, so that the caller can
// decide later whether to keep it.
//
// The name is empty if there was nothing to keep. The remains of an interrupted initdb or restore
// are removed.
func (p *Provisioner) SetAside(ctx context.Context, note string) (name string, err error) {
	if err := p.tracker.RequireStopped("set aside"); err != nil {
		return "", err
	}
	if !fileutil.Exists(p.dir.Path()) {
		return "", p.external.FinishRemoval(ctx, p.dir.Path()+layout.RemovedSuffix) // left by a canceled restore
	}
	if err := p.tracker.TerminateOrphans(ctx); err != nil {
		return "", err
	}

	empty := fileutil.RequireEmpty(p.dir.Path()) == nil
	if err := fileutil.RequireMovable(p.dir.Path()); err != nil {
		if empty {
			return "", nil // an empty mount point can be filled in place
		}
		return "", err
	}
	if empty || p.layout.IsIncomplete() {
		return "", p.discardIncomplete(ctx)
	}

	existing, err := p.layout.Asides()
	if err != nil {
		return "", err
	}
	number := 1
	if len(existing) > 0 {
		number = p.layout.AsideNumber(existing[len(existing)-1]) + 1
	}
	name = p.layout.AsideName(number)
	if err := p.dir.Config().RecreateInstanceFile(); err != nil { // the keeper may have died just after pg_rewind
		p.log.Warn("the old data lacks its synchronous standbys; don't start it for clients", zap.Error(err))
	}
	if err := fileutil.WriteDurably(p.layout.Path(layout.AsideNoteFile), note); err != nil {
		return "", err
	}
	if err := os.Rename(p.dir.Path(), p.layout.Sibling(name)); err != nil {
		return "", err
	}
	if err := atomicfile.Sync(p.layout.Parent()); err != nil {
		return name, err
	}
	// The links are removed only now, because in the data directory they are what keeps the data from being started.
	if err := p.external.UnlinkShared(p.layout.Sibling(name)); err != nil {
		p.log.Warn("the old data may link to a tablespace of another instance; don't start it", zap.Error(err))
	}
	return name, nil
}

// discardIncomplete removes the data directory, and then its marker: data that appears later is an operator's.
func (p *Provisioner) discardIncomplete(ctx context.Context) error {
	err := p.external.RemoveDataDir(ctx, p.dir.Path())
	if fileutil.Exists(p.dir.Path()) {
		return err
	}
	return errors.Join(err, p.layout.MarkComplete()) // what remains has been renamed
}

// Asides returns the directories that were set aside, oldest first.
func (p *Provisioner) Asides(ctx context.Context) ([]postgresql.Aside, error) {
	names, err := p.layout.AsidesAndRemains()
	if err != nil {
		return nil, err
	}
	var asides []postgresql.Aside
	for _, name := range names {
		note, err := fileutil.ReadOptional(filepath.Join(p.layout.Sibling(name), layout.AsideNoteFile))
		if err != nil {
			return nil, err
		}
		asides = append(asides, postgresql.Aside{Name: name, Note: note, PartlyRemoved: p.layout.AsideNumber(name) == 0})
	}
	return asides, ctx.Err()
}

// DropAside removes a directory that was set aside, with its external WAL and tablespaces. If the removal is
// interrupted, Asides lists the remains under another name, as PartlyRemoved.
func (p *Provisioner) DropAside(ctx context.Context, name string) error {
	if original, renamed := strings.CutSuffix(name, layout.RemovedSuffix); renamed && p.layout.AsideNumber(original) > 0 {
		return p.external.FinishRemoval(ctx, p.layout.Sibling(name))
	}
	if p.layout.AsideNumber(name) == 0 {
		return errors.New(name + " is not a directory that was set aside")
	}
	return p.external.RemoveDataDir(ctx, p.layout.Sibling(name))
}
