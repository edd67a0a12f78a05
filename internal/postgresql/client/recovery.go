package client

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/lib/pq"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// cancelTimeout is how long a transaction that blocks replay may outlive its cancellation.
const cancelTimeout = 500 * time.Millisecond

// terminateTimeout is how long a backend may outlive its termination while replay stands still.
const terminateTimeout = 3 * time.Second

// isRecoveryConflict reports whether a wait event of the startup process means that a session blocks replay ("Wait
// Event Types" in PostgreSQL's manual). PostgreSQL 19 has renamed the wait for a buffer pin to BufferCleanup, of the
// type Buffer.
func isRecoveryConflict(kind, name string) bool {
	return strings.HasPrefix(name, "RecoveryConflict") || kind == "Lock" || kind == "BufferPin" || name == "BufferCleanup"
}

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

// CancelRecoveryConflicts aborts the transactions that block a standby's replay, as PostgreSQL does after
// max_standby_streaming_delay, and returns their number. It cancels running statements and terminates sessions that are
// idle in a transaction. A later call terminates those that have ignored the cancellation, for example because their
// clients read no results. With track_activities off, only a session's locks show that the session is in a transaction.
// Such a session may be idle, so it is terminated. Logins, which PostgreSQL 18 shows as transactions in the state
// "starting", are not canceled, because a proxy would then report the standby as unreachable.
//
// PostgreSQL doesn't always show which session blocks replay, so all client transactions are aborted. Reloading a
// shorter delay would not help: the startup process doesn't reload its configuration while it is waiting
// (ResolveRecoveryConflictWithVirtualXIDs in standby.c).
func (c *Client) CancelRecoveryConflicts(ctx context.Context) (int, error) {
	var signaled []bool
	err := c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		var kind, name string
		err := conn.QueryRowContext(ctx, `
			select coalesce(min(wait_event_type), ''), coalesce(min(wait_event), '')
			from pg_stat_activity where backend_type = 'startup'`).Scan(&kind, &name)
		if err != nil || !isRecoveryConflict(kind, name) {
			return err
		}

		began := time.Now()
		var overdue time.Time // transactions that began before this time have had time to end
		if began.Sub(c.canceledAt) >= cancelTimeout {
			overdue = c.canceledAt
		}

		err = selectColumn(&signaled, fmt.Sprintf(`
			select case when state like 'idle in transaction%%' or state = 'disabled'
					or extract(epoch from xact_start) * 1e6 < %d
				then pg_terminate_backend(pid) else pg_cancel_backend(pid) end
			from pg_stat_activity
			where backend_type = 'client backend' and state is distinct from 'starting'
				and (xact_start is not null or state = 'disabled' and pid in (select pid from pg_locks))
				and pid <> pg_backend_pid() and (usename, application_name) <> (session_user, '%s')
				and exists (select from pg_stat_activity where backend_type = 'startup' and wait_event = %s)`,
			overdue.UnixMicro(), conf.KeeperApplicationName, pq.QuoteLiteral(name)))(ctx, conn)
		if len(signaled) > 0 && overdue.Equal(c.canceledAt) {
			c.canceledAt = began
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("cancel recovery conflicts: %w", err)
	}
	return len(signaled), nil
}

// clientBackend identifies a backend. Its process ID alone may be reused.
type clientBackend struct {
	pid     int
	started string // the time, or the virtual transaction ID of a login
}

// TerminateClients terminates all sessions of a standby except those of keepers and other standbys, unless its replay
// has advanced or waits for WAL. A later call kills those that still exist after terminateTimeout: a backend ignores
// SIGTERM while it is stopped, runs code that checks for no interrupts, or sends an error that its client doesn't read.
// Each backend counts as terminated only once.
//
// A login holds a snapshot while it waits for the password (InitPostgres in postinit.c). Before PostgreSQL 18, only the
// lock on its virtual transaction ID shows it. Locks are read only during a recovery conflict, because that can block.
// The user of a login is not known yet, so the logins of keepers and standbys are terminated too.
func (c *Client) TerminateClients(ctx context.Context, t postgresql.Termination) (terminated, killed int, err error) {
	query := fmt.Sprintf(`
		select * from (
			select pid, backend_start::text from pg_stat_get_activity(null)
			where (backend_type in ('client backend', 'parallel worker')
					or backend_type = 'walsender' and not starts_with(application_name, '%s'))
				and (usesysid, application_name) <> (select usesysid, '%s' from pg_stat_get_activity(pg_backend_pid()))
			union all
			select pid, virtualxid from pg_lock_status()
			where locktype = 'virtualxid' and pid not in (select pid from pg_stat_get_activity(null))
				and exists (select from pg_stat_get_activity(null) where starts_with(wait_event, 'RecoveryConflict'))
		) as backend
		where pid <> pg_backend_pid() and pg_is_in_recovery() and pg_last_wal_replay_lsn() = '%s'
			and not exists (select from pg_stat_get_activity(null)
				where wait_event in ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval'))`,
		conf.ApplicationName(""), conf.KeeperApplicationName, t.Replayed)

	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		began := time.Now()
		backends, err := queryRows(ctx, conn, query, func(rows *sql.Rows) (b clientBackend, err error) {
			err = rows.Scan(&b.pid, &b.started)
			return b, err
		})
		if err != nil {
			return err
		}

		terminatedAt := map[clientBackend]time.Time{}
		for _, b := range backends {
			at, known := c.terminatedAt[b]
			switch {
			case !known:
				c.server.tracker.TerminateChildren(b.pid)
				at = time.Now()
				terminated++
			case t.MayKill && began.Sub(at) >= terminateTimeout:
				c.server.tracker.SignalChild(b.pid, unix.SIGKILL)
				killed++
			}
			terminatedAt[b] = at
		}
		c.terminatedAt = terminatedAt
		return nil
	})
	if err != nil {
		return 0, 0, fmt.Errorf("terminate clients: %w", err)
	}
	return terminated, killed, nil
}
