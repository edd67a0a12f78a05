package client

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// senderPollInterval is how often pg_stat_replication is read while WAL senders exit.
	senderPollInterval = 10 * time.Millisecond
	// maxSenderLag is the lag, in bytes, beyond which TerminateLaggingWALSenders terminates a sender.
	maxSenderLag = 16 << 20
)

// RequestStandbyFeedback makes the connected standbys report their positions.
//
// A waiting commit is released by a standby's reply, not by a change of synchronous_standby_names
// (ProcessStandbyReplyMessage in walsender.c). If all clients are waiting, no WAL is written, and a standby that has
// caught up replies only after wal_receiver_status_interval (10 s). Any flushed record triggers a reply. Before
// PostgreSQL 17 the message must be transactional to be flushed (LogLogicalMessage in message.c).
func (c *Client) RequestStandbyFeedback(ctx context.Context) error {
	if err := c.shared.run(ctx, execute("select pg_logical_emit_message(true, 'stolon', '')")); err != nil {
		return fmt.Errorf("request feedback from the standbys: %w", err)
	}
	return nil
}

// TerminateWALSender terminates a WAL sender. It is not an error if the process has exited.
func (c *Client) TerminateWALSender(ctx context.Context, pid int) error {
	err := c.shared.run(ctx, execute("select pg_terminate_backend(pid) from pg_stat_replication where pid = $1", pid))
	if err != nil {
		return fmt.Errorf("terminate WAL sender %d: %w", pid, err)
	}
	return nil
}

// TerminateStaleWALSenders terminates all WAL senders if the promotion of this primary has discarded
// an incomplete record, and reports whether it has (protocol.md K5).
//
// Cascading standbys may have confirmed the discarded bytes. PostgreSQL would take that as a
// confirmation of the new WAL at the same position (SyncRepReleaseWaiters in syncrep.c). The standbys reconnect
// immediately.
func (c *Client) TerminateStaleWALSenders(ctx context.Context) (stale bool, err error) {
	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		// Both positions keep their values from the promotion until the next start.
		err := conn.QueryRowContext(ctx, "select coalesce(pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn(), false)").
			Scan(&stale)
		if err != nil || !stale {
			return err
		}

		pids, err := queryRows(ctx, conn, "select pid, pg_terminate_backend(pid) from pg_stat_replication", scanPID)
		if err != nil {
			return err
		}
		// A sender can release commits until it has exited.
		for remaining := len(pids); remaining > 0; {
			err := conn.QueryRowContext(ctx, "select count(*) from pg_stat_replication where pid = any($1::int[])",
				pq.Array(pids)).Scan(&remaining)
			if err != nil {
				return err
			}
			if remaining > 0 {
				time.Sleep(senderPollInterval)
			}
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("terminate the WAL senders that predate the promotion: %w", err)
	}
	return stale, nil
}

// TerminateLaggingWALSenders terminates the WAL senders of standbys that lag, or that owe a reply and have sent none
// for a second, except for the standby with the application name keep. It returns the process IDs of all
// senders but that standby's, whether it has terminated them or not. reply_time is by the standby's clock
// (XLogWalRcvSendReply in walreceiver.c), so a busy standby whose clock is behind counts as silent.
func (c *Client) TerminateLaggingWALSenders(ctx context.Context, keep string) (others []int, err error) {
	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		others, err = queryRows(ctx, conn, `
			select pid, case
				when reply_time < now() - interval '1 second' and flush_lsn < sent_lsn
					or pg_wal_lsn_diff(pg_current_wal_lsn(), flush_lsn) > $2
				then pg_terminate_backend(pid) end
			from pg_stat_replication where application_name <> $1`, scanPID, keep, maxSenderLag)
		return err
	})
	return others, err
}

// scanPID scans a process ID, and ignores the result of pg_terminate_backend that follows it.
func scanPID(rows *sql.Rows) (pid int, err error) {
	err = rows.Scan(&pid, new(sql.NullBool))
	return pid, err
}

// Slots lists the replication slots, except temporary ones.
func (c *Client) Slots(ctx context.Context) (slots []postgresql.Slot, err error) {
	err = c.shared.read(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		slots, err = queryRows(ctx, conn, `
			select slot_name, active, slot_type = 'logical', coalesce(wal_status = 'lost', false), is_synced,
				case when retained > kept and not (is_synced and pg_is_in_recovery()) then retained else 0 end,
				safe_wal_size is not null, greatest(safe_wal_size, 0), case when wal_status <> 'lost' then restart_lsn::text end,
				coalesce((to_jsonb(s)->>'failover')::bool, false) and not pg_is_in_recovery()
			from pg_replication_slots s, lateral (select
				coalesce((to_jsonb(s)->>'synced')::bool, false), -- since 17
				(case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end
					- restart_lsn)::bigint,
				pg_size_bytes(current_setting('wal_keep_size')) + pg_size_bytes(current_setting('wal_segment_size'))
			) as derived (is_synced, retained, kept)
			where not temporary order by slot_name`,
			func(rows *sql.Rows) (s postgresql.Slot, err error) {
				var position nullLSN
				err = rows.Scan(&s.Name, &s.Active, &s.Logical, &s.Lost, &s.Synced, &s.Retained, &s.Limited, &s.SafeSize,
					&position, &s.Failover)
				s.Position = position.lsn
				return s, err
			})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list replication slots: %w", err)
	}
	return slots, nil
}

// CreateSlot creates a physical replication slot that reserves WAL immediately.
func (c *Client) CreateSlot(ctx context.Context, name string) error {
	if err := c.shared.run(ctx, execute("select pg_create_physical_replication_slot($1, true)", name)); err != nil {
		return fmt.Errorf("create replication slot %s: %w", name, err)
	}
	return nil
}

// FreeSlots returns how many more replication slots can be created.
func (c *Client) FreeSlots(ctx context.Context) (free int, err error) {
	const query = "select current_setting('max_replication_slots')::int - count(*) from pg_get_replication_slots()"
	if err := c.shared.read(ctx, selectValue(&free, query)); err != nil {
		return 0, fmt.Errorf("count free replication slots: %w", err)
	}
	return free, nil
}

// AdvanceSlot moves an inactive physical slot forward. PostgreSQL saves the position at its next checkpoint, so a crash
// may undo the move (pg_physical_replication_slot_advance in slotfuncs.c).
func (c *Client) AdvanceSlot(ctx context.Context, name string, to wal.LSN) error {
	if err := c.shared.run(ctx, execute("select pg_replication_slot_advance($1, $2)", name, to.String())); err != nil {
		return fmt.Errorf("advance replication slot %s: %w", name, err)
	}
	return nil
}

// DropSlot drops a replication slot. It fails if the slot is active.
func (c *Client) DropSlot(ctx context.Context, name string) error {
	if err := c.shared.run(ctx, execute("select pg_drop_replication_slot($1)", name)); err != nil {
		return fmt.Errorf("drop replication slot %s: %w", name, err)
	}
	return nil
}
