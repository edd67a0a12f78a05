package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"stolon/internal/postgresql"
)

// gssEncRequest is the GSSENCRequest message, which is answered like sslRequest. A server with TLS would log a
// disconnection after the latter.
const gssEncRequest = "\x00\x00\x00\x08\x04\xd2\x16\x30"

// ProbePeer opens a connection to another instance, calls accepted, and returns nil once PostgreSQL has responded in
// any way. It doesn't log in, so the server's state, its connection limit and pg_hba.conf don't matter. The error wraps
// postgresql.ErrNotListening if the connection is refused or closed, or if another program responds.
func (c *Client) ProbePeer(ctx context.Context, peer postgresql.Source, accepted func()) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(peer.Host, peer.Port))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return errors.Join(postgresql.ErrNotListening, err)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	accepted()

	var reply [1]byte
	if _, err = io.WriteString(conn, gssEncRequest); err == nil {
		_, err = io.ReadFull(conn, reply[:])
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return errors.Join(postgresql.ErrNotListening, err)
	case reply[0] == 'G', reply[0] == 'N', reply[0] == 'E': // yes, no, or it can't fork
		return nil
	}
	return fmt.Errorf("%w: the response begins with %q", postgresql.ErrNotListening, reply[0])
}

// OpenPeerSession logs in to another instance as a superuser, within the request timeout.
func (c *Client) OpenPeerSession(ctx context.Context, peer postgresql.Source) (postgresql.PeerSession, error) {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return nil, err
	}
	e.databases = []string{"postgres"} // a session on template1 would block CREATE DATABASE

	s := &peerSession{session: newSession(e)}
	err = s.session.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		return conn.QueryRowContext(ctx, `
			select system_identifier::text,
				case when pg_is_in_recovery() then current_setting('primary_slot_name') else '' end
			from pg_control_system()`).Scan(&s.identity.SystemID, &s.identity.Slot)
	})
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("open a session: %w", err)
	}
	return s, nil
}

type peerSession struct {
	session  *session
	identity postgresql.PeerIdentity
}

func (s *peerSession) Identity() postgresql.PeerIdentity { return s.identity }

// Ping never reconnects, because another server might answer.
func (s *peerSession) Ping(ctx context.Context) error {
	if s.session.current == nil {
		return net.ErrClosed
	}
	return s.session.attempt(ctx, func(ctx context.Context, conn *sql.Conn) error { return conn.PingContext(ctx) })
}

func (s *peerSession) Close() { s.session.disconnect() }
