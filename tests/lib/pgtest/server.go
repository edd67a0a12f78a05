package pgtest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// A server is a running postmaster with its children. World.mu guards all its fields.
type server struct {
	instance *Instance
	data     *data
	pid      int
	exited   chan struct{} // closed when it exits
	halt     chan struct{} // closed when its WAL receiver must stop permanently

	booted, ready, primary, promoting, stopping bool
	changed                                     chan struct{} // closed and replaced by broadcast
	upstreamChanged                             chan struct{} // closed and replaced when primary_conninfo may have changed
	receiverExited                              chan struct{} // of the current or latest WAL receiver
	senderExited                                chan struct{} // closed and replaced when a WAL sender exits
	receiverUp                                  bool
	upstream                                    string     // host and port from which the receiver streams
	received                                    bool       // WAL was received since the start
	replaying                                   bool       // it is replaying WAL from before the start
	lag                                         *replayLag // nil while it replays WAL as that arrives
	restoring                                   bool       // it is waiting for restore_command
	target                                      uint64     // the last timeline that a standby follows
	overflowed                                  bool       // a primary's snapshots are overflowed

	// A setting takes effect at different times in different processes.
	config             conf.Config // in new backends
	started            map[string]string
	senderNames        syncConfig // in WAL senders: whose confirmation ends a wait
	syncRepDefined     bool       // in the checkpointer: whether commits wait at all
	checkpointStarting bool       // the checkpointer has checked for signals and is about to start
	readEmptyList      bool       // the checkpointer has read an empty list, and has not acted on it yet

	senders  []*sender
	flushed  map[string]wal.LSN // the last reported flush position, by slot
	waiters  []*waiter
	released wal.LSN
	// commits counts the commits of clients that have completed.
	commits  int64
	testWait postgresql.TestCommitWait
	hidden   map[int64]bool // serials of rows that are not visible yet
	backends []*backend

	readLeaseEnd time.Time
}

// A waiter is a commit that waits for standbys.
type waiter struct {
	lsn  wal.LSN
	done chan bool // true: confirmed
}

// broadcast wakes all goroutines that wait for a change of the server.
func (srv *server) broadcast() {
	close(srv.changed)
	srv.changed = make(chan struct{})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (srv *server) hasExited() bool { return isClosed(srv.exited) }

// haltReceiver stops the WAL receiver and prevents its restart.
func (srv *server) haltReceiver() {
	if !isClosed(srv.halt) {
		close(srv.halt)
	}
	srv.restoring = false
	srv.stopReceiver()
}

// release wakes the commits that the standbys have confirmed.
func (srv *server) release() {
	if lsn, ok := srv.senderNames.confirmed(srv.senders); ok && lsn > srv.released {
		srv.released = lsn
		srv.waiters = slices.DeleteFunc(srv.waiters, func(w *waiter) bool {
			if w.lsn <= lsn {
				w.done <- true
			}
			return w.lsn <= lsn
		})
	}
}

// cancelWaits wakes all waiting commits without a confirmation.
func (srv *server) cancelWaits() {
	for _, w := range srv.waiters {
		w.done <- false
	}
	srv.waiters = nil
}

// updateSyncRepDefined simulates the checkpointer loading synchronous_standby_names. If that is empty,
// it releases all waiting commits, and no new ones wait. An empty list that it has read earlier releases them too.
func (srv *server) updateSyncRepDefined() {
	srv.syncRepDefined = srv.data.config.Parameters[syncNames] != ""
	releases := !srv.syncRepDefined || srv.readEmptyList
	srv.readEmptyList = false
	if releases {
		srv.releaseAll()
	}
}

// releaseAll lets the waiting commits succeed.
func (srv *server) releaseAll() {
	for _, w := range srv.waiters {
		w.done <- true
	}
	srv.waiters = nil
}

// admitsUsers reports whether pg_hba.conf has an entry for all users and databases.
func admitsUsers(hba []string) bool {
	return slices.ContainsFunc(hba, func(line string) bool {
		f := strings.Fields(line)
		return len(f) > 2 && slices.Equal(f[:3], []string{"host", "all", "all"})
	})
}

// launch starts a server in the data directory. World.mu must be held.
func (i *Instance) launch() error {
	d := i.data
	target, err := d.beginRecovery(cmp.Or(settings(d.config)[targetTimeline], "latest"))
	if err != nil {
		return fmt.Errorf("postgres exited unexpectedly: %w", err)
	}

	i.pids++
	srv := &server{
		instance: i, data: d, pid: i.pids, target: target,
		exited: make(chan struct{}), halt: make(chan struct{}), changed: make(chan struct{}),
		upstreamChanged: make(chan struct{}), senderExited: make(chan struct{}),
		config: d.config, started: settings(d.config), senderNames: parseSyncConfig(d.config.Parameters[syncNames]),
		syncRepDefined: d.config.Parameters[syncNames] != "", hidden: map[int64]bool{}, flushed: map[string]wal.LSN{},
	}
	i.srv = srv
	i.world.wg.Go(func() { srv.boot() })
	return nil
}

// boot performs recovery and then accepts connections.
func (srv *server) boot() {
	i := srv.instance
	if !srv.sleep(i.delay("recover", 20*time.Millisecond, 400*time.Millisecond)) {
		return
	}
	i.world.mu.Lock()
	if srv.hasExited() || srv.stopping {
		i.world.mu.Unlock()
		return
	}
	d := srv.data
	srv.booted = true
	d.backupLabel = false
	if d.standbySignal {
		// The server accepts connections once its data is consistent, which is before it has replayed all the WAL that
		// it has.
		srv.replaying = d.state != postgresql.ShutDown && d.end() > d.minRecovery.end
		d.state = postgresql.InArchiveRecovery
		srv.ready = d.hasCompleteSnapshot()
		srv.broadcast()
		if srv.replaying {
			i.world.wg.Go(func() { srv.replay() })
		}
		at, id, ready := d.end(), d.timeline.id, srv.ready
		i.world.mu.Unlock()
		i.logEvent("standby started at %s on timeline %d, accepts connections: %t", at, id, ready)
		srv.receive()
		return
	}
	if d.state != postgresql.ShutDown {
		d.appendCheckpoint(i.world.nextSerial(), completeSnapshot)
	}
	d.state = postgresql.InProduction
	srv.primary, srv.ready = true, true
	srv.broadcast()
	at := d.end()
	i.world.mu.Unlock()
	i.logEvent("primary ready at %s on timeline %d", at, d.timeline.id)
	i.world.opts.Watcher.BecamePrimary(i.host, false)
}

// replay replays the WAL from before the start.
func (srv *server) replay() {
	i := srv.instance
	if srv.sleep(i.delay("replay", time.Millisecond, 500*time.Millisecond)) {
		i.world.mu.Lock()
		srv.replaying = false
		i.world.mu.Unlock()
	}
}

// crash simulates SIGKILL. Backends that are executing a statement finish it, unless all is set
// (protocol.md S2). World.mu must be held.
func (srv *server) crash(all bool) {
	i := srv.instance
	close(srv.exited)
	srv.haltReceiver()
	srv.cancelWaits()
	srv.broadcast()
	i.srv = nil
	for _, b := range srv.backends {
		if b.busy && !all {
			i.orphans = append(i.orphans, b)
			continue
		}
		b.kill()
	}
	srv.backends = nil
}

// killOrphans kills the backends of a killed postmaster. World.mu must be held.
func (i *Instance) killOrphans() {
	for _, b := range i.orphans {
		b.kill()
	}
	i.orphans = nil
}

// shutDown performs a fast shutdown. Clients are disconnected at once, and a primary sends all its WAL
// to the connected standbys before it exits.
func (srv *server) shutDown() {
	i := srv.instance
	if !i.waitPostmasterResponsive(srv.exited) ||
		!srv.sleep(i.delay("shutdown", 5*time.Millisecond, 100*time.Millisecond)) || !i.waitDiskWritable(srv.exited) {
		return
	}
	i.world.mu.Lock()
	if srv.hasExited() {
		i.world.mu.Unlock()
		return
	}
	srv.cancelWaits()
	for _, b := range srv.backends {
		b.kill()
	}
	srv.backends = nil
	srv.haltReceiver()
	d := srv.data
	if !srv.primary {
		if d.standbySignal {
			d.state = postgresql.ShutDownInRecovery
			d.makeRestartpoint(srv.replayed())
		}
		i.logEvent("standby shut down at %s", d.end())
		srv.exit()
		i.world.mu.Unlock()
		return
	}
	d.appendCheckpoint(i.world.nextSerial(), completeSnapshot)
	d.state = postgresql.ShutDown
	end := d.end()
	limit := time.Now().Add(i.delayLocked("wal_sender_timeout", 60*time.Second, 61*time.Second))
	for !srv.hasExited() && time.Now().Before(limit) &&
		slices.ContainsFunc(srv.senders, func(s *sender) bool { return s.flush < end }) {
		srv.broadcast()
		changed := srv.changed
		i.world.mu.Unlock()
		i.world.sleep(time.Until(limit), changed, srv.exited)
		i.world.mu.Lock()
	}
	if !srv.hasExited() {
		i.logEvent("primary shut down at %s", end)
		srv.exit()
	}
	i.world.mu.Unlock()
}

// exit is a clean exit. World.mu must be held.
func (srv *server) exit() {
	i := srv.instance
	close(srv.exited)
	srv.broadcast()
	i.srv = nil
}

// handleSIGHUP makes the processes reload the configuration one after the other.
// It closes loaded when the backends have the configuration.
func (srv *server) handleSIGHUP(loaded chan<- struct{}) {
	i := srv.instance
	if !i.waitPostmasterResponsive(srv.exited) {
		return
	}
	step := func(d time.Duration, do func()) bool {
		if !srv.sleep(d) {
			return false
		}
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		if srv.hasExited() {
			return false
		}
		do()
		return true
	}
	i.world.mu.Lock()
	checkpointStarting := i.delayLocked("checkpointer begins", 0, 5) == 0
	srv.checkpointStarting = checkpointStarting
	i.world.mu.Unlock()
	ok := step(i.delay("hup backends", time.Millisecond, 8*time.Millisecond), func() {
		before := srv.config.Recovery
		if before != nil && srv.data.config.Recovery != nil &&
			!maps.Equal(before.Parameters(), srv.data.config.Recovery.Parameters()) {
			close(srv.upstreamChanged)
			srv.upstreamChanged = make(chan struct{})
		}
		srv.config = srv.data.config
		srv.readEmptyList = srv.readEmptyList || srv.config.Parameters[syncNames] == ""
		close(loaded)
	})
	ok = ok && step(i.delay("hup senders", time.Millisecond, 30*time.Millisecond), func() {
		srv.senderNames = parseSyncConfig(srv.data.config.Parameters[syncNames])
		srv.release()
	})
	// A busy checkpointer handles the signal late.
	longest := 100 * time.Millisecond
	if i.delay("checkpointer busy", 0, 10) == 0 || checkpointStarting {
		longest = 3 * time.Second
	}
	if ok {
		step(i.delay("hup checkpointer", time.Millisecond, longest), srv.updateSyncRepDefined)
	}
}

// promote replays the rest of the archive, ends recovery and starts a new timeline.
func (srv *server) promote() {
	i := srv.instance
	if !i.waitPostmasterResponsive(srv.exited) || !srv.waitReplayed() ||
		!srv.sleep(i.delay("promote", 10*time.Millisecond, 300*time.Millisecond)) {
		return
	}
	i.world.mu.Lock()
	srv.haltReceiver()
	i.world.mu.Unlock()
	srv.restoreArchive(srv.exited)

	i.world.mu.Lock()
	if srv.hasExited() || srv.stopping {
		i.world.mu.Unlock()
		return
	}
	d := srv.data
	d.discardUnflushed()
	if n := len(d.unreplayed); n > 0 {
		i.world.opts.Watcher.Abandoned(i.host, d.end(), d.unreplayed[n-1].end)
	}
	d.unreplayed, d.archived = nil, d.flushed
	d.timeline = &timeline{id: d.newest.id + 1, creator: i.host, parent: d.timeline, switchPoint: d.end()}
	d.newest = d.timeline
	d.appendInternal(i.world.nextSerial())
	d.minRecovery = d.wal[d.flushed-1]
	d.standbySignal = false
	d.state = postgresql.InProduction
	srv.primary, srv.ready, srv.replaying = true, true, false
	srv.broadcast()
	at, id := d.end(), d.timeline.id
	i.world.mu.Unlock()
	i.logEvent("promoted at %s to timeline %d", at, id)
	i.world.opts.Watcher.BecamePrimary(i.host, true)
	// Until the first checkpoint, pg_control shows the old timeline.
	if srv.sleep(i.delay("first checkpoint", 100*time.Millisecond, 2*time.Second)) && i.waitDiskWritable(srv.exited) {
		srv.writeCheckpoint()
	}
}

// writeCheckpoint performs a checkpoint.
func (srv *server) writeCheckpoint() {
	i := srv.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if srv.hasExited() {
		return
	}
	if !srv.checkpointStarting {
		srv.updateSyncRepDefined()
	}
	srv.checkpointStarting = false
	switch {
	case !srv.primary:
		srv.data.makeRestartpoint(srv.replayed())
	case srv.stopping:
	case srv.overflowed:
		srv.data.appendCheckpoint(i.world.nextSerial(), overflowedSnapshot)
	default:
		srv.data.appendCheckpoint(i.world.nextSerial(), completeSnapshot)
	}
	srv.broadcast()
}

// appendReceived gives a standby more WAL. World.mu must be held.
func (srv *server) appendReceived(records []record, partial int) {
	srv.data.appendReceived(records, partial)
	srv.ready = srv.ready || srv.data.hasCompleteSnapshot()
	srv.broadcast()
}

// stopReceiver stops the WAL receiver, if one is running. World.mu must be held.
func (srv *server) stopReceiver() {
	if srv.receiverUp {
		srv.receiverUp = false
		close(srv.receiverExited)
	}
}

// sleep blocks one of the server's processes for d, and for as long as the instance is frozen. It
// returns false if the server exits meanwhile.
func (srv *server) sleep(d time.Duration) bool {
	i := srv.instance
	return i.world.sleep(d, srv.exited) && i.waitUnfrozen(srv.exited)
}
