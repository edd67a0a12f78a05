package client

import (
	"context"
	"database/sql"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// lwLockWait identifies one wait of a client's backend for a lightweight lock. PostgreSQL doesn't show when a wait has
// begun, and under contention every sample may show another. But between two waits a backend uses the CPU.
type lwLockWait struct {
	pid      int
	activity string // the lock's name and the start of the statement
	cpuTicks uint
}

// lwLockWatch determines Sample.LWLockWait.
type lwLockWatch struct {
	seenAt map[lwLockWait]time.Time // when each wait of the last sample was first seen
}

func (w *lwLockWatch) addTo(ctx context.Context, q querier, s *postgresql.Sample) error {
	if !s.Primary || !s.AwaitsLWLock {
		w.seenAt = nil
		return nil
	}

	waits, err := queryRows(ctx, q, `
		select pid, concat(wait_event, state_change) from pg_stat_get_activity(null)
		where wait_event_type = 'LWLock' and backend_type = 'client backend' order by state_change, pid limit 10`,
		func(rows *sql.Rows) (wait lwLockWait, err error) {
			err = rows.Scan(&wait.pid, &wait.activity)
			return wait, err
		})
	if err != nil {
		return err
	}

	now, previous := time.Now(), w.seenAt
	w.seenAt = map[lwLockWait]time.Time{}
	for _, wait := range waits {
		var sleeps bool
		if wait.cpuTicks, sleeps = proc.CPUTicks(wait.pid); !sleeps {
			continue
		}
		since, known := previous[wait]
		if !known {
			since = now
		}
		w.seenAt[wait] = since
		s.LWLockWait = max(s.LWLockWait, now.Sub(since))
	}
	return nil
}
