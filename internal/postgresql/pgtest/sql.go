package pgtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// ask is a question to the running server.
func (i *Instance) ask(ctx context.Context, name string, answer func(*postmaster) error) error {
	if err := i.wait(ctx, name, 200*time.Microsecond, 3*time.Millisecond); err != nil {
		return err
	}
	if err := i.thaw(ctx); err != nil {
		return err
	}
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	pm := i.pm
	if pm == nil || !pm.ready || pm.stopping {
		return errors.New(name + ": connect to PostgreSQL: refused")
	}
	return answer(pm)
}

// Accept succeeds with a server that starts or stops, too.
func (i Client) ProbeConnection(ctx context.Context) error {
	if err := i.wait(ctx, "accept", 200*time.Microsecond, 3*time.Millisecond); err != nil {
		return err
	}
	if err := i.thaw(ctx); err != nil {
		return err
	}
	if !i.answers(ctx.Done()) {
		return cmp.Or(ctx.Err(), errors.New("accept: the server has ended"))
	}
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if i.pm == nil {
		return errors.New("accept: refused")
	}
	return nil
}

func (i Client) Sample(ctx context.Context) (postgresql.Sample, error) {
	var s postgresql.Sample
	err := i.ask(ctx, "sample state", func(pm *postmaster) error {
		d := pm.d
		s = postgresql.Sample{
			Primary: pm.primary, SystemID: d.systemID, TimelineID: d.timeline.id, Position: d.end(), Replayed: d.end(),
			ReceiverUp: pm.receiverUp, AwaitsWAL: !pm.primary && !pm.replaying, ReceiverExited: pm.receiverGone, AtEnd: !pm.primary && !pm.replaying, History: d.timeline.history(), PendingRestart: pm.pendingRestart(),
			SyncNames: pm.config.Parameters[syncNames], OldestWAL: wal.SegmentName(d.timeline.id, firstLSN, segmentSize), SegmentSize: segmentSize,
		}
		if pm.replaying {
			s.Replayed, s.Recovering = d.halfway(), true
			if !pm.received {
				s.Position = s.Replayed // of what it has received before it knows no more
			}
		} else if pm.primary || pm.received {
			s.Position = d.received()
		}
		return nil
	})
	if err != nil {
		return postgresql.Sample{}, err
	}
	err = i.ask(ctx, "sample standbys", func(pm *postmaster) error {
		s.Standbys, s.SenderExited = pm.rows(), pm.senderGone
		s.FileParameters, s.Flushed = settings(pm.config), pm.flushedByStandbys()
		return nil
	})
	if err != nil {
		return postgresql.Sample{}, err
	}
	return s, nil
}

// flushedByStandbys is 0 for a slot that names a position beyond the primary's own.
func (pm *postmaster) flushedByStandbys() map[string]wal.LSN {
	out := map[string]wal.LSN{}
	for slot, at := range pm.flushed {
		if !pm.primary {
			continue
		}
		if at > pm.d.received() {
			at = 0
		}
		out[slot] = at
	}
	return out
}

// Existing is what an initdb made.
func (i DataDir) ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error) {
	var e postgresql.ExistingConfig
	err := i.ask(ctx, "existing", func(pm *postmaster) error {
		e.Parameters = maps.Clone(pm.d.initParams)
		return nil
	})
	return e, err
}

// ReloadCertificates is nothing: there are none.
func (i Postmaster) ReloadCertificates(context.Context, map[string]string) (bool, error) {
	return false, nil
}

// RollbackAdoption is nothing: there are no files.
func (i DataDir) RollbackAdoption(ctx context.Context) error { return ctx.Err() }

// Reaches looks at what was flushed, of which a start discards a part of a record.
func (i DataDir) HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error) {
	if err := i.wait(ctx, "read WAL", 10*time.Millisecond, 50*time.Millisecond); err != nil {
		return false, err
	}
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if i.data == nil {
		return false, errors.New("no data directory")
	}
	return max(i.data.received(), i.data.written) >= position, nil
}

func (i Client) Show(ctx context.Context, name string) (string, error) {
	if !i.answers(ctx.Done()) {
		return "", ctx.Err()
	}
	var value string
	err := i.ask(ctx, "show", func(pm *postmaster) error {
		value = pm.config.Parameters[name]
		return nil
	})
	return value, err
}

// Refused and the like are nothing: a simulated server takes everything.
func (i Postmaster) ValidateParameters(ctx context.Context, _ map[string]string) (map[string]conf.Refusal, error) {
	return nil, ctx.Err()
}

func (i Client) ConfigFileErrors(ctx context.Context) (map[string]string, error) {
	return nil, ctx.Err()
}

func (i Client) RestartOnlyParameters(ctx context.Context) ([]string, error) { return nil, ctx.Err() }

func (i Client) PendingRestart(ctx context.Context) (map[string]string, error) {
	return nil, ctx.Err()
}

func (i Client) HBAFileError(ctx context.Context) (line int, why string, err error) {
	return 0, "", ctx.Err()
}

// Needed is nothing: a simulated standby starts whatever its primary has.
func (i DataDir) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	return map[string]int{"max_connections": 0, "max_worker_processes": 0, "max_wal_senders": 0,
		"max_prepared_transactions": 0, "max_locks_per_transaction": 0}, ctx.Err()
}

func (i Client) Checkpoint(ctx context.Context, _ bool) error {
	var pm *postmaster
	if err := i.ask(ctx, "checkpoint", func(p *postmaster) error { pm = p; return nil }); err != nil {
		return err
	}
	if err := i.wait(ctx, "checkpoint time", 5*time.Millisecond, 300*time.Millisecond); err != nil {
		return err
	}
	if err := i.thaw(ctx); err != nil {
		return err
	}
	if !i.stores(ctx.Done()) {
		return ctx.Err()
	}
	i.writeCheckpoint(pm)
	select {
	case <-pm.exited:
		return errors.New("checkpoint: server closed the connection unexpectedly")
	default:
		return nil
	}
}

// RequestStandbyFeedback does nothing: a simulated list takes effect when it is read.
func (i Client) RequestStandbyFeedback(ctx context.Context) error { return ctx.Err() }

// WakeRecovery does nothing: a simulated standby looks for its primary often enough.
func (i Postmaster) WakeRecovery(ctx context.Context) error { return ctx.Err() }

func (i Client) TerminateWALSender(ctx context.Context, pid int) error {
	return i.ask(ctx, "end sender", func(pm *postmaster) error {
		for _, s := range pm.senders {
			s.ended = s.ended || s.pid == pid
		}
		pm.tell()
		return nil
	})
}

// TerminateStaleWALSenders finds none: a simulated receiver connects again when the
// timeline of its server changes.
func (i Client) TerminateStaleWALSenders(ctx context.Context) (bool, error) { return false, ctx.Err() }

// CancelRecoveryConflicts finds none: a simulated standby has no readers.
func (i Client) CancelRecoveryConflicts(ctx context.Context) (int, error) { return 0, ctx.Err() }

func (i Client) SetPassword(now, before string) {}

func (i Client) SetRoles(ctx context.Context, r postgresql.Roles) error {
	return i.ask(ctx, "roles", func(pm *postmaster) error {
		if !pm.primary {
			return errors.New("cannot execute ALTER ROLE in a read-only transaction")
		}
		pm.d.note(i.w.nextSerial())
		pm.tell()
		return nil
	})
}

func (i Client) Slots(ctx context.Context) ([]postgresql.Slot, error) {
	var out []postgresql.Slot
	err := i.ask(ctx, "slots", func(pm *postmaster) error {
		for _, name := range slices.Sorted(maps.Keys(pm.d.slots)) {
			out = append(out, postgresql.Slot{Name: name, Active: pm.slotActive(name), Physical: true})
		}
		return nil
	})
	return out, err
}

func (i Client) CreateSlot(ctx context.Context, name string) error {
	return i.ask(ctx, "create slot", func(pm *postmaster) error {
		if pm.d.slots[name] {
			return fmt.Errorf("replication slot %q already exists", name)
		}
		pm.d.slots[name], pm.flushed[name] = true, pm.d.checkpoint
		return nil
	})
}

func (i Client) DropSlot(ctx context.Context, name string) error {
	return i.ask(ctx, "drop slot", func(pm *postmaster) error {
		if pm.slotActive(name) {
			return fmt.Errorf("replication slot %q is active", name)
		}
		delete(pm.d.slots, name)
		return nil
	})
}

// RemoveUserSlots finds none: simulated users create no slots.
func (i DataDir) RemoveUserSlots(ctx context.Context) ([]string, error) { return nil, ctx.Err() }

// Inventory is empty: simulated users have neither slots nor unlogged tables.
func (i Client) Inventory(context.Context, int) cluster.Inventory { return cluster.Inventory{} }
