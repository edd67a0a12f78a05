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

// addCommitWaits sets Sample.TestCommitWait and Sample.AwaitsIO.
func (m *sampler) addCommitWaits(ctx context.Context, q querier, s *postgresql.Sample) error {
	anyWaits := s.AwaitsDisk || s.AwaitsLWLock || s.CommitWait > 0
	if !anyWaits {
		return nil
	}

	type wait struct {
		pid        int64
		kind, name string
	}
	testPID := m.testPID.Load()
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
		// Only the kernel knows: some fsyncs have no wait event (durable_rename in fd.c), and a process that is stopped
		// keeps its wait event.
		s.AwaitsIO = s.AwaitsIO || proc.AwaitsDisk(int(w.pid))
	}
	return err
}

// classifyTestCommitWait takes the type of a wait event, and its name in lower case.
func classifyTestCommitWait(kind, name string) postgresql.TestCommitWait {
	switch {
	case kind == "IPC" && name == "syncrep":
		return postgresql.TestAwaitsStandby
	case name == "syncrep", name == "procarray", name == "procarraygroupupdate":
		return postgresql.TestAwaitsFinalLock
	case slices.Contains(strings.Split(walWaitEvents, ","), name):
		return postgresql.TestAwaitsWAL
	}
	return postgresql.TestAwaitsOther
}
