package client

import "stolon/internal/postgresql/wal"

// recordBoundaries finds a record boundary that a primary has flushed (protocol.md K14).
//
// The flush position may be inside a record, which a crash would discard (XLogBackgroundFlush in xlog.c). The insert
// position is always a boundary. Once the flush position has passed an insert position that was seen earlier,
// the WAL up to there is known to survive a crash.
type recordBoundaries struct {
	conn     *connection // positions from an earlier connection may predate a crash
	inserted wal.LSN     // in the previous sample
	flushed  wal.LSN     // the highest flushed boundary
}

// lastFlushed returns the highest known flushed boundary, or 0. inserted is the end of the last inserted record, and
// must have been read before flushed.
func (b *recordBoundaries) lastFlushed(conn *connection, inserted, flushed wal.LSN) wal.LSN {
	if b.conn != conn {
		*b = recordBoundaries{conn: conn}
	}

	for _, boundary := range []wal.LSN{b.inserted, inserted} {
		if boundary <= flushed {
			b.flushed = max(b.flushed, boundary)
		}
	}
	b.inserted = inserted
	return b.flushed
}
