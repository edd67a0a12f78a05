package postgresql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// TerminateStaleWALSenders ends the WAL senders of a primary that was promoted when it had
// received the beginning of a record whose end never came, and reports whether
// that was so. A promotion drops the beginning, but standbys that streamed from
// this one may have confirmed it, and PostgreSQL would take it for a confirmation
// of what is now written in the same place. They come back at once
// (doc/protocol.md K5).
func (i *Instance) TerminateStaleWALSenders(ctx context.Context) (doubtful bool, err error) {
	err = i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		// Both stay what they were at the promotion until the next start.
		err := c.QueryRowContext(ctx, "select coalesce(pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn(), false)").Scan(&doubtful)
		if err != nil || !doubtful {
			return err
		}
		pids, err := queryRows(ctx, c, "select pid::text, pg_terminate_backend(pid) from pg_stat_replication",
			func(rows *sql.Rows) (pid string, err error) { return pid, rows.Scan(&pid, new(bool)) })
		if err != nil {
			return err
		}
		// Until it has ended, one may still release commits.
		for left := len(pids); left > 0; {
			err := c.QueryRowContext(ctx, "select count(*) from pg_stat_replication where pid = any(string_to_array($1, ',')::int[])", strings.Join(pids, ",")).Scan(&left)
			if err != nil {
				return err
			}
			if left > 0 {
				time.Sleep(pollFile)
			}
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("end the WAL senders of before the promotion: %w", err)
	}
	return doubtful, nil
}

// senders watches the WAL senders of standbys: the end of one is the first that
// a primary notices of the end of its standby.
type senders struct {
	mu      sync.Mutex
	watched map[int]bool  // by process
	gone    chan struct{} // closed when the next of them ends; nil when it isn't asked for
}

// end returns a channel that is closed when one of the standbys' WAL senders has
// ended; nil without any.
func (s *senders) end(rows []ReplicationRow) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil {
		s.gone = make(chan struct{})
	}
	out := s.gone
	any := false
	for _, row := range rows {
		if row.Slot != "" { // else it is no standby's
			any = true
			s.awaitEndOf(row.PID)
		}
	}
	if !any {
		return nil
	}
	return out
}

// awaitEndOf notes when the sender with the pid has ended. It is called with mu held.
func (s *senders) awaitEndOf(pid int) {
	if s.watched[pid] {
		return
	}
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		s.wakeWaiting() // it has ended already
		return
	}
	if s.watched == nil {
		s.watched = map[int]bool{}
	}
	s.watched[pid] = true
	go func() {
		awaitEnd(pidfd)
		unix.Close(pidfd)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watched, pid)
		s.wakeWaiting()
	}()
}

// wakeWaiting has those that wait for the end of a sender look again. It is called with mu held.
func (s *senders) wakeWaiting() {
	if s.gone != nil {
		close(s.gone)
		s.gone = nil
	}
}
