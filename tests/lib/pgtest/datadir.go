package pgtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// DataDir simulates datadir.Dir, pgwal.Fetcher and provision.Provisioner. Its methods have the same contracts.
type DataDir struct{ instance *Instance }

// DataDir returns the instance's data directory.
func (i *Instance) DataDir() DataDir { return DataDir{i} }

// source returns the instance and server at an address. World.mu must be held.
func (i *Instance) source(from postgresql.Source) (*Instance, *server, error) {
	s := i.world.addresses[net.JoinHostPort(i.world.opts.Host(from.Host), from.Port)]
	if s == nil || s.srv == nil || s == i {
		return nil, nil, fmt.Errorf("connect to %s:%s: connection refused", from.Host, from.Port)
	}
	if !s.srv.ready || s.srv.stopping {
		return nil, nil, fmt.Errorf("connect to %s:%s: the database system is starting up", from.Host, from.Port)
	}
	if s.postmasterHung != nil {
		return nil, nil, fmt.Errorf("connect to %s:%s: timeout expired", from.Host, from.Port)
	}
	if from.Slot != "" && !s.data.slots[from.Slot] {
		return nil, nil, fmt.Errorf("replication slot %q does not exist", from.Slot)
	}
	return s, s.srv, nil
}

// ExistingConfig returns the parameters that InitDB has set.
func (dir DataDir) ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error) {
	var e postgresql.ExistingConfig
	err := dir.instance.Client().query(ctx, "existing", func(srv *server) error {
		e.Parameters = maps.Clone(srv.data.initParams)
		return nil
	})
	return e, err
}

// RollbackAdoption does nothing: there are no files.
func (dir DataDir) RollbackAdoption(ctx context.Context) error { return ctx.Err() }

// HasWALUpTo counts all flushed WAL, including an incomplete record that a start has discarded.
func (dir DataDir) HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error) {
	i := dir.instance
	if err := i.elapse(ctx, "read WAL", 10*time.Millisecond, 50*time.Millisecond); err != nil {
		return false, err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.data == nil {
		return false, errors.New("no data directory")
	}
	return max(i.data.received(), i.data.written) >= position, nil
}

// RemoveIncompleteRecord finds none: a simulated start discards it.
func (dir DataDir) RemoveIncompleteRecord(context.Context, []wal.HistoryEntry) (wal.LSN, error) {
	return 0, nil
}

// RecordAt always fails: demotions are not simulated.
func (dir DataDir) RecordAt(uint64, wal.LSN) (wal.Record, error) {
	return wal.Record{}, errors.ErrUnsupported
}

// LastRecord returns the timeline and the end of the last flushed record.
func (dir DataDir) LastRecord(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error) {
	i := dir.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.data == nil {
		return 0, 0, errors.New("no data directory")
	}
	last := i.data.lastOnDisk()
	if last.end > replayed {
		end = last.end
	}
	return last.timeline.id, end, ctx.Err()
}

// StandbyMinimums returns zeros: a simulated standby starts with any settings.
func (dir DataDir) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	minimums := map[string]int{}
	for _, name := range cluster.StandbyMinimums() {
		minimums[name] = 0
	}
	return minimums, ctx.Err()
}

// SampleRecovery returns the state of a standby that has replayed its WAL without finding a complete snapshot.
func (dir DataDir) SampleRecovery(ctx context.Context, _ *postgresql.Sample) (*postgresql.Sample, error) {
	i := dir.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	srv := i.srv
	if srv == nil || !srv.booted || srv.ready || srv.stopping || srv.replaying || srv.restoring {
		return nil, ctx.Err()
	}

	d, last := srv.data, srv.data.lastOnDisk()
	s := &postgresql.Sample{
		LoginsBlocked:  true,
		ServerSystemID: d.systemID,
		TimelineID:     last.timeline.id,
		History:        last.timeline.history(),
		Position:       last.end,
		Recovering:     len(d.unreplayed) > 0,
		ReceiverUp:     srv.receiverUp,
		FileParameters: settings(d.config),
		OldestWAL:      wal.SegmentName(d.timeline.id, firstLSN, segmentSize),
		SegmentSize:    segmentSize,
	}
	if !s.Recovering {
		s.Replayed, s.ReplayEstimated = s.Position, srv.receiverUp
		s.AwaitsWAL, s.AtEnd = true, true
	}
	return s, ctx.Err()
}

// RemoveUserSlots finds none: simulated users create no slots.
func (dir DataDir) RemoveUserSlots(ctx context.Context) ([]string, error) { return nil, ctx.Err() }

// Inspect returns the state of the data directory.
func (dir DataDir) Inspect(ctx context.Context) (postgresql.DataDirStatus, error) {
	i := dir.instance
	if err := i.elapse(ctx, "look", 20*time.Microsecond, 200*time.Microsecond); err != nil {
		return postgresql.DataDirStatus{}, err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	var l postgresql.DataDirStatus
	l.HasAsides = len(i.asides) > 0
	if d := i.data; d != nil && d.complete {
		l.Initialized, l.MajorVersion = true, 15
		l.SystemID, l.BackupID = d.systemID, d.backupID
		l.State, l.StandbySignal = d.state, d.standbySignal
		l.BackupLabel = d.backupLabel
		l.Checkpoint, l.CheckpointTimeline = d.checkpoint.end, d.checkpoint.timeline.id
		if last := d.lastOnDisk().timeline.id; i.srv == nil && last > l.CheckpointTimeline {
			l.LaterTimeline = last
		}
		if d.standbySignal && d.newest.id > l.CheckpointTimeline {
			l.LaterHistoryFile, l.LaterHistory = d.newest.id, d.newest.history()
		}
	}
	if i.srv != nil {
		l.Running, l.PID = true, i.srv.pid
		l.RunsRestoreCommand = i.srv.restoring
	}
	return l, nil
}

// InitDB creates a data directory with a new system identifier.
func (dir DataDir) InitDB(ctx context.Context, _ postgresql.InitDBOptions) error {
	i := dir.instance
	i.world.mu.Lock()
	if i.data != nil {
		i.world.mu.Unlock()
		return errors.New("the data directory is not empty")
	}
	i.data = &data{}
	i.world.mu.Unlock()
	// A keeper that is killed meanwhile leaves half a directory.
	if err := i.elapse(ctx, "initdb", 300*time.Millisecond, 1500*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	i.counts["system"]++
	id := hashSeed(i.world.opts.Seed, i.counts["system"], i.host, "system") >> 1
	first := &timeline{id: 1, creator: i.host}
	d := &data{
		complete: true, systemID: fmt.Sprint(id), timeline: first, newest: first,
		state: postgresql.ShutDown, slots: map[string]bool{}, bulk: i.world.opts.PartialRecords,
		initParams: map[string]string{"max_connections": "100"},
	}
	d.appendCheckpoint(i.world.nextSerial(), completeSnapshot)
	i.data = d
	return nil
}

// RestoreBackup restores the current data of a primary. The command is its address, as host:port.
func (dir DataDir) RestoreBackup(ctx context.Context, command string, progress func(string)) error {
	i := dir.instance
	host, port, err := net.SplitHostPort(command)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	err = dir.BaseBackup(ctx, postgresql.Source{Host: host, Port: port}, postgresql.BackupMetadata{}, progress)
	if err != nil {
		return err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	i.data.standbySignal = false // a backup has none
	return nil
}

// transfer simulates a data transfer that takes d. It fails if the source exits or stays unreachable.
func (dir DataDir) transfer(ctx context.Context, from *Instance, srv *server, d time.Duration) error {
	i := dir.instance
	until := time.Now().Add(d)
	partitioned := time.Duration(0)
	for {
		changed := i.world.opts.Changed()
		ok := i.world.opts.Reachable(i.host, from.host)
		left := time.Until(until)
		if ok && left <= 0 {
			return nil
		}
		if !ok {
			if partitioned > 25*time.Second {
				return errors.New("connection timed out")
			}
			left = i.delay("keepalive", time.Second, 2*time.Second)
			partitioned += left
		}
		t := time.NewTimer(left)
		select {
		case <-t.C:
		case <-changed:
		case <-ctx.Done():
			t.Stop()
			return ctx.Err()
		case <-srv.exited:
			t.Stop()
			return errors.New("server closed the connection unexpectedly")
		case <-i.world.closed:
			t.Stop()
			return errors.New("the simulation has ended")
		}
		t.Stop()
	}
}

// BaseBackup replaces the data with that of the source, and sets the old data aside.
func (dir DataDir) BaseBackup(
	ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, _ func(string),
) error {
	i := dir.instance
	if err := i.elapse(ctx, "basebackup", 5*time.Millisecond, 30*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	if i.srv != nil {
		i.world.mu.Unlock()
		return errors.New("base backup: postmaster is running")
	}
	source, srv, err := i.source(from)
	d := i.delayLocked("basebackup time", 200*time.Millisecond, 3*time.Second)
	i.world.mu.Unlock()
	if err != nil {
		return err
	}
	if err := dir.transfer(ctx, source, srv, 50*time.Millisecond); err != nil {
		return err
	}
	srv.writeCheckpoint()
	if err := dir.transfer(ctx, source, srv, d); err != nil {
		return err
	}
	i.world.mu.Lock()
	if i.srv != nil || srv.hasExited() {
		i.world.mu.Unlock()
		return errors.New("base backup: the source has exited")
	}
	fresh := baseBackupOf(srv.data)
	dir.moveAside(meta.AsideNote)
	fresh.backupID, fresh.standbySignal = meta.ID, true
	i.data = fresh
	i.world.mu.Unlock()
	i.logEvent("base backup from %s: timeline %d, %s", source.host, fresh.timeline.id, fresh.end())
	return nil
}

// CheckResyncFromBackup finds nothing at risk: simulated data has no tablespaces.
func (dir DataDir) CheckResyncFromBackup([]string, bool) error { return nil }

// ResyncFromBackup overwrites the data with a base backup of the server at the address command.
func (dir DataDir) ResyncFromBackup(ctx context.Context, command, id string, progress func(string)) error {
	host, port, err := net.SplitHostPort(command)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	dir.instance.world.mu.Lock()
	dir.instance.data = nil
	dir.instance.world.mu.Unlock()
	return dir.BaseBackup(ctx, postgresql.Source{Host: host, Port: port}, postgresql.BackupMetadata{ID: id}, progress)
}

// LastWrittenSegment returns 0: simulated WAL has no files.
func (dir DataDir) LastWrittenSegment() (wal.LSN, uint64, error) { return 0, 0, nil }

// FinishBaseBackup finds nothing to do: a simulated base backup is installed atomically.
func (dir DataDir) FinishBaseBackup(string) (bool, error) { return false, nil }

// KeepLogs does nothing: a simulated instance has no log.
func (dir DataDir) KeepLogs(context.Context) error { return nil }

// EstimateSpace always finds enough space.
func (dir DataDir) EstimateSpace(ctx context.Context, _ postgresql.Source) (postgresql.Space, error) {
	i := dir.instance
	err := i.elapse(ctx, "space", 5*time.Millisecond, 30*time.Millisecond)
	return postgresql.Space{Path: "/", Needed: 1, Free: 1 << 40}, err
}

// WALEndAtCrash returns the end of the flushed WAL, or the recorded end if no row follows that.
func (dir DataDir) WALEndAtCrash(ctx context.Context, timeline uint64, recorded wal.LSN) (postgresql.WALEnd, error) {
	i := dir.instance
	if err := i.elapse(ctx, "read WAL", 10*time.Millisecond, 50*time.Millisecond); err != nil {
		return postgresql.WALEnd{}, err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.srv != nil || !i.data.isComplete() {
		return postgresql.WALEnd{}, errors.New("read the end of the WAL: no stopped data directory")
	}
	i.killOrphans()

	last := i.data.lastOnDisk()
	end := postgresql.WALEnd{
		Timeline: last.timeline.id, Position: last.end, History: last.timeline.history(),
		SegmentSize: segmentSize, Exact: true,
	}
	isRow := func(r record) bool { return r.row != 0 }
	if timeline == end.Timeline && !slices.ContainsFunc(i.data.recordsAfter(recorded), isRow) {
		end.Position = min(end.Position, recorded)
	}
	return end, nil
}

// RecoverCrash appends a shutdown checkpoint.
func (dir DataDir) RecoverCrash(ctx context.Context, c conf.Config, _ wal.LSN, _ func(string)) error {
	i := dir.instance
	if err := i.requireModeled(c); err != nil {
		return err
	}
	if err := i.elapse(ctx, "crash recovery", 20*time.Millisecond, 400*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	d := i.data
	if i.srv != nil || !d.isComplete() || i.breakStart {
		return errors.New("postgres: exit status 1")
	}
	i.killOrphans()

	d.config, d.standbySignal = c, false
	if _, err := d.beginRecovery("latest"); err != nil {
		return err
	}
	d.appendCheckpoint(i.world.nextSerial(), completeSnapshot)
	d.state = postgresql.ShutDown
	i.logEvent("crash recovery ended at %s", d.end())
	return nil
}

// CheckRewind accepts any complete data, as PostgreSQL does with data checksums.
func (dir DataDir) CheckRewind(ctx context.Context, _ wal.Branch) error {
	i := dir.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if !i.data.isComplete() {
		return postgresql.ErrCannotRewind
	}
	return ctx.Err()
}

// PrepareRewind runs a checkpoint on the source.
func (dir DataDir) PrepareRewind(ctx context.Context, from postgresql.Source) error {
	i := dir.instance
	if err := i.elapse(ctx, "prepare rewind", 5*time.Millisecond, 30*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	source, srv, err := i.source(from)
	i.world.mu.Unlock()
	if err != nil {
		return err
	}
	if err := dir.transfer(ctx, source, srv, 50*time.Millisecond); err != nil {
		return err
	}
	srv.writeCheckpoint()
	return nil
}

// Rewind simulates pg_rewind, which compares only timeline numbers and positions.
func (dir DataDir) Rewind(ctx context.Context, from postgresql.Source, _ func(string)) error {
	i := dir.instance
	if err := i.elapse(ctx, "rewind", 5*time.Millisecond, 30*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	if i.srv != nil {
		i.world.mu.Unlock()
		return errors.New("rewind: postmaster is running")
	}
	if i.data == nil || !i.data.complete {
		i.world.mu.Unlock()
		return errors.New("rewind: not a complete data directory")
	}
	source, srv, err := i.source(from)
	d := i.delayLocked("rewind time", 200*time.Millisecond, 1500*time.Millisecond)
	i.world.mu.Unlock()
	if err != nil {
		return err
	}
	if err := dir.transfer(ctx, source, srv, d); err != nil {
		return err
	}
	i.world.mu.Lock()
	own, theirs := i.data, srv.data
	mixed, changed := false, false
	switch left, known := theirs.timeline.ancestor(own.timeline.id); {
	case own.systemID != theirs.systemID:
		err = errors.New("source and target clusters are from different systems")
	case own.timeline.id == theirs.timeline.id:
		// "source and target cluster are on the same timeline, no rewind required"
		mixed = !isWALPrefix(own, theirs) && !isWALPrefix(theirs, own)
	case theirs.timeline.id < own.timeline.id || !known:
		err = errors.New("could not find common ancestor of the source and target cluster's timelines")
	case own.end() <= left:
		mixed = !isWALPrefix(own, theirs)
	default:
		// The last common record by number and position.
		n, _ := slices.BinarySearchFunc(own.wal[:own.flushed], left, func(r record, l wal.LSN) int {
			if r.end <= l {
				return -1
			}
			return 1
		})
		mixed = n > 0 && (n > theirs.flushed || own.wal[n-1].serial != theirs.wal[n-1].serial)
		changed = true
		i.data = baseBackupOf(theirs)
		i.data.state = postgresql.InArchiveRecovery
	}
	i.world.mu.Unlock()
	if mixed {
		i.world.opts.Watcher.Mixed(i.host, source.host, "rewind")
	}
	i.logEvent("rewind against %s: changed %t, %v", source.host, changed, err)
	return err
}

// moveAside returns the new name; it is called with World.mu held.
func (dir DataDir) moveAside(note string) string {
	i := dir.instance
	d := i.data
	i.data = nil
	if d == nil || !d.complete {
		return ""
	}
	i.asideCount++
	name := fmt.Sprintf("postgres.aside.%d", i.asideCount)
	i.asides = append(i.asides, asideData{Name: name, Note: note, data: d})
	return name
}

// SetAside sets the data aside.
func (dir DataDir) SetAside(ctx context.Context, note string) (string, error) {
	i := dir.instance
	if err := i.elapse(ctx, "set aside", time.Millisecond, 5*time.Millisecond); err != nil {
		return "", err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.srv != nil {
		return "", errors.New("set aside: postmaster is running")
	}
	i.killOrphans()
	return dir.moveAside(note), nil
}

// Asides lists the data that was set aside.
func (dir DataDir) Asides(ctx context.Context) ([]postgresql.Aside, error) {
	i := dir.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	var out []postgresql.Aside
	for _, k := range i.asides {
		out = append(out, k.Aside)
	}
	return out, ctx.Err()
}

// DropAside removes data that was set aside, and reports its commits to the Watcher.
func (dir DataDir) DropAside(ctx context.Context, name string) error {
	i := dir.instance
	if err := i.elapse(ctx, "drop aside", time.Millisecond, 50*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	var rows []Commit
	i.asides = slices.DeleteFunc(i.asides, func(k asideData) bool {
		if k.Name != name {
			return false
		}
		for n, r := range k.wal[:k.flushed] {
			if r.row != 0 {
				rows = append(rows, Commit{Host: i.host, Row: r.row, Index: n, Serial: r.serial, LSN: r.end})
			}
		}
		return true
	})
	i.world.mu.Unlock()
	i.world.opts.Watcher.Dropped(i.host, rows)
	return nil
}
