package client

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// walWaitEvents are the waits for the WAL, in lower case: for its I/O, and for the locks that are held meanwhile ("Wait
// Event Types" in PostgreSQL's manual).
const walWaitEvents = "walwrite,walsync,walinitwrite,walinitsync,walinsert,walbufmapping"

// addCommitWaits sets Sample.TestCommitWait and Sample.TestAwaitsIO.
func (m *sampler) addCommitWaits(ctx context.Context, q querier, s *postgresql.Sample) error {
	testPID := m.testPID.Load()
	if testPID == 0 {
		return nil
	}

	type wait struct {
		pid        int64
		kind, name string
	}
	waits, err := queryRows(ctx, q, `
		select pid, coalesce(wait_event_type, ''), coalesce(lower(wait_event), '') from pg_stat_get_activity(null)
		where coalesce(wait_event_type, 'IO') = 'IO' or pid = $1`,
		func(rows *sql.Rows) (w wait, err error) {
			err = rows.Scan(&w.pid, &w.kind, &w.name)
			return w, err
		}, testPID)

	for _, w := range waits {
		if w.pid == testPID {
			s.TestCommitWait = classifyTestCommitWait(w.kind, w.name)
		}

		// Some fsyncs of WAL have no wait event (durable_rename in fd.c). A process that is stopped keeps its wait event,
		// so only the kernel knows whether it waits for the disk.
		mayDelayTest := w.pid == testPID || w.name == "" || isWALWait(w.name)
		if mayDelayTest && proc.AwaitsDisk(int(w.pid)) {
			s.TestAwaitsIO = true
		}
	}
	return err
}

// Activity returns what the server's processes show without a query.
func (c *Client) Activity() postgresql.Activity { return c.server.tracker.Activity() }

func isWALWait(name string) bool { return slices.Contains(strings.Split(walWaitEvents, ","), name) }

// classifyTestCommitWait takes the type of a wait event, and its name in lower case.
func classifyTestCommitWait(kind, name string) postgresql.TestCommitWait {
	switch {
	case kind == "IPC" && name == "syncrep":
		return postgresql.TestAwaitsStandby
	case name == "syncrep", name == "procarray", name == "procarraygroupupdate":
		return postgresql.TestAwaitsFinalLock
	case isWALWait(name):
		return postgresql.TestAwaitsWAL
	}
	return postgresql.TestAwaitsOther
}
