package postgresql

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/lib/pq"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// ask runs f within the time that a question may take.
func (i *Instance) ask(ctx context.Context, s *session, f func(context.Context, *sql.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, i.o.RequestTimeout)
	defer cancel()
	return s.do(ctx, f)
}

// flushesUnlogged is the first version with CHECKPOINT (FLUSH_UNLOGGED).
const flushesUnlogged = 19

// requestCheckpoint has a server write a checkpoint, which takes what it takes, on a
// session that is used for nothing else.
func requestCheckpoint(ctx context.Context, s *session, unlogged bool) error {
	defer s.disconnect()
	return s.do(ctx, func(ctx context.Context, c *sql.Conn) error {
		if _, err := c.ExecContext(ctx, "set statement_timeout = 0"); err != nil {
			return err
		}
		statement := "checkpoint"
		if unlogged {
			major, err := s.major(ctx)
			if err != nil {
				return err
			}
			if major >= flushesUnlogged {
				statement = "checkpoint (flush_unlogged)"
			}
		}
		_, err := c.ExecContext(ctx, statement)
		return err
	})
}

// Close ends the connections to the instance, which goes on running.
func (i *Instance) Close() {
	for _, s := range []*session{i.sampleSession, i.session} {
		s.turn <- struct{}{}
		s.disconnect()
		<-s.turn
	}
}

// leaveLimit bounds the end of one of the keeper's sessions before a stop.
const leaveLimit = 100 * time.Millisecond

// shutDown has the postmaster begin a fast stop. The keeper's own sessions end
// before that, and none begins until PostgreSQL has said that it stops: each that it
// had to end or to refuse would be a fatal error in its log.
func (i *Instance) shutDown(p *postmaster) error {
	for _, s := range []*session{i.sampleSession, i.session} {
		select {
		case s.turn <- struct{}{}:
			s.leave()
			defer func() { <-s.turn }()
		case <-time.After(leaveLimit): // busy
		}
	}
	if err := p.signal(unix.SIGINT); err != nil {
		return err
	}
	for began := time.Now(); p.alive() && time.Since(began) < leaveLimit; time.Sleep(time.Millisecond) {
		if file, err := readPostmasterFile(i.o.DataDir); err != nil || file.status == "stopping" {
			break
		}
	}
	return nil
}

// Show returns a setting as a new connection sees it.
func (i *Instance) Show(ctx context.Context, name string) (string, error) {
	s, err := i.localSession()
	if err != nil {
		return "", err
	}
	defer s.disconnect()
	var value string
	err = i.ask(ctx, s, func(ctx context.Context, c *sql.Conn) error {
		return c.QueryRowContext(ctx, "select current_setting($1)", name).Scan(&value)
	})
	if err != nil {
		return "", fmt.Errorf("show %s: %w", name, err)
	}
	return value, nil
}

// Checkpoint runs CHECKPOINT and waits for it. With unlogged it writes unlogged tables
// too, from PostgreSQL 19 on, which a stop would have to do otherwise.
func (i *Instance) Checkpoint(ctx context.Context, unlogged bool) error {
	s, err := i.localSession()
	if err != nil {
		return err
	}
	if err := requestCheckpoint(ctx, s, unlogged); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	return nil
}

// RequestStandbyFeedback has standbys that are connected tell how far they are.
//
// A commit that waits is released by what a standby tells, not by a change of synchronous_standby_names:
// where every client waits already, nothing new is
// written, and a standby that has everything tells so only when
// wal_receiver_status_interval (10 s) is over. Any record makes it answer, once
// that is flushed, which only a transaction's end sees to before PostgreSQL 17.
func (i *Instance) RequestStandbyFeedback(ctx context.Context) error {
	if err := i.exec(ctx, "select pg_logical_emit_message(true, 'stolon', '')"); err != nil {
		return fmt.Errorf("write a record for the standbys: %w", err)
	}
	return nil
}

// TerminateWALSender ends the WAL sender with that process id, if there is one.
func (i *Instance) TerminateWALSender(ctx context.Context, pid int) error {
	if err := i.exec(ctx, "select pg_terminate_backend(pid) from pg_stat_replication where pid = $1", pid); err != nil {
		return fmt.Errorf("end WAL sender %d: %w", pid, err)
	}
	return nil
}

// CancelRecoveryConflicts ends the transactions on a standby that its replay waits for, as
// PostgreSQL does after max_standby_streaming_delay, and reports how many; 0
// when replay waits for none. What a single statement holds goes with that, what
// an idle transaction holds goes with its connection.
//
// PostgreSQL reports that replay waits, but not always for which session: all
// transactions of clients are ended. A reload with a shorter delay would come
// too late, recovery doesn't see it while it waits.
func (i *Instance) CancelRecoveryConflicts(ctx context.Context) (int, error) {
	var ended []bool
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		var err error
		ended, err = queryRows(ctx, c, `
			select case when state like 'idle in transaction%' then pg_terminate_backend(pid) else pg_cancel_backend(pid) end
			from pg_stat_activity
			where backend_type = 'client backend' and xact_start is not null and pid <> pg_backend_pid() and application_name <> '`+ourName+`'
				and exists (select from pg_stat_activity where backend_type = 'startup'
					and (wait_event like 'RecoveryConflict%' or wait_event_type in ('Lock', 'BufferPin')))`,
			func(rows *sql.Rows) (bool, error) {
				var done bool
				return done, rows.Scan(&done)
			})
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("end what replay waits for: %w", err)
	}
	return len(ended), nil
}

// Slots lists the replication slots that aren't temporary.
func (i *Instance) Slots(ctx context.Context) ([]Slot, error) {
	var slots []Slot
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		var err error
		slots, err = queryRows(ctx, c, `
			select slot_name, active, slot_type = 'physical', coalesce(wal_status = 'lost', false),
				coalesce((to_jsonb(s)->>'synced')::bool, false) -- since 17
			from pg_replication_slots s
			where not temporary order by slot_name`,
			func(rows *sql.Rows) (Slot, error) {
				var s Slot
				return s, rows.Scan(&s.Name, &s.Active, &s.Physical, &s.Lost, &s.Synced)
			})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list replication slots: %w", err)
	}
	return slots, nil
}

// CreateSlot makes a physical slot that reserves WAL at once.
func (i *Instance) CreateSlot(ctx context.Context, name string) error {
	if err := i.exec(ctx, "select pg_create_physical_replication_slot($1, true)", name); err != nil {
		return fmt.Errorf("create replication slot %s: %w", name, err)
	}
	return nil
}

// DropSlot drops a replication slot; one in use is not dropped.
func (i *Instance) DropSlot(ctx context.Context, name string) error {
	if err := i.exec(ctx, "select pg_drop_replication_slot($1)", name); err != nil {
		return fmt.Errorf("drop replication slot %s: %w", name, err)
	}
	return nil
}

func (i *Instance) exec(ctx context.Context, statement string, args ...any) error {
	return i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		_, err := c.ExecContext(ctx, statement, args...)
		return err
	})
}

// SetRoles makes or updates the roles. It logs what it did in 0.17's words.
func (i *Instance) SetRoles(ctx context.Context, r Roles) error {
	i.log.Info("setting roles")
	var done []func()
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		tx, err := c.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		done, err = i.changeRoles(ctx, tx, r)
		if err != nil {
			return err
		}
		return tx.Commit()
	})
	if err != nil {
		return fmt.Errorf("set roles: %w", err)
	}
	for _, tell := range done {
		tell()
	}
	return nil
}

// changeRoles returns what is to be told once it is committed.
//
// PostgreSQL is given verifiers, never passwords: what logs statements, or
// gathers them as pg_stat_statements does, has none to show. Statements aren't
// logged here either, because an md5 verifier is as good as a password.
func (i *Instance) changeRoles(ctx context.Context, tx *sql.Tx, r Roles) (done []func(), err error) {
	statements := []string{
		"set local log_statement = 'none'",
		"set local log_duration = off",
		"set local log_min_duration_statement = -1",
		"set local log_min_duration_sample = -1",
		"set local log_transaction_sample_rate = 0",
		"set local log_min_error_statement = 'panic'",
		"set local pg_stat_statements.track_utility = off",
	}
	encryption := "scram-sha-256"
	if !r.Scram {
		if err := tx.QueryRowContext(ctx, "select current_setting('password_encryption')").Scan(&encryption); err != nil {
			return nil, err
		}
	}
	password := func(role, password string) string {
		if password == "" || err != nil {
			return ""
		}
		verifier := md5Verifier(role, password)
		if encryption == "scram-sha-256" {
			verifier, err = newScramVerifier(password)
		}
		return " encrypted password " + pq.QuoteLiteral(verifier)
	}
	if r.Superuser == r.Replication {
		statements = append(statements, "alter role "+pq.QuoteIdentifier(r.Superuser)+" with login replication"+password(r.Superuser, r.SuperuserPassword))
		done = append(done, func() { i.log.Info("replication role added to superuser") })
	} else {
		if r.SuperuserPassword != "" {
			statements = append(statements, "alter role "+pq.QuoteIdentifier(r.Superuser)+" with login"+password(r.Superuser, r.SuperuserPassword))
			done = append(done, func() { i.log.Info("superuser password set") })
		}
		var there bool
		if err := tx.QueryRowContext(ctx, "select exists (select 1 from pg_roles where rolname = $1)", r.Replication).Scan(&there); err != nil {
			return nil, err
		}
		verb, words := "create", "replication role created"
		if there {
			verb, words = "alter", "replication role updated"
		}
		statements = append(statements, verb+" role "+pq.QuoteIdentifier(r.Replication)+" with login replication"+password(r.Replication, r.ReplicationPassword))
		done = append(done, func() { i.log.Info(words, zap.String("role", r.Replication)) })
	}
	if err != nil {
		return nil, err
	}
	for _, s := range statements {
		if _, err := tx.ExecContext(ctx, s); err != nil {
			return nil, err
		}
	}
	return done, nil
}
