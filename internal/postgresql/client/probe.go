package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
)

// ProbeConnection opens a new connection and returns nil once the server has responded. It detects
// a postmaster that hangs or can't fork, which existing connections don't notice.
func (c *Client) ProbeConnection(ctx context.Context) error {
	var failures error
	for _, host := range c.local.hosts() {
		err := probe(ctx, c.local, host)
		if err == nil {
			return nil
		}
		failures = errors.Join(failures, err)
		if ctx.Err() != nil {
			break
		}
	}
	return failures
}

func probe(ctx context.Context, e endpoint, host string) error {
	conn, err := e.dial(ctx, host)
	if err != nil {
		return errors.Join(ctx.Err(), err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	var reply [1]byte
	// Disconnecting after the reply leaves nothing in the server's log, unless log_connections is on. A postmaster that
	// can't fork sends its error unasked, and may close the connection before the request is written.
	_, writeErr := io.WriteString(conn, pgwire.SSLRequest)
	if _, err := io.ReadFull(conn, reply[:]); err != nil {
		return errors.Join(ctx.Err(), writeErr, err)
	}
	if reply[0] == 'S' || reply[0] == 'N' {
		return nil
	}

	message, _ := io.ReadAll(io.LimitReader(conn, 200))
	if reply[0] == 'E' { // report_fork_failure_to_client in postmaster.c
		cause := errors.New(strings.TrimRight(string(message), "\n\x00"))
		return &postgresql.LoginError{Failure: cluster.LoginNoProcess, Cause: cause}
	}
	return fmt.Errorf("the server cannot handle a new connection: %s", message)
}

// CheckLogin logs in as the superuser, and disconnects. The error wraps a postgresql.LoginError if the server
// ends the login, or if no connection slot is left for other roles.
func (c *Client) CheckLogin(ctx context.Context) error {
	var state loginState
	if err := c.testLogin(ctx, state.query); err != nil {
		return err
	}
	if state.known && state.usedSlots >= state.slots {
		return &postgresql.LoginError{
			Failure: cluster.LoginFull,
			Cause:   fmt.Errorf("all %d connection slots that are not reserved are in use", state.slots),
		}
	}
	return nil
}

// testLogin runs f in a new session that loads the configured libraries, as a client's does.
func (c *Client) testLogin(ctx context.Context, f queryFunc) error {
	asClient := c.local.forSamples()
	asClient.testLogin = true
	err := c.runCheck(ctx, asClient, f)

	if failed, ok := errors.AsType[*postgresql.LoginError](err); ok && failed.Failure == cluster.LoginBroken {
		// If a login with noLibraries succeeds, the configuration is at fault, and a restart wouldn't help.
		if c.runCheck(ctx, c.local, noQuery) == nil {
			failed.Failure = cluster.LoginFails
		}
	}
	return err
}

// loginState is what a test login reads.
type loginState struct {
	known bool
	// slots is the number of connection slots that are not reserved. usedSlots doesn't count the test login itself.
	slots, usedSlots int
}

// query never fails: the login has worked, and a failing query would show in the samples.
func (s *loginState) query(ctx context.Context, conn *sql.Conn) error {
	err := conn.QueryRowContext(ctx, `
		select (select count(*) - 1 from pg_stat_get_activity(null) where backend_type = 'client backend'),
			current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
				- coalesce(current_setting('reserved_connections', true)::int, 0)`).
		Scan(&s.usedSlots, &s.slots)
	s.known = err == nil
	return nil
}
