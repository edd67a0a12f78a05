package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// testCommitSize is the WAL of a test commit, in bytes. It exceeds a jumbo frame.
const testCommitSize = 10000

var errNoTestSession = errors.New("there is no session for test commits")

// commitTester has the session for test commits (protocol.md F5). It is opened in advance, because a server that hangs
// admits no new session. No other query shares it, because a commit may wait for a standby without end.
type commitTester struct {
	session *session
	// xid is the transaction ID of the latest test. It is set before the commit.
	xid atomic.Int64
	// pid is the process ID of the session's backend while a test is running, and otherwise 0.
	pid atomic.Int64

	// session.lock guards what follows.
	usesReservedSlot bool
	outcomes         transactionOutcomes
}

// PrepareTestCommit opens the session for TestCommit, unless it is open. The session stays in a connection slot that is
// reserved for superusers only if urgent is set, because on a full server an operator needs that slot.
func (c *Client) PrepareTestCommit(ctx context.Context, urgent bool) error {
	t := c.tester
	ctx, cancel := context.WithTimeout(ctx, c.local.timeout())
	defer cancel()
	if err := t.session.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer t.session.lock.Release(1)

	if t.session.current != nil && t.session.current.hasEnded() {
		t.session.disconnect()
	}
	if t.session.current == nil {
		if file, err := proc.ReadPIDFile(c.dataDir); err == nil && !c.server.tracker.IsReady(file) {
			return errNotReady
		}
		t.outcomes = transactionOutcomes{}
		if err := t.session.attempt(ctx, selectValue(&t.usesReservedSlot, usesReservedSlot)); err != nil {
			t.session.disconnect()
			return err
		}
	}

	if t.usesReservedSlot && !urgent {
		t.session.closeGracefully()
		return errNoTestSession
	}
	return nil
}

// TestCommit commits a transaction that writes a logical decoding message, and creates no object. It waits until the
// primary and its synchronous standbys have flushed that WAL, without a timeout. clientsCommitted reports whether
// another transaction has committed since the session's previous test.
//
// The error wraps postgresql.ErrCommitFailed if it counts against the server. Any other error, such as a refusal or a
// lost session, proves nothing. TestCommit never logs in; see PrepareTestCommit.
func (c *Client) TestCommit(ctx context.Context) (clientsCommitted bool, err error) {
	t := c.tester
	if err := t.session.lock.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer t.session.lock.Release(1)
	if t.session.current == nil {
		return false, errNoTestSession
	}

	previous := t.outcomes.committedXID
	err = t.session.attempt(ctx, t.commit)
	if isStorageError(err) {
		return false, fmt.Errorf("%w: %w", postgresql.ErrCommitFailed, err)
	}
	return t.outcomes.committedXID != previous, err
}

func (t *commitTester) commit(ctx context.Context, conn *sql.Conn) error {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after the commit

	// A client may have locked a system catalog, which is no fault of the server. Without track_activities, PostgreSQL 13
	// reports no wait events (pgstat_report_wait_start in pgstat.h), so a wait for a standby would look like a hang.
	const settings = `set local synchronous_commit = on; set local statement_timeout = 0; set local lock_timeout = '1s';
		set local track_activities = on`
	if _, err := tx.ExecContext(ctx, settings); err != nil {
		return err
	}
	var pid int64
	if err := tx.QueryRowContext(ctx, "select pg_backend_pid()").Scan(&pid); err != nil {
		return err
	}
	t.pid.Store(pid)
	defer t.pid.Store(0)

	if t.outcomes, err = t.outcomes.next(ctx, tx, &t.xid); err != nil {
		return err
	}

	var xid int64
	const write = "select txid_current() from pg_logical_emit_message(true, 'stolon', repeat(' ', $1))"
	if err := tx.QueryRowContext(ctx, write, testCommitSize).Scan(&xid); err != nil {
		return err
	}
	t.xid.Store(xid)
	return tx.Commit()
}

// isStorageError reports whether the server could not read or write its files, for another reason than a full disk. See
// errcode_for_file_access in elog.c. A read-only file system doesn't count, because it has the code of a missing
// privilege.
func isStorageError(err error) bool {
	reply, ok := errors.AsType[*pq.Error](err)
	return ok && (reply.Code.Class() == "58" || reply.Code == "XX001") // system error, data_corrupted
}
