package pgtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"syscall"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Client simulates client.Client. Its methods have the same contracts.
type Client struct{ instance *Instance }

// Client returns the instance's SQL client.
func (i *Instance) Client() Client { return Client{i} }

// flushedByStandbys returns Sample.SlotPositions.
func (srv *server) flushedByStandbys() map[string]wal.LSN {
	out := map[string]wal.LSN{}
	for slot, at := range srv.flushed {
		if !srv.primary {
			continue
		}
		if at > srv.data.received() {
			at = 0
		}
		out[slot] = at
	}
	return out
}

// queryPeer calls answer with another instance's postmaster, with World.mu held. It blocks while that
// instance is unreachable or frozen.
func (c Client) queryPeer(ctx context.Context, from postgresql.Source, answer func(*server)) error {
	i := c.instance
	if err := i.elapse(ctx, "ask "+from.Host, 2*time.Millisecond, 15*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	peer := i.world.addresses[net.JoinHostPort(i.world.opts.Host(from.Host), from.Port)]
	i.world.mu.Unlock()
	if peer == nil {
		return fmt.Errorf("connect to %s: %w", from.Host, syscall.ECONNREFUSED)
	}
	if !i.waitReachable(peer.host, ctx.Done()) || !peer.waitUnfrozen(ctx.Done()) ||
		!peer.waitPostmasterResponsive(ctx.Done()) {
		return cmp.Or(ctx.Err(), errors.New("connection timed out"))
	}

	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if peer.srv == nil {
		return fmt.Errorf("connect to %s: %w", from.Host, syscall.ECONNREFUSED)
	}
	_, srv, err := i.source(from)
	if err != nil {
		return err
	}
	answer(srv)
	return nil
}

// InspectPeer returns the state of another instance.
func (c Client) InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error) {
	var state postgresql.PeerState
	err := c.queryPeer(ctx, peer, func(srv *server) {
		state = postgresql.PeerState{Primary: srv.primary, Position: srv.data.end()}
		if srv.replaying && !srv.received {
			state.Position = srv.data.halfway()
			state.Recovering = true
		}
		if srv.receiverUp {
			state.Upstream = srv.upstream
		}
	})
	return state, err
}

// IsPrefixOf compares the WAL with that of another instance.
func (c Client) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error) {
	i := c.instance
	var isPrefix bool
	err := c.queryPeer(ctx, peer, func(srv *server) {
		isPrefix = i.data != nil && isWALPrefix(i.data, srv.data) && srv.data.newest.id <= own.TimelineID
	})
	return isPrefix, err
}

// query calls answer with the running server, with World.mu held.
func (c Client) query(ctx context.Context, name string, answer func(*server) error) error {
	i := c.instance
	if err := i.elapse(ctx, name, 200*time.Microsecond, 3*time.Millisecond); err != nil {
		return err
	}
	if err := i.requireUnfrozen(ctx); err != nil {
		return err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	srv := i.srv
	if srv == nil || !srv.ready || srv.stopping {
		return errors.New(name + ": connect to PostgreSQL: refused")
	}
	return answer(srv)
}

// ProbeConnection also succeeds while the server is starting or stopping.
func (c Client) ProbeConnection(ctx context.Context) error {
	i := c.instance
	if err := i.elapse(ctx, "accept", 200*time.Microsecond, 3*time.Millisecond); err != nil {
		return err
	}
	if err := i.requireUnfrozen(ctx); err != nil {
		return err
	}
	if !i.waitPostmasterResponsive(ctx.Done()) {
		return cmp.Or(ctx.Err(), errors.New("accept: the server has ended"))
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.srv == nil {
		return errors.New("accept: refused")
	}
	return nil
}

// Sample takes two queries, so the state may change in between.
func (c Client) Sample(ctx context.Context) (postgresql.Sample, error) {
	var s postgresql.Sample
	err := c.query(ctx, "sample state", func(srv *server) error {
		d := srv.data
		s = postgresql.Sample{
			Primary: srv.primary, ServerSystemID: d.systemID, TimelineID: d.timeline.id, Position: d.end(), Replayed: d.end(),
			ReceiverUp: srv.receiverUp, AwaitsWAL: !srv.primary && !srv.replaying, ReceiverExited: srv.receiverExited,
			AtEnd: !srv.primary && !srv.replaying, History: d.timeline.history(), PendingRestart: srv.pendingRestart(),
			SyncNames: srv.config.Parameters[syncNames], OldestWAL: wal.SegmentName(d.timeline.id, firstLSN, segmentSize),
			SegmentSize: segmentSize, CheckpointerPID: srv.pid, CheckpointerStarted: true, Limits: limits(srv.started),
			CommitMark: srv.commits, TestCommitWait: srv.testWait,
		}
		if s.SyncNames == "" && len(srv.waiters) > 0 { // the age of other waits isn't simulated
			s.CommitWait = time.Millisecond
		}
		writes := slices.ContainsFunc(srv.backends, func(b *backend) bool { return b.busy })
		s.AwaitsDisk = writes && c.instance.diskHung != nil
		if srv.replaying {
			s.Replayed, s.Recovering = d.halfway(), true
			if !srv.received {
				s.Position = s.Replayed // the receive position is unknown after a restart
			}
		} else if srv.primary || srv.received {
			s.Position = d.received()
		}
		if srv.restoring {
			s.AwaitsWAL, s.AtEnd, s.Recovering = false, false, !srv.received
		}
		if len(d.unreplayed) > 0 {
			s.AtEnd = false
		}
		srv.lag.addTo(&s)
		return nil
	})
	if err != nil {
		return postgresql.Sample{}, err
	}
	err = c.query(ctx, "sample standbys", func(srv *server) error {
		s.Standbys, s.SenderExited = srv.rows(), srv.senderExited
		s.FileParameters, s.SlotPositions = settings(srv.config), srv.flushedByStandbys()
		return nil
	})
	if err != nil {
		return postgresql.Sample{}, err
	}
	return s, nil
}

// Show returns the value of a parameter in new backends.
func (c Client) Show(ctx context.Context, name string) (string, error) {
	i := c.instance
	if !i.waitPostmasterResponsive(ctx.Done()) {
		return "", ctx.Err()
	}
	var value string
	err := c.query(ctx, "show", func(srv *server) error {
		value = srv.config.Parameters[name]
		return nil
	})
	return value, err
}

// PendingRestart lists none.
func (c Client) PendingRestart(ctx context.Context) (map[string]string, error) {
	return nil, ctx.Err()
}

// HBAFileError finds none.
func (c Client) HBAFileError(ctx context.Context) (line int, why string, err error) {
	return 0, "", ctx.Err()
}

// RegexpError finds none.
func (c Client) RegexpError(ctx context.Context, _ string) (reason string, err error) {
	return "", ctx.Err()
}

// Checkpoint performs a checkpoint, which blocks while the disk hangs.
func (c Client) Checkpoint(ctx context.Context, _ bool) error {
	i := c.instance
	var srv *server
	if err := c.query(ctx, "checkpoint", func(running *server) error { srv = running; return nil }); err != nil {
		return err
	}
	if err := i.elapse(ctx, "checkpoint time", 5*time.Millisecond, 300*time.Millisecond); err != nil {
		return err
	}
	if err := i.requireUnfrozen(ctx); err != nil {
		return err
	}
	if !i.waitDiskWritable(ctx.Done()) {
		return ctx.Err()
	}
	srv.writeCheckpoint()
	select {
	case <-srv.exited:
		return errors.New("checkpoint: server closed the connection unexpectedly")
	default:
		return nil
	}
}

// RequestStandbyFeedback does nothing: a simulated WAL sender releases commits when it reloads.
func (c Client) RequestStandbyFeedback(ctx context.Context) error { return ctx.Err() }

// LockWait finds none: a simulated server has no locks.
func (Client) LockWait() postgresql.LockWait { return postgresql.LockWait{} }

// TerminateBackend does nothing, because LockWait finds no backend.
func (Client) TerminateBackend(postgresql.Backend) bool { return false }

// TerminateWALSender terminates a WAL sender.
func (c Client) TerminateWALSender(ctx context.Context, pid int) error {
	return c.query(ctx, "end sender", func(srv *server) error {
		for _, s := range srv.senders {
			s.terminated = s.terminated || s.pid == pid
		}
		srv.broadcast()
		return nil
	})
}

// TerminateStaleWALSenders finds none: a simulated receiver connects again when the
// timeline of its server changes.
func (c Client) TerminateStaleWALSenders(ctx context.Context) (bool, error) { return false, ctx.Err() }

// TerminateClients finds none: a simulated standby has no readers.
func (Client) TerminateClients(ctx context.Context, _ postgresql.Termination) (terminated, killed int, err error) {
	return 0, 0, ctx.Err()
}

// CancelRecoveryConflicts finds none: a simulated standby has no readers.
func (c Client) CancelRecoveryConflicts(ctx context.Context) (int, error) { return 0, ctx.Err() }

// SetRequestTimeout does nothing: only the contexts of calls limit them.
func (c Client) SetRequestTimeout(time.Duration) {}

// SetPassword does nothing: there is no authentication.
func (c Client) SetPassword(string) {}

// SetRoles writes a WAL record, and fails on a standby.
func (c Client) SetRoles(ctx context.Context, _ postgresql.Roles) error {
	i := c.instance
	return c.query(ctx, "roles", func(srv *server) error {
		if !srv.primary {
			return errors.New("cannot execute ALTER ROLE in a read-only transaction")
		}
		srv.data.appendInternal(i.world.nextSerial())
		srv.broadcast()
		return nil
	})
}

// Slots lists the replication slots.
func (c Client) Slots(ctx context.Context) ([]postgresql.Slot, error) {
	var out []postgresql.Slot
	err := c.query(ctx, "slots", func(srv *server) error {
		for _, name := range slices.Sorted(maps.Keys(srv.data.slots)) {
			out = append(out, postgresql.Slot{Name: name, Active: srv.slotActive(name), Position: srv.flushed[name]})
		}
		return nil
	})
	return out, err
}

// CreateSlot creates a physical slot at the last checkpoint.
func (c Client) CreateSlot(ctx context.Context, name string) error {
	return c.query(ctx, "create slot", func(srv *server) error {
		if srv.data.slots[name] {
			return fmt.Errorf("replication slot %q already exists", name)
		}
		srv.data.slots[name], srv.flushed[name] = true, srv.data.checkpoint.end
		return nil
	})
}

// FreeSlots returns a large number, because the model doesn't limit the slots.
func (c Client) FreeSlots(ctx context.Context) (int, error) {
	return 1000, c.query(ctx, "free slots", func(*server) error { return nil })
}

// AdvanceSlot moves a slot forward. That has no other effect, because the model never removes WAL.
func (c Client) AdvanceSlot(ctx context.Context, name string, to wal.LSN) error {
	return c.query(ctx, "advance slot", func(srv *server) error {
		if !srv.data.slots[name] || to < srv.flushed[name] {
			return fmt.Errorf("cannot advance replication slot %q to %s", name, to)
		}
		srv.flushed[name] = to
		return nil
	})
}

// DropSlot drops a slot that is not active.
func (c Client) DropSlot(ctx context.Context, name string) error {
	return c.query(ctx, "drop slot", func(srv *server) error {
		if srv.slotActive(name) {
			return fmt.Errorf("replication slot %q is active", name)
		}
		delete(srv.data.slots, name)
		return nil
	})
}

// CreateMarkers fails: simulated users have no logical slots.
func (c Client) CreateMarkers(context.Context, []string) ([]string, error) {
	return nil, errors.ErrUnsupported
}

// EnableSlotFailover fails like CreateMarkers.
func (c Client) EnableSlotFailover(context.Context, string) error { return errors.ErrUnsupported }

// Inventory is empty: simulated users have neither slots nor unlogged tables.
func (c Client) Inventory(context.Context, int) cluster.Inventory { return cluster.Inventory{} }

// UnloggedRelations finds nothing.
func (c Client) UnloggedRelations(context.Context, int) cluster.Inventory { return cluster.Inventory{} }

// UnloggedRows finds none, like Inventory.
func (c Client) UnloggedRows(context.Context, int) cluster.Inventory { return cluster.Inventory{} }

// CheckLogin succeeds if the postmaster accepts a connection: there is no authentication.
func (c Client) CheckLogin(ctx context.Context) error {
	if err := c.ProbeConnection(ctx); err != nil {
		return err
	}
	return c.instance.elapse(ctx, "log in", 5*time.Millisecond, 30*time.Millisecond)
}

// CheckUpstreamLogin always succeeds: there is no authentication.
func (c Client) CheckUpstreamLogin(ctx context.Context, _ string) error { return ctx.Err() }

// IdentifySystem returns the end of another instance's WAL.
func (c Client) IdentifySystem(ctx context.Context, peer postgresql.Source) (postgresql.Identity, error) {
	var id postgresql.Identity
	err := c.queryPeer(ctx, peer, func(srv *server) {
		id = postgresql.Identity{SystemID: srv.data.systemID, Timeline: srv.data.timeline.id, Position: srv.data.end()}
	})
	return id, err
}

// InspectUpstream always fails: demotions are not simulated.
func (c Client) InspectUpstream(context.Context, string) (postgresql.UpstreamState, error) {
	return postgresql.UpstreamState{}, errors.ErrUnsupported
}

// CheckReplicationLogin succeeds if the source accepts connections.
func (c Client) CheckReplicationLogin(ctx context.Context, from postgresql.Source) error {
	i := c.instance
	if err := i.elapse(ctx, "serves WAL", 5*time.Millisecond, 30*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	_, _, err := i.source(from)
	return err
}
