package postgresql

import (
	"context"
	"database/sql"
)

// CheckLogin opens a new connection to the running instance as the superuser, and closes it. The error is
// ErrLoginRejected if PostgreSQL refuses it.
func (i *Instance) CheckLogin(ctx context.Context) error {
	s, err := i.localSession()
	if err != nil {
		return err
	}
	defer s.disconnect()
	return i.ask(ctx, s, func(context.Context, *sql.Conn) error { return nil })
}

// CheckReplicationLogin returns nil when the source lets its user log in for replication, as
// standbys and copies do.
func (i *Instance) CheckReplicationLogin(ctx context.Context, from Source) error {
	server, err := i.sessionAt(from)
	if err != nil {
		return err
	}
	server.server.Runtime = map[string]string{"replication": "true"}
	defer server.disconnect()
	return i.ask(ctx, server, func(ctx context.Context, c *sql.Conn) error {
		_, err := c.ExecContext(ctx, "IDENTIFY_SYSTEM")
		return err
	})
}

// authenticate returns nil if the source authenticates its user by the configured method. Call it
// right before a program connects there: a libpq before 16 would accept any method.
func (i *Instance) authenticate(ctx context.Context, from Source, replication bool) error {
	if from.Password == "" {
		return nil // there is nothing to disclose
	}
	if replication {
		return i.CheckReplicationLogin(ctx, from)
	}
	return i.askPeer(ctx, from, func(context.Context, *sql.Conn) error { return nil })
}
