package postgresql

import (
	"context"
	"database/sql"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// receivers watches the WAL receiver that runs: its end is the first that a
// standby notices of the end of its master.
type receivers struct {
	mu   sync.Mutex
	pid  int
	gone chan struct{}
}

// processEnd returns a channel that is closed when the process has ended; nil for 0.
func (r *receivers) processEnd(pid int) <-chan struct{} {
	if pid == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pid == pid {
		select {
		case <-r.gone: // a new process with the old number
		default:
			return r.gone
		}
	}
	gone := make(chan struct{})
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		close(gone) // it has ended already
		return gone
	}
	r.pid, r.gone = pid, gone
	go func() {
		awaitEnd(pidfd)
		unix.Close(pidfd)
		close(gone)
	}()
	return gone
}

// WakeRecovery has a standby that has lost its primary connect to it now, and not when
// wal_retrieve_retry_interval is over.
func (i *Instance) WakeRecovery(ctx context.Context) error {
	if err := i.wakeRecovery(ctx); err != nil {
		return fmt.Errorf("have recovery look for the primary: %w", err)
	}
	return nil
}

// wakeRecovery ends the pause that recovery makes when it has lost its primary. Any signal does
// that. Only the process that recovers gets one. Were the others to read their configuration too,
// a change that is being written would seem to be in force (doc/protocol.md K6).
func (i *Instance) wakeRecovery(ctx context.Context) error {
	var pid int
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		return c.QueryRowContext(ctx, "select coalesce(max(pid), 0) from pg_stat_activity where backend_type = 'startup'").Scan(&pid)
	})
	if err == nil && pid != 0 {
		signalServerProcess(pid, i.o.DataDir, unix.SIGHUP)
	}
	return err
}

// TerminateWALReceiver terminates the WAL receiver with that process ID; one that has ended is fine.
func (i *Instance) TerminateWALReceiver(pid int) { signalServerProcess(pid, i.o.DataDir, unix.SIGTERM) }

// ResumeReplay ends a pause of a standby's replay, if there is one.
func (i *Instance) ResumeReplay(ctx context.Context) error {
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		_, err := c.ExecContext(ctx, "select pg_wal_replay_resume()")
		return err
	})
	if err != nil {
		return fmt.Errorf("resume replay: %w", err)
	}
	return nil
}
