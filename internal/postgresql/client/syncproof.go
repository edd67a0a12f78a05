package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"stolon/internal/mono"
)

// waitPollInterval is the pause between two inspections of a test commit. A nearby standby confirms within a
// millisecond.
const waitPollInterval = 100 * time.Microsecond

// CommitAwaitsStandby makes a test commit, and reports whether that was seen to wait for a synchronous standby
// (protocol.md K29). False proves nothing, because the wait may have been too short to be seen.
func (c *Client) CommitAwaitsStandby(ctx context.Context) (waits bool, err error) {
	if err := c.PrepareTestCommit(ctx, true); err != nil {
		return false, fmt.Errorf("open a session for a test commit: %w", err)
	}

	var (
		commit    sync.WaitGroup
		commitErr error
	)
	commitCtx, endCommit := context.WithCancel(ctx)
	defer endCommit()
	commit.Go(func() {
		defer endCommit()
		_, commitErr = c.TestCommit(commitCtx)
	})

	for !waits && err == nil && mono.Sleep(commitCtx, waitPollInterval) {
		waits, err = c.testAwaitsStandby(ctx)
	}

	// The session is only given up if no standby confirms the commit soon. Its backend then keeps waiting.
	mono.Sleep(commitCtx, drainTimeout)
	endCommit()
	commit.Wait()

	switch {
	case err != nil:
		return false, fmt.Errorf("inspect a test commit: %w", err)
	case !waits && commitErr != nil:
		return false, fmt.Errorf("make a test commit: %w", commitErr)
	}
	return waits, nil
}

// testAwaitsStandby reports whether a test commit is waiting for a standby at this moment. The wait of another backend
// would prove nothing: one that is suspended still shows a wait that has ended long ago.
func (c *Client) testAwaitsStandby(ctx context.Context) (waits bool, err error) {
	pid := c.tester.pid.Load()
	if pid == 0 {
		return false, nil
	}
	// A query without parameters needs only one round trip.
	const query = `select exists (select from pg_stat_get_activity(%d)
		where wait_event_type = 'IPC' and wait_event = 'SyncRep')`
	err = c.shared.read(ctx, selectValue(&waits, fmt.Sprintf(query, pid)))
	return waits, err
}

// CommitIgnoresStandbys reports whether a test commit has completed although no standby could confirm it. That proves
// that the checkpointer has put an empty synchronous_standby_names into force (protocol.md K29). The configuration must
// have an empty list throughout the call.
func (c *Client) CommitIgnoresStandbys(ctx context.Context) (bool, error) {
	// A WAL sender confirms commits until it has read the empty list itself (SyncRepInitConfig in syncrep.c).
	var mayConfirm bool
	const query = "select exists (select from pg_stat_get_wal_senders() where sync_priority > 0)"
	if err := c.shared.read(ctx, selectValue(&mayConfirm, query)); err != nil {
		return false, fmt.Errorf("inspect the WAL senders: %w", err)
	}
	if mayConfirm {
		return false, nil
	}

	waits, err := c.CommitAwaitsStandby(ctx)
	return err == nil && !waits, err
}
