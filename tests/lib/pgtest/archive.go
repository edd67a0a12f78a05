package pgtest

import (
	"context"
	"errors"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// An archivedFile is a WAL segment in the archive. A World has one archive, which every archive_command writes to and
// every restore_command but "false" reads from.
type archivedFile struct {
	wal   []record // the history up to the end of the file
	first int      // the index of the file's first record
}

// SwitchWAL is pg_switch_wal() on a running primary. If the primary archives, the file is in the archive at once.
func (i *Instance) SwitchWAL() {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	srv := i.srv
	if srv == nil || !srv.primary || srv.stopping {
		return
	}

	d := srv.data
	d.appendInternal(i.world.nextSerial())
	srv.broadcast()
	if srv.started["archive_mode"] == "on" && srv.config.Parameters[conf.ArchiveCommand] != "" {
		i.world.archive = append(i.world.archive, archivedFile{wal: d.wal[:d.flushed:d.flushed], first: d.archived})
		d.archived = d.flushed
	}
}

// LastArchived returns the last record in the archive. ok is false if the archive is empty.
func (w *World) LastArchived() (last Commit, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.archive) == 0 {
		return Commit{}, false
	}

	records := w.archive[len(w.archive)-1].wal
	n := len(records) - 1
	return Commit{Index: n, Serial: records[n].serial, LSN: records[n].end}, true
}

// hasArchive reports whether the standby has a restore_command that reads the archive. World.mu must be held.
func (srv *server) hasArchive() bool {
	command := settings(srv.config)[restoreCommand]
	return command != "" && command != conf.NoArchive && command != conf.FetchedWALCommand
}

// nextArchived returns the records that restore_command would add to the standby's WAL. World.mu must be held.
func (srv *server) nextArchived() []record {
	d := srv.data
	for _, file := range srv.instance.world.archive {
		end := countUpTo(file.wal, srv.target)
		hasNext := file.first <= d.flushed && d.flushed < end
		if hasNext && file.wal[d.flushed-1].serial == d.wal[d.flushed-1].serial {
			return file.wal[d.flushed:end]
		}
	}
	return nil
}

// restoreArchive replays one file after the other, until restore_command fails or until is closed.
func (srv *server) restoreArchive(until <-chan struct{}) {
	i := srv.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if isClosed(until) {
		return
	}

	for records := srv.nextArchived(); records != nil && srv.hasArchive(); records = srv.nextArchived() {
		srv.restoring = true
		duration := i.delayLocked("restore_command", 100*time.Millisecond, 300*time.Millisecond)
		i.world.mu.Unlock()
		restored := i.world.sleep(duration, until) && i.waitUnfrozen(until) && i.waitDiskWritable(until)
		i.world.mu.Lock()
		if !restored || isClosed(until) {
			return
		}

		srv.restoring = false
		if records = srv.nextArchived(); records != nil { // the keeper may have restored the file meanwhile
			srv.appendReceived(records, 0)
		}
	}
}

// FetchWAL adds the archive's files to the WAL of a running standby, until the standby streams. A simulated standby
// installs each file at once, or never if it lacks conf.FetchedWALCommand. A simulated upstream removes no WAL, so
// FetchWAL ignores the limits of the request.
func (dir DataDir) FetchWAL(ctx context.Context, _ postgresql.MissingWAL) (fetched postgresql.FetchedWAL, err error) {
	i := dir.instance
	for {
		duration := i.delay("restore_command", 100*time.Millisecond, 300*time.Millisecond)
		if !i.world.sleep(duration, ctx.Done()) || !i.waitDiskWritable(ctx.Done()) {
			return fetched, ctx.Err()
		}
		if installed, err := i.offerFile(&fetched); !installed {
			return fetched, err
		}
	}
}

// WithdrawWAL does nothing, because the model keeps no fetched files.
func (DataDir) WithdrawWAL() error { return nil }

// offerFile adds the next archived file to fetched, and reports whether the standby has installed it.
func (i *Instance) offerFile(fetched *postgresql.FetchedWAL) (installed bool, err error) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	srv := i.srv
	if srv == nil { // the model restores only into a server, so this is not the end of the archive
		return false, errors.New("fetch WAL: postgres is not running")
	}
	if srv.receiverUp || srv.isDoneReceiving() {
		return false, nil
	}
	records := srv.nextArchived()
	if records == nil {
		return false, nil
	}

	fetched.Segments++
	fetched.End = records[len(records)-1].end
	if installed = settings(srv.config)[restoreCommand] == conf.FetchedWALCommand; installed {
		srv.appendReceived(records, 0)
	}
	return installed, nil
}
