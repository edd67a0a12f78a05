package intercept

import (
	"bytes"
	"context"
	"encoding/json"
	"reflect"
	"strings"

	"stolon/internal/keeper"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

type dataDirectoryReader interface {
	Asides(ctx context.Context) ([]postgresql.Aside, error)
	CheckResyncFromBackup(tablespaces []string, inPlace bool) error
	CheckRewind(ctx context.Context, source wal.Branch) error
	HasNoTransactions(ctx context.Context, timeline uint64, from, to wal.LSN) (bool, error)
	HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error)
	Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
	LastLeftoverOID(ctx context.Context) (uint32, error)
	LastRecord(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
	LastWrittenSegment() (start wal.LSN, size uint64, err error)
	RecordAt(timeline uint64, position wal.LSN) (wal.Record, error)
	StandbyMinimums(ctx context.Context) (map[string]int, error)
}

type dataDirectory struct {
	dataDirectoryReader
	next   keeper.DataDirectory
	before func(name string)
}

func (d dataDirectory) RemoveIncompleteRecord(ctx context.Context, history []wal.HistoryEntry) (wal.LSN, error) {
	d.before("RemoveIncompleteRecord")
	return d.next.RemoveIncompleteRecord(ctx, history)
}

func (d dataDirectory) InitDB(ctx context.Context, o postgresql.InitDBOptions) error {
	d.before("InitDB")
	return d.next.InitDB(ctx, o)
}

func (d dataDirectory) RestoreBackup(ctx context.Context, command string, progress func(string)) error {
	d.before("RestoreBackup")
	return d.next.RestoreBackup(ctx, command, progress)
}

func (d dataDirectory) ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error) {
	d.before("ExistingConfig")
	return d.next.ExistingConfig(ctx)
}

func (d dataDirectory) RollbackAdoption(ctx context.Context) error {
	d.before("RollbackAdoption")
	return d.next.RollbackAdoption(ctx)
}

func (d dataDirectory) EstimateSpace(ctx context.Context, from postgresql.Source) (postgresql.Space, error) {
	d.before("EstimateSpace")
	return d.next.EstimateSpace(ctx, from)
}

func (d dataDirectory) BaseBackup(
	ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, progress func(string),
) error {
	d.before("BaseBackup")
	return d.next.BaseBackup(ctx, from, meta, progress)
}

func (d dataDirectory) KeepLogs(ctx context.Context) error {
	d.before("KeepLogs")
	return d.next.KeepLogs(ctx)
}

func (d dataDirectory) FinishBaseBackup(id string) (bool, error) {
	d.before("FinishBaseBackup")
	return d.next.FinishBaseBackup(id)
}

func (d dataDirectory) WALEndAtCrash(ctx context.Context, timeline uint64, end wal.LSN) (postgresql.WALEnd, error) {
	d.before("WALEndAtCrash")
	return d.next.WALEndAtCrash(ctx, timeline, end)
}

func (d dataDirectory) RecoverCrash(ctx context.Context, c conf.Config, end wal.LSN, progress func(string)) error {
	d.before("RecoverCrash")
	return d.next.RecoverCrash(ctx, c, end, progress)
}

func (d dataDirectory) RemoveLeftoverFiles(ctx context.Context, timeline uint64, fork wal.LSN) (bool, error) {
	d.before("RemoveLeftoverFiles")
	return d.next.RemoveLeftoverFiles(ctx, timeline, fork)
}

func (d dataDirectory) PrepareRewind(ctx context.Context, from postgresql.Source) error {
	d.before("PrepareRewind")
	return d.next.PrepareRewind(ctx, from)
}

func (d dataDirectory) Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error {
	d.before("Rewind")
	return d.next.Rewind(ctx, from, progress)
}

func (d dataDirectory) ResyncFromBackup(ctx context.Context, command, id string, progress func(string)) error {
	d.before("ResyncFromBackup")
	return d.next.ResyncFromBackup(ctx, command, id, progress)
}

func (d dataDirectory) FetchWAL(ctx context.Context, missing postgresql.MissingWAL) (postgresql.FetchedWAL, error) {
	d.before("FetchWAL")
	return d.next.FetchWAL(ctx, missing)
}

func (d dataDirectory) WithdrawWAL() error {
	d.before("WithdrawWAL")
	return d.next.WithdrawWAL()
}

func (d dataDirectory) RemoveUserSlots(ctx context.Context) ([]string, error) {
	d.before("RemoveUserSlots")
	return d.next.RemoveUserSlots(ctx)
}

func (d dataDirectory) SetAside(ctx context.Context, note string) (string, error) {
	d.before("SetAside")
	return d.next.SetAside(ctx, note)
}

func (d dataDirectory) DropAside(ctx context.Context, name string) error {
	d.before("DropAside")
	return d.next.DropAside(ctx, name)
}

type backlogReader interface {
	List(clusterUID string) ([]string, error)
}

type backlog struct {
	backlogReader
	next   archive.Backlog
	before func(name string)
}

func (b backlog) Keep(ctx context.Context, clusterUID string, fork wal.Fork, keepSize uint64) error {
	b.before("Keep")
	return b.next.Keep(ctx, clusterUID, fork, keepSize)
}

func (b backlog) Archive(ctx context.Context, clusterUID, name, command string) error {
	b.before("Archive")
	return b.next.Archive(ctx, clusterUID, name, command)
}

func (b backlog) RemoveIfEmpty(clusterUID string) error {
	b.before("RemoveIfEmpty")
	return b.next.RemoveIfEmpty(clusterUID)
}

func (b backlog) Inherit(ctx context.Context, clusterUID string, own wal.Branch, from wal.LSN) error {
	b.before("Inherit")
	return b.next.Inherit(ctx, clusterUID, own, from)
}

func (b backlog) FirstUnarchived(clusterUID string, own wal.Branch) (wal.LSN, error) {
	return b.next.FirstUnarchived(clusterUID, own)
}

func (b backlog) PrepareSegments(clusterUID string, own wal.Branch, pad bool) error {
	b.before("PrepareSegments")
	return b.next.PrepareSegments(clusterUID, own, pad)
}

type filesReader interface {
	Load(name string) ([]byte, error)
}

type files struct {
	filesReader
	next   statefile.Files
	before func(name string)
}

func (f files) Save(name string, data []byte) error {
	if name == state.FileName {
		previous, _ := f.Load(name) // if that fails, every record counts as changed
		f.before("Save-" + changedRecord(previous, data))
	} else {
		f.before("Save-" + name)
	}
	return f.next.Save(name, data)
}

// changedRecord returns the JSON key of the first field in which two versions of the state differ. Unlike the number
// of writes, that doesn't depend on how often a position was saved in between.
func changedRecord(before, after []byte) string {
	var a, b map[string]json.RawMessage
	_ = json.Unmarshal(before, &a) // it may not exist
	_ = json.Unmarshal(after, &b)

	for field := range reflect.TypeFor[state.State]().Fields() {
		if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); !bytes.Equal(a[key], b[key]) {
			return key
		}
	}
	return "nothing"
}
