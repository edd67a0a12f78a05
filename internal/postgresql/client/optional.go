package client

import (
	"cmp"
	"context"
	"database/sql"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
)

const (
	// optionalTimeout is how long an optional query may delay a sample.
	optionalTimeout = 500 * time.Millisecond
	// optionalRetryInterval is how long an optional query is left out after it has failed.
	optionalRetryInterval = 10 * time.Second
	// abortWindow is how long an aborted transaction counts for Sample.WritesAbort. It spans two samples.
	abortWindow = 5 * time.Second
)

// optionalParts are the parts of a sample that can fail or wait while the server serves its clients.
type optionalParts struct {
	// The query for archiver waits for the statistics collector before PostgreSQL 15 (backend_read_statsfile in
	// pgstat.c of 13).
	archiver optional[archiverState]
	// The query for wraparound waits for locks on pg_database.
	wraparound optional[bool]
	// The query for outcomes reads pg_xact.
	outcomes optional[transactionOutcomes]
	testXID  *atomic.Int64 // commitTester.xid
}

// addTo completes s. It fails only if the connection is lost.
func (o *optionalParts) addTo(ctx context.Context, conn *connection, s *postgresql.Sample) error {
	archives := s.ArchiveMode == "always" || (s.Primary && s.ArchiveMode == "on")
	if archives && s.Unarchived > 0 {
		if err := o.archiver.refresh(ctx, conn, queryArchiver); err != nil {
			return err
		}
		s.Archived, s.ArchivingFails = o.archiver.value.archived, o.archiver.value.fails
	}
	if !s.Primary {
		o.wraparound.value, o.outcomes.value = false, transactionOutcomes{}
		return nil
	}

	if err := o.wraparound.refresh(ctx, conn, queryWraparound); err != nil {
		return err
	}
	nextOutcomes := func(ctx context.Context, q querier) (transactionOutcomes, error) {
		return o.outcomes.value.next(ctx, q, o.testXID)
	}
	if err := o.outcomes.refresh(ctx, conn, nextOutcomes); err != nil {
		return err
	}
	s.Wraparound = o.wraparound.value
	s.CommitMark = o.outcomes.value.committedXID
	s.WritesAbort = time.Since(o.outcomes.value.abortedAt) < abortWindow
	return nil
}

// optional is the last result of a query that may fail.
type optional[T any] struct {
	value   T
	retryAt time.Time
}

// refresh replaces the value, unless the query fails, times out, or has failed within optionalRetryInterval. It returns
// an error only if the connection is lost.
func (o *optional[T]) refresh(
	ctx context.Context, conn *connection, query func(context.Context, querier) (T, error),
) error {
	if time.Now().Before(o.retryAt) {
		return nil
	}
	// The rollback restores the session's timeout.
	if _, err := conn.conn.ExecContext(ctx, "begin; "+setStatementTimeout(optionalTimeout)); err != nil {
		return err
	}

	if value, err := query(ctx, conn); err == nil {
		o.value = value
	} else {
		o.retryAt = time.Now().Add(optionalRetryInterval)
	}
	_, err := conn.conn.ExecContext(ctx, "rollback")
	return err
}

// archiverState is Sample.Archived and Sample.ArchivingFails.
type archiverState struct {
	archived uint64
	fails    bool
}

func queryArchiver(ctx context.Context, q querier) (archiverState, error) {
	return queryRow(ctx, q, `
		select archived_count, coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false)
		from pg_stat_archiver`,
		func(rows *sql.Rows) (state archiverState, err error) {
			err = rows.Scan(&state.archived, &state.fails)
			return state, err
		})
}

// transactionOutcomes follows how a primary's write transactions end. WAL doesn't show that, because an abort writes
// WAL too.
type transactionOutcomes struct {
	// nextXID follows the highest ID of a transaction that has ended. It is 0 before the first query.
	nextXID int64
	// running has the IDs below nextXID of the transactions that had not ended yet.
	running pq.Int64Array
	// committedXID is the ID of the transaction that was last seen to have committed, or 0.
	committedXID int64
	// abortedAt is when an abort was last seen. A commit resets it.
	abortedAt time.Time
}

// next returns the outcomes after the transactions that have ended since t was queried. Those are the ones that were
// running then, and the latest 10,000 of the later ones. The test commit is ignored.
func (t transactionOutcomes) next(ctx context.Context, q querier, testXID *atomic.Int64) (transactionOutcomes, error) {
	// Of two IDs, at least one is not the test's. Aborts are of no interest if a client has committed.
	const query = `
		with snapshot (next_xid, running) as materialized (
			select pg_snapshot_xmax(s)::text::bigint, array(select pg_snapshot_xip(s)::text::bigint)
			from pg_current_snapshot() as s
		), ended (id, status) as materialized (
			select id, pg_xact_status(id::text::xid8) from (
				select generate_series(next_xid - 1, greatest($1::bigint, next_xid - 10000), -1), running from snapshot
				union all select unnest($2::bigint[]), running from snapshot
			) as candidates (id, running) where id <> all (running)
		), committed (ids) as materialized (
			select array(select id from ended where status = 'committed' limit 2)
		)
		select next_xid, running, ids,
			array(select id from ended where cardinality(ids) < 2 and status = 'aborted' limit 2)
		from snapshot, committed`

	next := t
	var committed, aborted pq.Int64Array
	scan := func(rows *sql.Rows) (struct{}, error) {
		next.running = nil // Scan would overwrite the array of t
		return struct{}{}, rows.Scan(&next.nextXID, &next.running, &committed, &aborted)
	}
	if _, err := queryRow(ctx, q, query, scan, cmp.Or(t.nextXID, math.MaxInt64), t.running); err != nil {
		return t, err
	}

	test := testXID.Load() // after the query, because a test may have begun meanwhile
	isOfClient := func(xid int64) bool { return xid != test }
	if i := slices.IndexFunc(committed, isOfClient); i >= 0 {
		next.committedXID = committed[i]
		next.abortedAt = time.Time{}
	} else if slices.ContainsFunc(aborted, isOfClient) {
		next.abortedAt = time.Now()
	}
	return next, nil
}

// addFileParameters sets s.FileParameters and s.InvalidExtensionParameters. If the server can't report them, for
// example because of a value in another encoding, addFileParameters reads postgresql.conf itself. Keeping the values of
// the previous sample would be unsafe, because they may hide a source of WAL.
func addFileParameters(ctx context.Context, q querier, files datadir.Config, s *postgresql.Sample) error {
	// A parameter that is pending a restart has an error too, although its value is valid.
	s.FileParameters = map[string]string{}
	_, err := queryRows(ctx, q, `
		select name, setting, error is not null and name like '%.%' and
			lower(name) not in (select lower(name) from pg_show_all_settings() where pending_restart)
		from pg_file_settings where name is not null and setting is not null order by seqno`,
		func(rows *sql.Rows) (name string, err error) {
			var value string
			var invalid bool
			err = rows.Scan(&name, &value, &invalid)
			s.FileParameters[name] = value
			if invalid {
				s.InvalidExtensionParameters = append(s.InvalidExtensionParameters, strings.ToLower(name))
			}
			return name, err
		})
	if err == nil || breaksConnection(err) {
		return err
	}

	s.FileParameters, _ = files.Parameters() // none are known if the file is unreadable
	return nil
}
