package pgtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// askPeer calls answer with another instance's postmaster, with World.mu held. It blocks while that
// instance is unreachable or frozen.
func (i *Instance) askPeer(ctx context.Context, from postgresql.Source, answer func(*postmaster)) error {
	if err := i.wait(ctx, "ask "+from.Host, 2*time.Millisecond, 15*time.Millisecond); err != nil {
		return err
	}
	i.w.mu.Lock()
	peer := i.w.addresses[net.JoinHostPort(i.w.o.Host(from.Host), from.Port)]
	i.w.mu.Unlock()
	if peer == nil {
		return fmt.Errorf("connect to %s: %w", from.Host, syscall.ECONNREFUSED)
	}
	if !i.passes(peer.host, ctx.Done()) || !peer.thawed(ctx.Done()) || !peer.answers(ctx.Done()) {
		return cmp.Or(ctx.Err(), errors.New("connection timed out"))
	}

	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if peer.pm == nil {
		return fmt.Errorf("connect to %s: %w", from.Host, syscall.ECONNREFUSED)
	}
	_, pm, err := i.source(from)
	if err != nil {
		return err
	}
	answer(pm)
	return nil
}

func (i Client) InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error) {
	var state postgresql.PeerState
	err := i.askPeer(ctx, peer, func(pm *postmaster) {
		state = postgresql.PeerState{Primary: pm.primary, Position: pm.d.end()}
		if pm.replaying && !pm.received {
			state.Position = pm.d.halfway()
			state.Recovering = true
		}
		if pm.receiverUp {
			state.Upstream = pm.upstream
		}
	})
	return state, err
}

func (i Client) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error) {
	var isPrefix bool
	err := i.askPeer(ctx, peer, func(pm *postmaster) {
		isPrefix = i.data != nil && sameWAL(i.data, pm.d) && pm.d.newest <= own.TimelineID
	})
	return isPrefix, err
}

// ResumeReplay does nothing: a simulated replay is never paused.
func (i Client) ResumeReplay(ctx context.Context) error { return ctx.Err() }

// TerminateWALReceiver does nothing: a simulated receiver ends as soon as primary_conninfo changes.
func (i Postmaster) TerminateWALReceiver(pid int) {}

// Diverge gives a standby the WAL that it would have if it had followed another primary whose
// timeline has the same number: the records that end at or after from are replaced by other ones,
// which reach further than before.
func (i *Instance) Diverge(from wal.LSN) {
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	d := i.data
	end := d.end() + 100*recordSize
	d.wal = slices.DeleteFunc(slices.Clone(d.wal), func(r record) bool { return r.end >= from })
	d.flushed = len(d.wal)
	for d.end() < end {
		d.note(i.w.nextSerial())
	}
}

// WriteWAL makes a running primary write a record that is no commit, as its background processes do.
func (i *Instance) WriteWAL() {
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if pm := i.pm; pm != nil && pm.primary && !pm.stopping {
		pm.d.note(i.w.nextSerial())
		pm.tell()
	}
}
