package datadir

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
)

// The layout of pg_replslot/<name>/state: ReplicationSlotOnDisk in slot.c, which contains ReplicationSlotPersistentData
// in slot.h.
const (
	slotVersionOffset  = 8
	slotDatabaseOffset = 80  // 0 for a physical slot
	slotSyncedOffset   = 193 // in slotVersionSynced
	// slotVersionSynced is the format of PostgreSQL 17 and later, the first with synchronized slots.
	slotVersionSynced = 5
	// slotTrashSuffix marks a slot's directory that PostgreSQL removes when it starts (StartupReplicationSlots in
	// slot.c).
	slotTrashSuffix = ".tmp"
)

// RemoveUserSlots removes the replication slots of the stopped instance, except stolon's own and
// those that were synchronized from a primary. It returns their names, also with an error. It can
// be repeated after a crash.
//
// The files are removed directly, because SQL would need a running instance. A client could then keep a slot active, or
// create a new slot of the same name.
func (d *Dir) RemoveUserSlots(ctx context.Context) (removed []string, err error) {
	if err := d.tracker.RequireStopped("remove replication slots"); err != nil {
		return nil, err
	}
	dir := d.layout.Path("pg_replslot")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list replication slots: %w", err)
	}

	for _, entry := range entries {
		name := entry.Name()
		if !entry.IsDir() || strings.HasSuffix(name, slotTrashSuffix) {
			continue
		}
		path := filepath.Join(dir, name)
		state, err := os.ReadFile(filepath.Join(path, "state"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return removed, fmt.Errorf("read replication slot %s: %w", name, err)
		}
		if !isUserSlot(name, state) {
			continue
		}
		if err := removeSlotDir(ctx, path); err != nil {
			return removed, fmt.Errorf("remove replication slot %s: %w", name, err)
		}
		removed = append(removed, name)
	}
	return removed, atomicfile.Sync(dir)
}

// removeSlotDir renames a slot's directory before removing it, as PostgreSQL does, because a partly removed slot would
// prevent a start (ReplicationSlotDropPtr in slot.c).
func removeSlotDir(ctx context.Context, path string) error {
	trash := path + slotTrashSuffix
	if err := fileutil.RemoveAll(ctx, trash); err != nil {
		return err
	}
	if err := os.Rename(path, trash); err != nil {
		return err
	}
	if err := atomicfile.Sync(filepath.Dir(path)); err != nil {
		return err
	}
	return fileutil.RemoveAll(ctx, trash)
}

// isUserSlot reports whether the slot with this state file is known to be neither stolon's nor
// synchronized.
func isUserSlot(name string, state []byte) bool {
	if len(state) < slotDatabaseOffset+4 {
		return false
	}
	if physical := binary.NativeEndian.Uint32(state[slotDatabaseOffset:]) == 0; physical {
		_, ours := conf.DBUID(name)
		return !ours
	}
	version := binary.NativeEndian.Uint32(state[slotVersionOffset:])
	if version < slotVersionSynced {
		return true
	}
	return version == slotVersionSynced && len(state) > slotSyncedOffset && state[slotSyncedOffset] == 0
}
