package client

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lib/pq"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// This file finds the backends that may block a standby's replay (protocol.md K21). PostgreSQL shows them only for a
// lock. For any other wait, the conditions leave out the backends that can't be the reason. All conditions are on the
// columns of pg_stat_get_activity, because the view pg_stat_activity needs locks that replay may hold.

const (
	// isNoKeeper excludes the keepers' sessions. Any user can choose their application_name.
	isNoKeeper = `pid <> pg_backend_pid() and (usesysid, application_name) <>
		(select usesysid, '` + conf.KeeperApplicationName + `' from pg_stat_get_activity(pg_backend_pid()))`

	// isInTransaction also works with track_activities off, when only a session's locks show its transaction.
	isInTransaction = `pid in (select pid from pg_lock_status() where locktype = 'virtualxid')`

	// holdsAwaitedLock relies on replay taking only exclusive locks. pg_blocking_pids doesn't know the startup process.
	holdsAwaitedLock = `pid in (
		with locks as (select *, (locktype, database, relation, classid, objid)::text as tag from pg_lock_status())
		select pid from locks where granted and tag in (select tag from locks
			where not granted and pid in (select pid from pg_stat_get_activity(null) where backend_type = 'startup')))`

	// mayPinBuffer relies on a backend reading only the relations that it has locked.
	mayPinBuffer = `pid in (select pid from pg_lock_status() where locktype = 'relation' and granted)`

	// mayHaveSeenRemovedRows excludes the transactions whose snapshot includes every commit that has been replayed. Replay
	// also waits for a transaction that has released its snapshot since the conflict began
	// (ResolveRecoveryConflictWithVirtualXIDs in standby.c), so those whose earlier statements have taken a second count.
	mayHaveSeenRemovedRows = `(age(backend_xmin) > age(pg_snapshot_xmax(pg_current_snapshot())::xid)
		or coalesce(state_change - xact_start > '1 s', true))`

	// awaitsClient selects the backends that handle no signal but their termination until their client has read a result
	// or has sent its password (ProcessClientReadInterrupt and ProcessClientWriteInterrupt in postgres.c).
	awaitsClient = `coalesce(wait_event = 'ClientWrite' or state = 'starting', false)`

	// awaitsSignals selects the backends that handle every signal at once, unless their process is stopped.
	awaitsSignals = `not ` + awaitsClient + ` and coalesce(wait_event_type in ('Lock', 'Activity') or lower(wait_event) in
		('clientread', 'pgsleep', 'executegather', 'basebackupthrottle', 'walsenderwaitforwal', 'walsenderwritedata'),
		false)`
)

// isRecoveryConflict reports whether a wait event of the startup process means that a session blocks replay ("Wait
// Event Types" in PostgreSQL's manual).
func isRecoveryConflict(kind, name string) bool {
	return strings.HasPrefix(name, "RecoveryConflict") || kind == "Lock" || isBufferPinWait(kind, name)
}

// isBufferPinWait accepts both names of that wait event. PostgreSQL 19 has renamed it to BufferCleanup, of the type
// Buffer.
func isBufferPinWait(kind, name string) bool { return kind == "BufferPin" || name == "BufferCleanup" }

// A replayWait is the wait event of the startup process, which may be empty, and the position at which it waits.
type replayWait struct {
	kind, name   string
	position     wal.LSN
	majorVersion int
}

func queryReplayWait(ctx context.Context, conn *sql.Conn) (replayWait, error) {
	return queryRow(ctx, conn, `
		select coalesce(min(wait_event_type), ''), coalesce(min(wait_event), ''), pg_last_wal_replay_lsn()::text,
			current_setting('server_version_num')::int / 10000
		from pg_stat_get_activity(null) where backend_type = 'startup'`,
		func(rows *sql.Rows) (w replayWait, err error) {
			var position nullLSN
			err = rows.Scan(&w.kind, &w.name, &position, &w.majorVersion)
			w.position = position.lsn
			return w, err
		})
}

func (w replayWait) isConflict() bool { return isRecoveryConflict(w.kind, w.name) }

// lasts returns the condition that replay still waits for the same event at the same position.
func (w replayWait) lasts() string {
	return fmt.Sprintf(`pg_is_in_recovery() and pg_last_wal_replay_lsn() = '%s' and exists (
		select from pg_stat_get_activity(null) where backend_type = 'startup' and coalesce(wait_event, '') = %s)`,
		w.position, pq.QuoteLiteral(w.name))
}

// likelyBlockers returns the condition for the transactions that cause a recovery conflict, which has at least lasted
// that long. database is that of the record that is being replayed, or 0 if any database may conflict with it.
func (w replayWait) likelyBlockers(lasted time.Duration, database uint32) string {
	condition := w.possibleBlockers(lasted)
	isInDatabase := fmt.Sprintf("%d::oid in (0, datid)", database)
	switch {
	case w.name == "RecoveryConflictSnapshot":
		return condition + " and " + isInDatabase + " and " + mayHaveSeenRemovedRows
	case isBufferPinWait(w.kind, w.name):
		return condition + " and " + isInDatabase + " and " + mayPinBuffer
	}
	return condition
}

// possibleBlockers returns the condition for all backends that could have made the wait last that long. It reads the
// locks only during a recovery conflict, because that can block.
func (w replayWait) possibleBlockers(lasted time.Duration) string {
	precedesWait := func(start string) string {
		return fmt.Sprintf("clock_timestamp() - coalesce(%s, backend_start) >= '%d ms'", start, lasted.Milliseconds())
	}
	switch {
	case w.kind == "Lock":
		return holdsAwaitedLock
	case isBufferPinWait(w.kind, w.name):
		// Later queries can pin the page too, so short ones may block replay in turns (LockBufferForCleanup in bufmgr.c).
		return isInTransaction
	case w.isConflict():
		return isInTransaction + " and " + precedesWait("xact_start")
	}
	return precedesWait("query_start")
}

// A blocker is a backend that could be the reason for a wait of the startup process.
type blocker struct {
	clientBackend
	awaitsClient, awaitsSignals bool // the conditions of these names
}

// queryBlockers returns the backends that could be the reason for the wait, except those of keepers and other standbys.
// Outside a recovery conflict, replay waits for a backend to handle a signal or to release an internal lock. A backend
// that sleeps until the next signal is not the reason then.
//
// A login holds a snapshot while it waits for the password (InitPostgres in postinit.c). Before PostgreSQL 18, only the
// lock on its virtual transaction ID shows it. The user of a login is not known yet, so the logins of keepers and
// standbys are returned too.
func queryBlockers(ctx context.Context, conn *sql.Conn, wait replayWait, lasted time.Duration) ([]blocker, error) {
	if wait.name == "RecoveryWalStream" || wait.name == "RecoveryRetrieveRetryInterval" {
		return nil, nil
	}

	query := `
		select pid, backend_start::text, ` + awaitsClient + `, ` + awaitsSignals + `
		from pg_stat_get_activity(null)
		where (backend_type in ('client backend', 'parallel worker')
				or backend_type = 'walsender' and not starts_with(application_name, '` + conf.ApplicationName("") + `'))
			and ` + isNoKeeper + ` and ` + wait.possibleBlockers(lasted)
	if strings.HasPrefix(wait.name, "RecoveryConflict") {
		query += `
			union all
			select pid, virtualxid, false, false from pg_lock_status()
			where locktype = 'virtualxid' and pid not in (select pid from pg_stat_get_activity(null))`
	}

	blockers, err := queryRows(ctx, conn, "select * from ("+query+") as backend where "+wait.lasts(),
		func(rows *sql.Rows) (b blocker, err error) {
			err = rows.Scan(&b.pid, &b.started, &b.awaitsClient, &b.awaitsSignals)
			return b, err
		})
	if err != nil || wait.isConflict() {
		return blockers, err
	}
	return slices.DeleteFunc(blockers, func(b blocker) bool { return b.awaitsSignals && !proc.IsBlocked(b.pid) }), nil
}
