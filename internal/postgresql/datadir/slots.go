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

	"go.uber.org/zap"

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
	return d.removeSlots(ctx, userSlot)
}

// removeSyncedSlots removes the slots that were synchronized from a primary. A standby refuses to drop them by SQL
// (ReplicationSlotDrop in slot.c).
func (d *Dir) removeSyncedSlots(ctx context.Context) error {
	removed, err := d.removeSlots(ctx, syncedSlot)
	for _, name := range removed {
		d.log.Info("dropped the copy of a logical slot that is no longer synchronized", zap.String("slot", name))
	}
	return err
}

// removeSlots removes the stopped instance's slots of one kind. It returns their names, also with an error.
func (d *Dir) removeSlots(ctx context.Context, kind slotKind) (removed []string, err error) {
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
		if kindOfSlot(name, state) != kind {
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

// slotKind says who has created a slot.
type slotKind int

const (
	otherSlot  slotKind = iota // stolon's, or one whose state file has an unknown format
	userSlot                   // created by a user on this instance
	syncedSlot                 // synchronized from a primary
)

// kindOfSlot returns the kind of the slot with this state file.
func kindOfSlot(name string, state []byte) slotKind {
	if len(state) < slotDatabaseOffset+4 {
		return otherSlot
	}
	isPhysical := binary.NativeEndian.Uint32(state[slotDatabaseOffset:]) == 0
	_, hasStolonName := conf.DBUID(name)
	version := binary.NativeEndian.Uint32(state[slotVersionOffset:])

	switch {
	case isPhysical && hasStolonName:
		return otherSlot
	case isPhysical || version < slotVersionSynced:
		return userSlot
	case version > slotVersionSynced || len(state) <= slotSyncedOffset:
		return otherSlot
	case state[slotSyncedOffset] == 0:
		return userSlot
	}
	return syncedSlot
}
