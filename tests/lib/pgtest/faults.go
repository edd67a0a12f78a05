package pgtest

import (
	"maps"
	"slices"

	"stolon/internal/postgresql/wal"
)

// HangPostmaster stops only the postmaster until release is called. Its children keep running, but it
// forks no process and forwards no signal.
func (i *Instance) HangPostmaster() (release func()) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.postmasterHung != nil || i.srv == nil {
		return func() {}
	}
	c, srv := make(chan struct{}), i.srv
	i.postmasterHung = c
	end := func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		if i.postmasterHung == c {
			i.postmasterHung = nil
			close(c)
		}
	}
	i.world.wg.Go(func() {
		select {
		case <-srv.exited: // killed
		case <-c:
		}
		end()
	})
	return end
}

// HangDisk blocks all writes to the data directory until release is called.
func (i *Instance) HangDisk() (release func()) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.diskHung != nil {
		return func() {}
	}
	c := make(chan struct{})
	i.diskHung = c
	return func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		i.diskHung = nil
		close(c)
	}
}

// waitDiskWritable waits while the disk hangs. It returns false if until is closed first.
func (i *Instance) waitDiskWritable(until <-chan struct{}) bool {
	return i.waitFaultCleared(&i.diskHung, until, nil)
}

// waitPostmasterResponsive waits while the postmaster hangs. It returns false if until is closed first.
func (i *Instance) waitPostmasterResponsive(until <-chan struct{}) bool {
	return i.waitFaultCleared(&i.postmasterHung, until, nil)
}

// waitFaultCleared waits for the end of a fault. It returns false if until or changed is closed first.
func (i *Instance) waitFaultCleared(fault *chan struct{}, until, changed <-chan struct{}) bool {
	i.world.mu.Lock()
	cleared := *fault
	i.world.mu.Unlock()
	if cleared == nil {
		return true
	}
	select {
	case <-cleared:
		return true
	case <-until:
	case <-changed:
	case <-i.world.closed:
	}
	return false
}

// Snapshot returns a function that restores the data directory to its current state. The server must be stopped when
// restore is called.
func (i *Instance) Snapshot() (restore func()) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.data == nil || !i.data.complete {
		return func() {}
	}
	d := *i.data
	d.wal = d.wal[:d.flushed:d.flushed]
	d.slots, d.initParams = maps.Clone(d.slots), maps.Clone(d.initParams)
	return func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		restored := d
		restored.slots = maps.Clone(d.slots)
		i.data = &restored
	}
}

// Diverge gives a standby the WAL that it would have if it had followed another primary whose
// timeline has the same number: the records that end at or after from are replaced by other ones,
// which reach further than before.
func (i *Instance) Diverge(from wal.LSN) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	d := i.data
	end := d.end() + 100*recordSize
	d.wal = slices.DeleteFunc(slices.Clone(d.wal), func(r record) bool { return r.end >= from })
	d.flushed, d.unreplayed = len(d.wal), nil
	for d.end() < end {
		d.appendInternal(i.world.nextSerial())
	}
}

// WriteWAL makes a running primary write a record that is no commit, as its background processes do.
func (i *Instance) WriteWAL() {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if srv := i.srv; srv != nil && srv.primary && !srv.stopping {
		srv.data.appendInternal(i.world.nextSerial())
		srv.broadcast()
	}
}

// OverflowSnapshot opens a transaction with more than 64 subtransactions on a running primary. It lasts until end is
// called or the server exits.
func (i *Instance) OverflowSnapshot() (end func()) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	srv := i.srv
	if srv == nil || !srv.primary {
		return func() {}
	}

	srv.overflowed = true
	return func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		srv.overflowed = false
		if !srv.hasExited() && !srv.stopping { // the background writer logs the next snapshot
			d := srv.data
			d.appendInternal(i.world.nextSerial())
			d.wal[d.flushed-1].snapshot = completeSnapshot
			srv.broadcast()
		}
	}
}

// Kill sends SIGKILL to all processes, or only to the postmaster.
func (i *Instance) Kill(all bool) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.srv != nil {
		i.srv.crash(all)
	}
	if all {
		i.killOrphans()
	}
}

// Freeze stops every process until the returned function is called.
func (i *Instance) Freeze() (thaw func()) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.frozen != nil {
		return func() {}
	}
	c := make(chan struct{})
	i.frozen = c
	return func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		if i.frozen == c {
			i.frozen = nil
			close(c)
		}
	}
}

// BreakStart makes every start fail while broken is set.
func (i *Instance) BreakStart(broken bool) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	i.breakStart = broken
}

// RejectStandbys simulates a firewall that rejects new replication connections but leaves existing ones
// alone.
func (i *Instance) RejectStandbys(on bool) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	i.rejectsStandbys = on
}

// DisconnectReceiver closes a standby's replication connection.
func (i *Instance) DisconnectReceiver() {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.srv != nil {
		close(i.srv.upstreamChanged)
		i.srv.upstreamChanged = make(chan struct{})
	}
}

// PromoteExternally promotes a running standby, as "pg_ctl promote" does.
func (i *Instance) PromoteExternally() {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if srv := i.srv; srv != nil && srv.data.standbySignal && !srv.promoting {
		srv.promoting = true
		i.world.wg.Go(func() { srv.promote() })
	}
}
