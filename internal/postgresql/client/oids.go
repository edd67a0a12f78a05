package client

import (
	"context"
	"fmt"

	"stolon/internal/postgresql/wal"
)

// SkipOIDs advances a primary's OID counter beyond last, unless it has passed that, and returns the end of the WAL that
// reserves these numbers. last must be within 2^31 of the counter. It commits nothing, so it waits for no standby.
func (c *Client) SkipOIDs(ctx context.Context, last uint32) (wal.LSN, error) {
	// pg_nextoid takes about a microsecond. It needs a catalog in which to check that the number is unused.
	const (
		next      = "pg_nextoid('pg_am', 'oid', 'pg_am_oid_index')::bigint"
		batchSize = 100_000
	)
	s := newSession(c.local)
	defer s.disconnect()

	for {
		var oid uint32
		if err := s.run(ctx, selectValue(&oid, "select "+next)); err != nil {
			return 0, fmt.Errorf("skip OIDs: %w", err)
		}
		remaining := int32(last - oid) // the counter may wrap around
		if remaining <= 0 {
			break
		}
		skip := execute("select count("+next+") from generate_series(1, $1::int)", min(remaining, batchSize))
		if err := s.run(ctx, skip); err != nil {
			return 0, fmt.Errorf("skip OIDs: %w", err)
		}
	}

	var position string
	if err := s.run(ctx, selectValue(&position, "select pg_current_wal_insert_lsn()")); err != nil {
		return 0, fmt.Errorf("skip OIDs: %w", err)
	}
	return wal.ParseLSN(position)
}
