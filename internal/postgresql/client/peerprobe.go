package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"stolon/internal/netutil"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/postgresql/wal"
)

// ProbePeer opens a connection to another instance, calls accepted, and returns nil once PostgreSQL has responded in
// any way. It doesn't log in, so the server's state, its connection limit and pg_hba.conf don't matter. The error wraps
// postgresql.ErrNotListening if the connection is refused or closed, or if another program responds.
func (c *Client) ProbePeer(ctx context.Context, peer postgresql.Source, accepted func()) error {
	conn, err := netutil.Dial(ctx, net.JoinHostPort(peer.Host, peer.Port))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return errors.Join(postgresql.ErrNotListening, err)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	accepted()

	// After an SSLRequest, a server with TLS would log the disconnection.
	var reply [1]byte
	if _, err = io.WriteString(conn, pgwire.GSSENCRequest); err == nil {
		_, err = io.ReadFull(conn, reply[:])
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return errors.Join(postgresql.ErrNotListening, err)
	case reply[0] == 'G', reply[0] == 'N', reply[0] == 'E': // accepted, refused, or the postmaster can't fork
		return nil
	}
	return fmt.Errorf("%w: the response begins with %q", postgresql.ErrNotListening, reply[0])
}

// usesReservedSlot queries whether the session occupies a connection slot that is reserved for superusers. When a
// server is full, its own keeper and its operators need those slots.
const usesReservedSlot = `
	select count(*) > current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
	from pg_stat_get_activity(null) where backend_type = 'client backend'`

// OpenPeerSession logs in to the instance of a DB as a superuser. The error is postgresql.ErrOtherServer if the server
// is known not to hold the DB; no credentials are sent to such a server. OpenPeerSession also fails if the server is
// full.
func (c *Client) OpenPeerSession(
	ctx context.Context, peer postgresql.Source, dbUID string,
) (pgwire.PeerSession, error) {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return nil, err
	}

	probeCtx, cancel := context.WithTimeout(ctx, e.timeout())
	defer cancel()
	dial := func(ctx context.Context) (net.Conn, error) { return e.dial(ctx, e.config.Host) }
	err = pgwire.VerifyIdentity(probeCtx, dial, dbUID)
	// An ambiguous result may come from a master that admits no users, but still admits the superuser. Logging in is
	// safe, because the login never sends a cleartext password.
	if err != nil && !errors.Is(err, pgwire.ErrAmbiguous) {
		return nil, fmt.Errorf("identify the server: %w", err)
	}

	e.databases = []string{"postgres"} // a session on template1 would block CREATE DATABASE
	// The master of a standby cluster is in recovery.
	e.mayBeStandby = func() bool { return true }
	s := &peerSession{session: newSession(e.forSamples())}
	var reserved bool
	if err := s.session.run(ctx, selectValue(&reserved, usesReservedSlot)); err != nil || reserved {
		s.Close()
		return nil, cmp.Or(err, errors.New("only connection slots that are reserved for superusers are free"))
	}
	return s, nil
}

type peerSession struct{ session *session }

// Ping never reconnects, because another server might answer.
func (s *peerSession) Ping(ctx context.Context) (wal.LSN, error) {
	if s.session.current == nil {
		return 0, net.ErrClosed
	}

	var position nullLSN
	err := s.session.attempt(ctx,
		selectValue(&position, "select case when not pg_is_in_recovery() then pg_current_wal_flush_lsn()::text end"))
	if !breaksConnection(err) {
		return position.lsn, nil // an error of the query is an answer too
	}
	return 0, err
}

func (s *peerSession) Close() { s.session.disconnect() }
