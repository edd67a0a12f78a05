package client

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// cancelTimeout is how long a transaction that blocks replay may outlive its cancellation.
const cancelTimeout = 500 * time.Millisecond

// terminateTimeout is how long a backend may outlive its termination while replay stands still.
const terminateTimeout = 3 * time.Second

// replayResumeDelay is how long replay is given to reach its next conflict after a cancellation.
const replayResumeDelay = 10 * time.Millisecond

// InRecovery reports whether the server is in recovery.
func (c *Client) InRecovery(ctx context.Context) (inRecovery bool, err error) {
	err = c.shared.run(ctx, selectValue(&inRecovery, "select pg_is_in_recovery()"))
	return inRecovery, err
}

// StartupPID returns the process ID of the startup process, which replays WAL, or 0 if there is none.
func (c *Client) StartupPID(ctx context.Context) (pid int, err error) {
	err = c.shared.run(ctx,
		selectValue(&pid, "select coalesce(max(pid), 0) from pg_stat_activity where backend_type = 'startup'"))
	return pid, err
}

// ResumeReplay resumes a standby's replay if it is paused.
func (c *Client) ResumeReplay(ctx context.Context) error {
	if err := c.shared.run(ctx, execute("select pg_wal_replay_resume()")); err != nil {
		return fmt.Errorf("resume replay: %w", err)
	}
	return nil
}

// clientBackend identifies a backend or one of its transactions. The process ID alone may be reused.
type clientBackend struct {
	pid     int
	started string // the time, or the virtual transaction ID of a login
}

// CancelRecoveryConflicts aborts the transactions that block a standby's replay, as PostgreSQL does after
// max_standby_streaming_delay, and returns their number. It cancels running statements and terminates sessions that are
// idle in a transaction. A later call terminates those that have ignored the cancellation, for example because their
// clients read no results. With track_activities off, a session may be idle, so it is terminated. Logins, which
// PostgreSQL 18 shows as transactions in the state "starting", are not canceled, because a proxy would then report the
// standby as unreachable.
//
// Reloading a shorter delay would not help: the startup process doesn't reload its configuration while it is waiting
// (ResolveRecoveryConflictWithVirtualXIDs in standby.c).
func (c *Client) CancelRecoveryConflicts(ctx context.Context) (canceled int, err error) {
	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		// A migration locks many tables, each of which may have other readers. Those must not cost a sample each.
		var previous wal.LSN
		for began := time.Now(); time.Since(began) < cancelTimeout; {
			wait, err := queryReplayWait(ctx, conn)
			if err != nil || !wait.isConflict() {
				c.conflict = replayWait{} // after a restart, the same record may have other blockers
				return err
			}
			if wait.position == previous {
				return nil
			}
			n, err := c.cancelBlockers(ctx, conn, wait)
			canceled += n
			if err != nil || n == 0 || !mono.Sleep(ctx, replayResumeDelay) {
				return err
			}
			previous = wait.position
		}
		return nil
	})
	if err != nil {
		return canceled, fmt.Errorf("cancel recovery conflicts: %w", err)
	}
	return canceled, nil
}

// cancelBlockers signals the transactions that cause one recovery conflict, and returns their number.
func (c *Client) cancelBlockers(ctx context.Context, conn *sql.Conn, conflict replayWait) (int, error) {
	database, err := c.sampler.walDir.DatabaseOfNextRecord(conflict.position, conflict.majorVersion)
	if err != nil {
		c.log.Debug("cannot read the WAL record of a recovery conflict", zap.Error(err))
	}

	if conflict != c.conflict {
		c.conflict = conflict
		c.conflictSince = time.Now()
	}
	blockers := conflict.likelyBlockers(time.Since(c.conflictSince), database)

	type transaction struct {
		clientBackend
		mayBeIdle bool
	}
	transactions, err := queryRows(ctx, conn, `
		select pid, coalesce(xact_start::text, ''), state is distinct from 'active' from pg_stat_get_activity(null)
		where backend_type = 'client backend' and state is distinct from 'starting' and state is distinct from 'idle'
			and `+isNoKeeper+` and `+blockers+` and `+conflict.lasts(),
		func(rows *sql.Rows) (t transaction, err error) {
			err = rows.Scan(&t.pid, &t.started, &t.mayBeIdle)
			return t, err
		})
	if err != nil {
		return 0, err
	}

	canceledAt := map[clientBackend]time.Time{}
	for _, t := range transactions {
		at, known := c.canceledAt[t.clientBackend]
		if !known {
			at = time.Now()
		}
		canceledAt[t.clientBackend] = at

		signal := unix.SIGINT
		if t.mayBeIdle || time.Since(at) >= cancelTimeout {
			signal = unix.SIGTERM
		}
		c.server.tracker.SignalChild(t.pid, signal)
	}
	c.canceledAt = canceledAt
	return len(transactions), nil
}

// TerminateClients terminates the sessions of a standby that could be the reason why its replay stands still, unless
// that has advanced or waits for WAL. A later call kills those that still exist after terminateTimeout: a backend
// ignores SIGTERM while it is stopped, runs code that checks for no interrupts, or sends an error that its client
// doesn't read. Each backend counts as terminated only once.
func (c *Client) TerminateClients(ctx context.Context, t postgresql.Termination) (terminated, killed int, err error) {
	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		began := time.Now()
		wait, err := queryReplayWait(ctx, conn)
		if err != nil || wait.position != t.Replayed {
			return err
		}
		blockers, err := queryBlockers(ctx, conn, wait, t.Lasted)
		if err != nil {
			return err
		}

		// Outside a recovery conflict, a termination helps at once only if a backend waits for its client, so such backends
		// come first. Any other would see its termination only together with the signal that replay waits for. Nothing
		// shows which of them checks for no interrupts, so they are terminated only to find the one that must be killed.
		clientsFirst := slices.ContainsFunc(blockers, func(b blocker) bool {
			at, known := c.terminatedAt[b.clientBackend]
			return b.awaitsClient && (!known || began.Sub(at) < cancelTimeout)
		})
		sparesOthers := !wait.isConflict() && (clientsFirst || !t.MayKill)

		terminatedAt := map[clientBackend]time.Time{}
		for _, b := range blockers {
			at, known := c.terminatedAt[b.clientBackend]
			switch {
			case !known && sparesOthers && !b.awaitsClient:
				continue
			case !known:
				c.server.tracker.TerminateChildren(b.pid)
				at = time.Now()
				terminated++
			case t.MayKill && began.Sub(at) >= terminateTimeout:
				c.server.tracker.SignalChild(b.pid, unix.SIGKILL)
				killed++
			}
			terminatedAt[b.clientBackend] = at
		}
		c.terminatedAt = terminatedAt
		return nil
	})
	if err != nil {
		return 0, 0, fmt.Errorf("terminate clients: %w", err)
	}
	return terminated, killed, nil
}
