package pgtest

import (
	"context"
	"errors"
	"slices"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// An Instance is a host's data directory and the server that may run in it. Its own methods inject
// faults and expose the true state; a keeper uses Postmaster, Client and DataDir.
type Instance struct {
	world      *World
	host, port string

	// Guarded by World.mu.
	counts          map[string]uint64
	data            *data
	asides          []asideData
	asideCount      int // including those that were dropped
	srv             *server
	orphans         []*backend
	pids            int
	frozen          chan struct{} // non-nil while all processes are stopped
	postmasterHung  chan struct{} // non-nil while only the postmaster is stopped
	diskHung        chan struct{} // non-nil while writes block
	breakStart      bool
	rejectsStandbys bool
}

// delay returns the next pseudo-random duration for a named operation. Changing a name changes the
// schedule of every seed.
func (i *Instance) delay(name string, lo, hi time.Duration) time.Duration {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	return i.delayLocked(name, lo, hi)
}

func (i *Instance) delayLocked(name string, lo, hi time.Duration) time.Duration {
	i.counts[name]++
	return durationIn(hashSeed(i.world.opts.Seed, i.counts[name], i.host, name), lo, hi)
}

// waitUnfrozen waits while the instance is frozen. It returns false if until is closed first.
func (i *Instance) waitUnfrozen(until <-chan struct{}) bool { return i.waitUnfrozenOr(until, nil) }

// waitUnfrozenOr is waitUnfrozen with a second channel that ends the wait.
func (i *Instance) waitUnfrozenOr(until, changed <-chan struct{}) bool {
	for {
		i.world.mu.Lock()
		frozen := i.frozen
		i.world.mu.Unlock()
		if frozen == nil {
			return true
		}
		select {
		case <-frozen:
		case <-until:
			return false
		case <-changed:
			return false
		case <-i.world.closed:
			return false
		}
	}
}

// elapse blocks a caller for the duration of a named operation.
func (i *Instance) elapse(ctx context.Context, name string, lo, hi time.Duration) error {
	if ctx.Err() != nil {
		return ctx.Err() // draws no delay: the calls after a cancellation are not deterministic
	}
	if i.world.sleep(i.delay(name, lo, hi), ctx.Done()) {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.New("the simulation has ended")
}

// State is the true state of an instance, for invariants and traces.
type State struct {
	Running, Ready, Primary, Streaming bool
	Timeline                           uint64
	NewestHistoryFile                  uint64
	Position                           wal.LSN
	SyncNames                          string
	Waiting                            int
	AdmitsUsers                        bool
	// Commits reports whether the instance is a primary that can still commit. A primary that has written its shutdown
	// checkpoint can't, although it keeps running until its WAL senders have finished.
	Commits bool
}

// State returns the true state of the instance.
func (i *Instance) State() State {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	var s State
	if d := i.data; d != nil && d.complete {
		s.Timeline, s.Position = d.timeline.id, d.end()
		s.NewestHistoryFile = d.newest.id
	}
	if srv := i.srv; srv != nil {
		s.Running, s.Ready = true, srv.ready
		s.Primary, s.Streaming = srv.primary, srv.receiverUp
		s.SyncNames = srv.config.Parameters[syncNames]
		s.Waiting = len(srv.waiters)
		s.AdmitsUsers = admitsUsers(srv.config.HBA)
		s.Commits = srv.primary && srv.data.state != postgresql.ShutDown
	}
	return s
}

// Holds reports whether the data directory has the commit.
func (i *Instance) Holds(c Commit) bool {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	return i.data.hasFlushed(c.Index, c.Serial)
}

// Rows returns the rows that a server in the data directory shows once it has replayed its WAL.
func (i *Instance) Rows() []int64 {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	var rows []int64
	for _, r := range i.data.recordsAfter(0) {
		if r.row != 0 {
			rows = append(rows, r.row)
		}
	}
	return rows
}

// HeldElsewhere reports whether any other data directory has the commit, including those that were set
// aside.
func (w *World) HeldElsewhere(c Commit, except *Instance) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range w.instances {
		kept := slices.ContainsFunc(i.asides, func(k asideData) bool { return k.hasFlushed(c.Index, c.Serial) })
		if kept || (i != except && i.data.hasFlushed(c.Index, c.Serial)) {
			return true
		}
	}
	return false
}

// requireUnfrozen blocks like a query to a frozen server.
func (i *Instance) requireUnfrozen(ctx context.Context) error {
	if i.waitUnfrozen(ctx.Done()) {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.New("the simulation has ended")
}
