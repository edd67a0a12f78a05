package client

import (
	"cmp"
	"context"
	"database/sql"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lib/pq"
)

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
