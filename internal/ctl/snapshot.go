package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/status"
	"stolon/internal/status/loader"
	"stolon/internal/store"
)

// writePollInterval is how often loadVerifiedSnapshot checks whether a process has written.
const writePollInterval = 250 * time.Millisecond

// A snapshot is the state of the cluster at one revision, with its status. After an error it has at most the State.
type snapshot struct {
	loader.Snapshot
	sinceLastWrite time.Duration // for how long no write to the store has been observed
}

// keeper returns the status of a keeper, or nil if it doesn't exist.
func (s snapshot) keeper(uid string) *status.Keeper {
	for i, k := range s.Report.Keepers {
		if k.UID == uid {
			return &s.Report.Keepers[i]
		}
	}
	return nil
}

// loadSnapshot reads the cluster once.
func (e *env) loadSnapshot() (snapshot, error) {
	st, err := e.readState()
	if err != nil {
		return snapshot{}, err
	}
	return e.snapshotOf(context.Background(), st, loader.Options{})
}

// loadVerifiedSnapshot is loadSnapshot for display. If every heartbeat seems to be late, either this machine's clock is
// ahead or the store accepts no writes. To distinguish these, it reads again until a process has written or should
// have.
func (e *env) loadVerifiedSnapshot() (snapshot, error) {
	start := time.Now()
	var firstRevision int64
	for {
		st, err := e.readState()
		if err != nil {
			return snapshot{}, storeDownError(err)
		}
		firstRevision = cmp.Or(firstRevision, st.Newest)
		if st.Newest != firstRevision {
			return e.snapshotOf(context.Background(), st, loader.Options{})
		}

		s, err := e.snapshotOf(context.Background(), st, loader.Options{SinceLastWrite: time.Since(start)})
		if err != nil || s.Report.ClockOffset <= 0 {
			return s, err
		}
		time.Sleep(writePollInterval)
	}
}

// storeDownError describes a failed read, with advice if the store has not answered at all.
func storeDownError(err error) error {
	if _, ok := errors.AsType[*store.TimeoutError](err); ok {
		return fmt.Errorf("cannot get cluster data: %w\nIf the store is down, the proxies serve clients as long as "+
			"every keeper answers them. PostgreSQL keeps running: repair the store, restart no keeper or proxy, "+
			"and leave PostgreSQL alone", err)
	}
	return fmt.Errorf("cannot get cluster data: %w", err)
}

// snapshotOf computes the status of a state. The caller sets what it has observed of writes in opts.
func (e *env) snapshotOf(ctx context.Context, st *store.State, opts loader.Options) (snapshot, error) {
	opts.ClusterName = e.flags.ClusterName
	opts.Now = e.Now()
	opts.StoreTimeout = e.flags.StoreTimeout

	ctx, cancel := context.WithTimeout(ctx, e.requestTimeout())
	defer cancel()
	loaded, err := loader.Load(ctx, e.store, st, opts)
	s := snapshot{Snapshot: loaded, sinceLastWrite: opts.SinceLastWrite}
	switch {
	case err == nil:
		return s, nil
	case st.DataErr != nil:
		return s, readError(err)
	default:
		return s, cmp.Or(e.checkUsable(st.Data), err)
	}
}

// isServing reports whether the keeper's PostgreSQL works, as a standby or as the master. k may be nil.
func isServing(k *status.Keeper) bool {
	return k != nil && (k.State == status.Streaming || k.State == status.Running)
}
