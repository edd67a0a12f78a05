package client

import (
	"context"
	"database/sql"
	"sync/atomic"
	"time"

	"stolon/internal/postgresql"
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
