package pgtest

import (
	"net"
	"slices"
	"strings"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// mixedHistories is the result of connect if PostgreSQL would stream WAL of another history.
const mixedHistories = "mixed"

// replicationTimeout is wal_receiver_timeout and wal_sender_timeout.
const replicationTimeout = 60 * time.Second

// A sender is a WAL sender, as a row of pg_stat_replication shows it. World.mu guards
// it.
type sender struct {
	pid        int
	name, slot string
	streaming  bool
	terminated bool    // by pg_terminate_backend
	sent       wal.LSN // 0: nothing yet
	flush      wal.LSN // may be inside a record
	replay     wal.LSN // the end of the last complete record
}

// rows returns pg_stat_replication.
func (srv *server) rows() []postgresql.ReplicationRow {
	// A new backend's view of the list, with the senders' own priorities.
	sync, potential := srv.senderNames.selectSenders(srv.senders)
	if srv.config.Parameters[syncNames] == "" {
		sync, potential = nil, nil
	}
	var out []postgresql.ReplicationRow
	for _, s := range srv.senders {
		row := postgresql.ReplicationRow{
			ApplicationName: s.name, State: "catchup", SyncState: "async", Sent: s.sent, Flush: s.flush, Replay: s.replay,
			PID: s.pid, Slot: s.slot,
		}
		if s.streaming {
			row.State = "streaming"
		}
		switch {
		case slices.Contains(sync, s):
			row.SyncState = "sync"
		case slices.Contains(potential, s):
			row.SyncState = "potential"
		}
		out = append(out, row)
	}
	return out
}

func (srv *server) slotActive(name string) bool {
	return slices.ContainsFunc(srv.senders, func(s *sender) bool { return s.slot == name })
}

// receive fetches WAL from the archive and the upstream in turn, until it is halted.
func (srv *server) receive() {
	i := srv.instance
	for {
		srv.restoreArchive(srv.halt)
		i.world.mu.Lock()
		done := srv.isDoneReceiving()
		hasArchive := srv.hasArchive()
		var follow conf.Recovery
		if srv.config.Recovery != nil {
			follow = *srv.config.Recovery
		}
		changed := srv.upstreamChanged
		i.world.mu.Unlock()
		if done {
			return
		}
		if follow.PrimaryConninfo == "" && !hasArchive {
			select {
			case <-changed:
			case <-srv.halt:
				return
			case <-i.world.closed:
				return
			}
			continue
		}
		srv.stream(follow, changed)
		// wal_retrieve_retry_interval
		i.world.sleep(i.delay("retry", 450*time.Millisecond, 550*time.Millisecond), srv.halt, changed)
		select {
		case <-i.world.closed:
			return
		default:
		}
		if !i.waitUnfrozen(srv.halt) {
			return
		}
	}
}

// waitReachable waits until packets reach a host. It returns false if the connection times out, or one
// of at most two channels is closed first.
func (i *Instance) waitReachable(to string, until ...<-chan struct{}) bool {
	limit := time.Now().Add(replicationTimeout)
	blocked := false
	for {
		changed := i.world.opts.Changed()
		if i.world.opts.Reachable(i.host, to) {
			if blocked { // a retransmission takes time after the network is back
				return i.world.sleep(i.delay("repeat", 5*time.Millisecond, 200*time.Millisecond), until...)
			}
			return i.waitNetworkDelay(to, until...)
		}
		blocked = true
		t := time.NewTimer(time.Until(limit))
		var a, b <-chan struct{}
		if len(until) > 0 {
			a = until[0]
		}
		if len(until) > 1 {
			b = until[1]
		}
		ok := false
		select {
		case <-changed:
			ok = true
		case <-t.C:
		case <-a:
		case <-b:
		case <-i.world.closed:
		}
		t.Stop()
		if !ok {
			return false
		}
	}
}

// waitNetworkDelay waits for Options.Delay. It returns false if one of at most two channels is closed first.
func (i *Instance) waitNetworkDelay(to string, until ...<-chan struct{}) bool {
	opts := &i.world.opts
	if opts.Delay == nil {
		return true
	}
	d := opts.Delay(i.host, to, hashSeed(opts.Seed, uint64(time.Now().UnixNano()), i.host))
	return d == 0 || i.world.sleep(d, until...)
}

// conninfo parses the output of conf.Upstream.Conninfo, without support for escapes.
func conninfo(text string) map[string]string {
	out := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(pair, "=")
		out[name] = value
	}
	return out
}

// stream simulates one replication connection: a WAL receiver and its WAL sender.
func (srv *server) stream(follow conf.Recovery, changed <-chan struct{}) {
	i := srv.instance
	info := conninfo(follow.PrimaryConninfo)
	i.world.mu.Lock()
	upstream := i.world.addresses[net.JoinHostPort(i.world.opts.Host(info["host"]), info["port"])]
	i.world.mu.Unlock()
	if upstream == nil || upstream == i {
		return
	}
	if !i.world.sleep(i.delay("connect", time.Millisecond, 10*time.Millisecond), srv.halt, changed) {
		return
	}
	if !srv.reach(upstream, changed) || !upstream.waitFaultCleared(&upstream.postmasterHung, srv.halt, changed) {
		return
	}
	s := &sender{name: info["application_name"], slot: follow.PrimarySlotName}
	i.world.mu.Lock()
	srv.upstream = net.JoinHostPort(info["host"], info["port"])
	i.world.mu.Unlock()
	remote, tl, why := srv.connect(upstream, s)
	if why != "" {
		if why == mixedHistories {
			i.world.opts.Watcher.Mixed(i.host, upstream.host, "stream")
		}
		i.logEventOnce("cannot stream from %s: %s", upstream.host, why)
		return
	}
	i.logEvent("streaming from %s as %s", upstream.host, s.name)
	for srv.replicate(upstream, remote, s, tl, changed) {
	}
	srv.disconnect(upstream, remote, s, changed)
}

// reach waits until a message of the WAL receiver is read by the upstream. A change of primary_conninfo ends every
// wait for the upstream, because the startup process then terminates the receiver.
func (srv *server) reach(upstream *Instance, changed <-chan struct{}) bool {
	return srv.instance.waitReachable(upstream.host, srv.halt, changed) && upstream.waitUnfrozenOr(srv.halt, changed)
}

// isDoneReceiving reports whether the server has exited or its WAL receiver has stopped permanently.
func (srv *server) isDoneReceiving() bool { return srv.hasExited() || isClosed(srv.halt) }

func (i *Instance) logEventOnce(format, host, why string) {
	i.world.mu.Lock()
	key := "logged " + host + why
	again := i.counts[key] > 0
	i.counts[key]++
	i.world.mu.Unlock()
	if !again {
		i.logEvent(format, host, why)
	}
}

// connect starts replication, or returns the reason why it can't.
func (srv *server) connect(upstream *Instance, s *sender) (*server, *timeline, string) {
	i := srv.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	remote := upstream.srv
	switch {
	case srv.isDoneReceiving():
		return nil, nil, "over"
	case remote == nil || upstream.rejectsStandbys:
		return nil, nil, "connection refused"
	case !remote.ready || remote.stopping:
		return nil, nil, "it is starting up or shutting down"
	case slices.Contains(remote.config.HBA, conf.RejectStandbys):
		return nil, nil, "pg_hba.conf rejects the connection"
	case s.slot != "" && !remote.data.slots[s.slot]:
		return nil, nil, "replication slot does not exist"
	case s.slot != "" && remote.slotActive(s.slot):
		return nil, nil, "replication slot is active"
	}
	if srv.data.systemID == remote.data.systemID {
		srv.data.addHistoryFile(remote.data.timeline) // even if the standby can't follow that timeline
	}
	if ok, why := canStream(srv.data, remote.data); !ok {
		if why == divergedEarlier && remote.primary && i.world.opts.DivergedStandbysConfirm {
			srv.confirmDiverged(upstream, remote, s)
		}
		return nil, nil, why
	}
	if !isWALPrefix(srv.data, remote.data) {
		return nil, nil, mixedHistories
	}
	if srv.isAtEndOfTarget(remote.data) {
		return nil, nil, "the target timeline has ended"
	}
	upstream.pids++
	s.pid, s.flush = upstream.pids, srv.data.end()
	s.replay = s.flush
	remote.senders = append(remote.senders, s)
	remote.broadcast()
	srv.receiverUp, srv.received = true, true
	srv.receiverExited = make(chan struct{})
	srv.broadcast()
	return remote, remote.data.timeline, ""
}

// isAtEndOfTarget reports whether the upstream's next WAL is beyond the standby's target timeline.
func (srv *server) isAtEndOfTarget(upstream *data) bool {
	next := srv.data.flushed
	return next < upstream.flushed && upstream.wal[next].timeline.id > srv.target
}

// confirmDiverged reproduces what PostgreSQL does with a standby that is beyond the upstream's switch point on the old
// timeline. The upstream sends the old timeline's WAL from the start of the standby's segment up to that point.
// Meanwhile the upstream takes the position that the standby reports as a confirmation of the new timeline's WAL.
// World.mu must be held.
func (srv *server) confirmDiverged(upstream *Instance, remote *server, s *sender) {
	i := srv.instance
	left, _ := remote.data.timeline.ancestor(srv.data.timeline.id)
	if (srv.data.end()-1)/segmentSize*segmentSize > left {
		return
	}
	upstream.pids++
	s.pid, s.streaming = upstream.pids, true
	s.sent, s.flush = left, srv.data.end()
	s.replay = s.flush
	remote.senders = append(remote.senders, s)
	remote.release()
	i.world.wg.Go(func() {
		i.world.sleep(i.delay("fork is noticed", time.Millisecond, 5*time.Millisecond))
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		remote.senders = slices.DeleteFunc(remote.senders, func(other *sender) bool { return other == s })
	})
}

// replicate sends the available WAL, or waits for more. It returns false when the connection has ended.
func (srv *server) replicate(
	upstream *Instance, remote *server, s *sender, tl *timeline, changed <-chan struct{},
) bool {
	i := srv.instance
	i.world.mu.Lock()
	if srv.isDoneReceiving() || remote.data.timeline != tl || s.terminated || srv.isAtEndOfTarget(remote.data) {
		i.world.mu.Unlock()
		return false
	}
	have, available := len(srv.data.wal), countUpTo(remote.data.wal[:remote.data.flushed], srv.target)
	part := remote.data.partial
	if available < remote.data.flushed {
		part = 0
	}
	if have == available && part <= srv.data.partial {
		if !s.streaming {
			s.streaming, s.sent = true, remote.data.received()
			remote.release()
		}
		more := remote.changed
		i.world.mu.Unlock()
		select {
		case <-more:
		case <-srv.halt:
			return false
		case <-changed:
			return false
		case <-remote.exited:
			return false
		case <-i.world.closed:
			return false
		}
		select {
		case <-remote.exited:
			return false
		default:
		}
		return true
	}
	batch := remote.data.wal[have:available:available]
	if available == remote.data.flushed {
		s.sent = max(s.sent, remote.data.received()) // it counts as sent once it is in the socket's buffer
	}
	i.world.mu.Unlock()

	takes := func(operation string, longest time.Duration) bool {
		return i.world.sleep(i.delay(operation, 200*time.Microsecond, longest), srv.halt)
	}
	sent := takes("ship", 2*time.Millisecond) && upstream.waitUnfrozenOr(srv.halt, changed)
	received := sent && i.waitReachable(upstream.host, srv.halt, changed) && i.waitUnfrozen(srv.halt)
	flushed := received && takes("write", 3*time.Millisecond) && i.waitDiskWritable(srv.halt)
	if !flushed {
		return false
	}
	i.world.mu.Lock()
	if srv.isDoneReceiving() {
		i.world.mu.Unlock()
		return false
	}
	srv.appendReceived(batch, part)
	at, complete := srv.data.received(), srv.data.end()
	i.world.mu.Unlock()

	if !takes("reply", 2*time.Millisecond) || !srv.reach(upstream, changed) {
		return false
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if remote.hasExited() {
		return false
	}
	s.sent, s.flush = max(s.sent, at), at
	s.replay = complete
	if s.slot != "" {
		remote.flushed[s.slot] = at
	}
	remote.release()
	remote.broadcast() // a shutdown waits for this
	return true
}

// disconnect closes both ends, each when it notices the disconnection. The receiver notices a change of
// primary_conninfo immediately.
func (srv *server) disconnect(upstream *Instance, remote *server, s *sender, changed <-chan struct{}) {
	i := srv.instance
	i.world.wg.Go(func() {
		i.world.sleep(i.delay("sender ends", time.Millisecond, 5*time.Millisecond))
		i.waitReachable(upstream.host, remote.exited)
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		if n := slices.Index(remote.senders, s); n >= 0 {
			remote.senders = slices.Delete(remote.senders, n, n+1)
			close(remote.senderExited)
			remote.senderExited = make(chan struct{})
			if !remote.hasExited() {
				remote.broadcast()
			}
		}
	})
	i.waitReachable(upstream.host, srv.halt, changed)
	i.world.sleep(i.delay("receiver ends", time.Millisecond, 5*time.Millisecond), srv.halt)
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if !srv.hasExited() {
		srv.stopReceiver()
		srv.broadcast()
	}
}
