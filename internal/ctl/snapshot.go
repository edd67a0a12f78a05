package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

// snapshotPollInterval is how often a command reads the whole cluster while it waits for a condition.
const snapshotPollInterval = 250 * time.Millisecond

// loadSnapshot reads the store once, and builds the status from the result.
func (e *env) loadSnapshot() (live.Snapshot, error) {
	st, err := e.readState()
	if err != nil {
		return live.Snapshot{}, err
	}
	return e.snapshotOf(context.Background(), st, live.LoadOptions{})
}

// loadVerifiedSnapshot is like loadSnapshot, for commands that display the status. If a heartbeat seems to be late,
// either a clock is wrong or its process is silent. To distinguish these cases, the function reads again until the
// process has written, or until its write is overdue.
func (e *env) loadVerifiedSnapshot() (s live.Snapshot, err error) {
	var writes live.WriteTimer
	for range poll(context.Background(), snapshotPollInterval) {
		st, readErr := e.readState()
		if readErr != nil {
			return live.Snapshot{}, e.storeDownError(readErr)
		}

		s, err = e.snapshotOf(context.Background(), st, writes.Observe(st))
		if err != nil || writes.Confirms(s.Status) {
			break
		}
	}
	return s, err
}

// storeDownError describes a failed read, with advice if the store has not answered at all.
func (e *env) storeDownError(err error) error {
	if e.configFileHint != "" && e.flags.Endpoints == "" && e.flags.Backend != "kubernetes" {
		return fmt.Errorf("cannot get cluster data: %w\nThe default of --store-endpoints was used. %s", err, e.configFileHint)
	}
	if _, ok := errors.AsType[*store.TimeoutError](err); ok {
		return fmt.Errorf("cannot get cluster data: %w\nIf the store is down, the proxies serve clients as long as "+
			"every keeper answers them. PostgreSQL keeps running: repair the store, restart no keeper or proxy, "+
			"and leave PostgreSQL alone", err)
	}
	return fmt.Errorf("cannot get cluster data: %w", err)
}

// snapshotOf builds the status for a state of the store. opts is zero, or from a live.WriteTimer.
func (e *env) snapshotOf(ctx context.Context, st *store.State, opts live.LoadOptions) (live.Snapshot, error) {
	opts.ClusterName = e.flags.ClusterName
	opts.Now = e.Now()
	ctx, cancel := context.WithTimeout(ctx, e.requestTimeout())
	defer cancel()
	s, err := live.Load(ctx, e.store, st, opts)
	switch {
	case err == nil:
		return s, nil
	case st.DataErr != nil:
		return s, readError(err)
	default:
		return s, cmp.Or(e.checkUsable(st.Data), err)
	}
}

// isFarBehind reports whether the keeper has a standby with much WAL to receive or to replay.
func isFarBehind(k status.Keeper) bool { return receivesWAL(k) && k.State != status.Streaming }

// lagNote returns a clause about a standby that is far behind or doesn't stream, and "" for any other keeper.
func lagNote(k status.Keeper) string {
	switch {
	case isFarBehind(k):
		return "; it is " + k.Detail + " behind the master"
	case !k.IsServing():
		return `; it is behind the master, and doesn't stream yet; see "stolonctl status"`
	}
	return ""
}

// receivesWAL reports whether the keeper has a standby that receives WAL, even with lag.
func receivesWAL(k status.Keeper) bool {
	return k.State == status.Streaming || k.State == status.CatchingUp || k.State == status.Replaying
}
