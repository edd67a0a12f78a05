package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
)

// Show returns the value of a parameter in a new connection, if the server has a slot for one.
func (c *Client) Show(ctx context.Context, name string) (value string, err error) {
	if err := c.inNewSession(ctx, selectValue(&value, "select current_setting($1)", name)); err != nil {
		return "", fmt.Errorf("show %s: %w", name, err)
	}
	return value, nil
}

// inNewSession runs f in a new connection. If the server has no free connection slot, inNewSession uses the shared
// session, so that clients can't keep the keeper from controlling the instance (protocol.md K31).
func (c *Client) inNewSession(ctx context.Context, f queryFunc) error {
	s := c.server.newControlSession(c.local)
	defer s.disconnect()
	if err := s.run(ctx, f); !isFull(err) {
		return err
	}
	return c.shared.run(ctx, f)
}

// ConfigLoadedBefore reports whether the configuration was last loaded before t (PgReloadTime in guc.c). It uses a new
// connection, because an existing backend may not have reloaded yet.
func (c *Client) ConfigLoadedBefore(ctx context.Context, t time.Time) (before bool, err error) {
	err = c.inNewSession(ctx, selectValue(&before, "select pg_conf_load_time() < $1", t))
	return before, err
}

// isPendingRestart is a condition on pg_show_all_settings(). PostgreSQL also flags a parameter that was removed from
// the file, whatever its value is (ProcessConfigFileInternal in guc.c). But wal_log_hints needs a restart only while
// the file asks for another value (protocol.md K37).
const isPendingRestart = `pending_restart and (name <> 'wal_log_hints' or
	exists (select 1 from pg_show_all_file_settings() f where lower(f.name) = 'wal_log_hints'))`

// PendingRestart returns the current values of the parameters whose change is waiting for a restart.
func (c *Client) PendingRestart(ctx context.Context) (current map[string]string, err error) {
	// Any user can lock the view pg_settings, and a standby keeps that lock until its promotion (protocol.md K31).
	const query = "select name, setting from pg_show_all_settings() where " + isPendingRestart
	err = c.shared.read(ctx, selectMap(&current, query))
	if err != nil {
		return nil, fmt.Errorf("list the parameters that are pending a restart: %w", err)
	}
	return current, nil
}

// HBAFileError returns the first line of pg_hba.conf that the server rejects, counted from 1, and
// the reason. line is 0 if the file is valid. While it is invalid, the server keeps its old rules.
func (c *Client) HBAFileError(ctx context.Context) (line int, reason string, err error) {
	err = c.shared.read(ctx, func(ctx context.Context, conn *sql.Conn) error {
		// A valid line that currently has no effect has both a type and an error (parse_hba_line in hba.c).
		err := conn.QueryRowContext(ctx, `
			select line_number, error from pg_hba_file_rules
			where error is not null and type is null order by 1 limit 1`).Scan(&line, &reason)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		return err
	})
	if err != nil {
		return 0, "", fmt.Errorf("check pg_hba.conf: %w", err)
	}
	return line, reason, nil
}

// RegexpError returns why the server can't compile a regular expression, or "" if it can.
func (c *Client) RegexpError(ctx context.Context, pattern string) (reason string, err error) {
	const dataException = "22"
	var matches bool
	err = c.shared.run(ctx, selectValue(&matches, "select '' ~ $1::text", pattern))
	if reply, ok := errors.AsType[*pq.Error](err); ok && reply.Code.Class() == dataException {
		return reply.Message, nil
	}
	if err != nil {
		return "", fmt.Errorf("check a regular expression: %w", err)
	}
	return "", nil
}

// ConfigOutside returns the configuration that comes from all files except the one with the base
// name ownFile. SavedIn is not set.
func (c *Client) ConfigOutside(ctx context.Context, ownFile string) (config postgresql.ExistingConfig, err error) {
	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		// Rows with an error count too: a setting that the command line overrides has an error.
		config.Parameters, err = queryMap(ctx, conn, `
			select lower(name), setting from pg_file_settings
			where name is not null and setting is not null and sourcefile not like $1 order by seqno`, "%/"+ownFile)
		if err != nil {
			return err
		}
		return conn.QueryRowContext(ctx, "select count(*), current_setting('ident_file') from pg_prepared_xacts").
			Scan(&config.Prepared, &config.IdentFile)
	})
	if err != nil {
		return postgresql.ExistingConfig{}, fmt.Errorf("read the existing configuration: %w", err)
	}
	return config, nil
}
