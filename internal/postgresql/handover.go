package postgresql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/wal"
)

const (
	// handOverLook is how often pg_control is looked at.
	handOverLook = 5 * time.Millisecond
	// leaveBehind bounds the question that ends hopeless connections.
	leaveBehind = time.Second
	// hangsAfter is how long the shutdown may take before the WAL senders of
	// standbys that don't take over are ended. A server without sessions writes
	// its checkpoint in a fraction of that.
	hangsAfter = time.Second
)

// StopForSwitchover begins a fast stop and waits until pg_control reports that the
// shutdown checkpoint is written, and where. That is before the postmaster
// ends, which waits for every standby, for wal_sender_timeout if need be, and
// for the archiver (doc/protocol.md W3).
func (i *Instance) StopForSwitchover(ctx context.Context, to string) (wal.LSN, error) {
	p, err := i.runningPostmaster()
	if err != nil {
		return 0, fmt.Errorf("hand over: %w", err)
	}
	if p == nil {
		return 0, errors.New("hand over: postgres is not running")
	}
	// The checkpoint itself waits until every WAL sender has noticed, and one
	// that is stuck in a full socket doesn't.
	others, err := i.endFarBehind(ctx, to)
	if err != nil {
		i.log.Warn("could not look for standbys that don't keep up", zap.Error(err))
	}
	if err := i.shutDown(p); err != nil {
		return 0, fmt.Errorf("hand over: %w", err)
	}
	// One that got stuck since then can't be ended by SQL any more.
	hanging := time.AfterFunc(hangsAfter, func() {
		for _, pid := range others {
			signalServerProcess(pid, i.o.DataDir, unix.SIGTERM)
		}
	})
	defer hanging.Stop()
	for {
		if l, err := readDataDir(i.o.DataDir); err == nil && l.State == ShutDown {
			return l.Checkpoint, nil
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("postmaster %d has not shut down: %w", p.pid, ctx.Err())
		case <-time.After(handOverLook):
		}
	}
}

// endFarBehind ends the WAL senders of standbys that don't keep up, and returns
// the process ids of all but that of the standby that takes over.
func (i *Instance) endFarBehind(ctx context.Context, to string) (others []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaveBehind)
	defer cancel()
	err = i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		rows, err := c.QueryContext(ctx, `
			select pid, case when reply_time < now() - interval '1 second' or pg_wal_lsn_diff(pg_current_wal_lsn(), flush_lsn) > $2
				then pg_terminate_backend(pid) end
			from pg_stat_replication where application_name <> $1`, to, farBehind)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var pid int
			var ended sql.NullBool
			if err := rows.Scan(&pid, &ended); err != nil {
				return err
			}
			others = append(others, pid)
		}
		return rows.Err()
	})
	return others, err
}

// farBehind is how many bytes behind a standby is not waited for.
const farBehind = 16 << 20
