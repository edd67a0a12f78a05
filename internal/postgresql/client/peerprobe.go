package client

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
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

// OpenPeerSession logs in to the instance of a DB as a superuser. The error is postgresql.ErrOtherServer if the server
// is known to be another one, which then gets no credentials.
func (c *Client) OpenPeerSession(
	ctx context.Context, peer postgresql.Source, dbUID string,
) (postgresql.PeerSession, error) {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return nil, err
	}
	if err := identify(ctx, e, dbUID); err != nil {
		return nil, fmt.Errorf("identify the server: %w", err)
	}

	e.databases = []string{"postgres"} // a session on template1 would block CREATE DATABASE
	s := &peerSession{session: newSession(e)}
	if err := s.session.run(ctx, noQuery); err != nil {
		return nil, err
	}
	return s, nil
}

// identify returns nil if the server has the entry in pg_hba.conf that names the DB (doc/protocol.md P12).
func identify(ctx context.Context, e endpoint, dbUID string) error {
	const cleartextRequest = "R\x00\x00\x00\x08\x00\x00\x00\x03"

	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	conn, err := e.dial(ctx, e.config.Host)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	body := "\x00\x03\x00\x00user\x00" + conf.Prober + "\x00database\x00" + conf.IdentityDatabase(dbUID) + "\x00\x00"
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(4+len(body))), body...)); err != nil {
		return err
	}
	response := make([]byte, 256)
	n, err := io.ReadAtLeast(conn, response, len(cleartextRequest))
	if err != nil {
		return err
	}

	switch text := string(response[:n]); {
	case text == cleartextRequest:
		return nil
	case text[0] == 'R', strings.Contains(text, "\x00C28"): // another method, or no entry
		return postgresql.ErrOtherServer
	default:
		return fmt.Errorf("it accepts no connections: %q", text)
	}
}

type peerSession struct{ session *session }

// Ping never reconnects, because another server might answer.
func (s *peerSession) Ping(ctx context.Context) error {
	if s.session.current == nil {
		return net.ErrClosed
	}
	return s.session.attempt(ctx, func(ctx context.Context, conn *sql.Conn) error { return conn.PingContext(ctx) })
}

func (s *peerSession) Close() { s.session.disconnect() }
