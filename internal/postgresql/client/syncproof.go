package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql/commitguard"
	"stolon/internal/postgresql/conf"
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
	// A WAL sender confirms commits until it has read the empty list itself (SyncRepInitConfig in syncrep.c). And if a
	// commit is waiting, it may be an earlier test, which has the session.
	var isUseless bool
	const query = `select exists (select from pg_stat_get_wal_senders() where sync_priority > 0)
		or exists (select from pg_stat_get_activity(null) where wait_event_type = 'IPC' and wait_event = 'SyncRep')`
	if err := c.shared.read(ctx, selectValue(&isUseless, query)); err != nil {
		return false, fmt.Errorf("inspect the WAL senders: %w", err)
	}
	if isUseless {
		return false, nil
	}

	waits, err := c.CommitAwaitsStandby(ctx)
	return err == nil && !waits, err
}

// releaseApplicationName marks a session from before it is asked to release commits until it has done so.
const releaseApplicationName = conf.KeeperApplicationName + " releasing commits"

// ReleaseCommits has the commit guard put an empty synchronous_standby_names into force, which ends the waits of all
// commits. It does nothing on a server without the guard. After an error it may still take effect, so EndRelease must
// succeed before the server gets another list (protocol.md K29).
func (c *Client) ReleaseCommits(ctx context.Context) error {
	err := c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		// The name needs a round trip of its own: a suspended backend may not have read its next statement yet.
		if _, err := conn.ExecContext(ctx, "set application_name = '"+releaseApplicationName+"'"); err != nil {
			return err
		}
		_, err := conn.ExecContext(ctx, "set "+commitguard.ReleaseParameter+" = on; reset "+commitguard.ReleaseParameter)
		_, resetErr := conn.ExecContext(ctx, "reset application_name")
		return errors.Join(err, resetErr)
	})
	if err != nil {
		return fmt.Errorf("release the commits: %w", err)
	}
	return nil
}

// EndRelease returns nil if no ReleaseCommits of any keeper process can take effect later. Otherwise it terminates that
// backend, so that a later call succeeds.
func (c *Client) EndRelease(ctx context.Context) error {
	var backends int
	const query = `select count(pg_terminate_backend(pid)) from pg_stat_get_activity(null)
		where (usesysid, application_name) =
			(select usesysid, '` + releaseApplicationName + `' from pg_stat_get_activity(pg_backend_pid()))`
	if err := c.shared.read(ctx, selectValue(&backends, query)); err != nil {
		return fmt.Errorf("look for a session that releases commits: %w", err)
	}
	if backends > 0 {
		return errors.New("a session that was to release commits has not ended yet")
	}
	return nil
}
