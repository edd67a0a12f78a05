package datadir

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
)

// SetAside renames the stopped data directory and returns its new name: "postgres.aside", then
// "postgres.aside.2", and so on. It never replaces an earlier one. note describes the content, so
// that the caller can decide later whether to keep it.
//
// The name is empty if there was nothing to keep. The remains of an interrupted initdb or restore
// are removed.
func (d *Dir) SetAside(ctx context.Context, note string) (name string, err error) {
	if err := d.requireStopped("set aside"); err != nil {
		return "", err
	}
	if !exists(d.Path()) {
		return "", d.external.finishRemoval(ctx, d.Path()+removedSuffix) // left by a canceled restore
	}
	if err := d.tracker.TerminateOrphans(ctx); err != nil {
		return "", err
	}

	empty := requireEmpty(d.Path()) == nil
	if err := requireMovable(d.Path()); err != nil {
		if empty {
			return "", nil // an empty mount point can be filled in place
		}
		return "", err
	}
	if empty || d.layout.isIncomplete() {
		return "", errors.Join(d.external.removeDataDir(ctx, d.Path()), removeFile(d.layout.incompleteMarker()))
	}

	existing, err := d.layout.asides()
	if err != nil {
		return "", err
	}
	number := 1
	if len(existing) > 0 {
		number = d.layout.asideNumber(existing[len(existing)-1]) + 1
	}
	name = d.layout.asideName(number)
	if err := writeFile(d.layout.path(asideNoteFile), note); err != nil {
		return "", err
	}
	if err := os.Rename(d.Path(), d.layout.sibling(name)); err != nil {
		return "", err
	}
	return name, atomicfile.SyncDir(d.layout.parent())
}

// Asides returns the directories that were set aside, oldest first.
func (d *Dir) Asides(ctx context.Context) ([]postgresql.Aside, error) {
	names, err := d.layout.asidesAndRemains()
	if err != nil {
		return nil, err
	}
	var asides []postgresql.Aside
	for _, name := range names {
		note, err := readOptional(filepath.Join(d.layout.sibling(name), asideNoteFile))
		if err != nil {
			return nil, err
		}
		asides = append(asides, postgresql.Aside{Name: name, Note: note, PartlyRemoved: d.layout.asideNumber(name) == 0})
	}
	return asides, ctx.Err()
}

// AsideSize returns the bytes that a directory that was set aside takes, without its external directories.
func (d *Dir) AsideSize(ctx context.Context, name string) (uint64, error) {
	return diskUsage(ctx, d.layout.sibling(name))
}

// DropAside removes a directory that was set aside, with its external WAL and tablespaces. If it is interrupted, Asides
// lists what is left under another name.
func (d *Dir) DropAside(ctx context.Context, name string) error {
	if original, renamed := strings.CutSuffix(name, removedSuffix); renamed && d.layout.asideNumber(original) > 0 {
		return d.external.finishRemoval(ctx, d.layout.sibling(name))
	}
	if d.layout.asideNumber(name) == 0 {
		return errors.New(name + " is not a directory that was set aside")
	}
	return d.external.removeDataDir(ctx, d.layout.sibling(name))
}
