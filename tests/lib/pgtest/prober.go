package pgtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/postgresql/wal"
)

const (
	// encryptionRequest is the first packet of a connection that only probes the server.
	encryptionRequest = pgwire.GSSENCRequest
	superuser         = "su"
	loginTimeout      = 10 * time.Second
)

// Prober simulates the methods of client.Client that probe another instance. Dial must pass its connections to
// Instance.Serve, so they are subject to the faults of the caller's network.
type Prober struct {
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// ProbePeer returns nil once the instance has responded to a new connection.
func (p Prober) ProbePeer(ctx context.Context, peer postgresql.Source, accepted func()) error {
	conn, err := p.Dial(ctx, net.JoinHostPort(peer.Host, peer.Port))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return postgresql.ErrNotListening
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	accepted()

	if _, err = exchange(ctx, conn, encryptionRequest); err != nil && ctx.Err() == nil {
		return postgresql.ErrNotListening
	}
	return err
}

// OpenPeerSession identifies the server, and logs in as the superuser.
func (p Prober) OpenPeerSession(
	ctx context.Context, peer postgresql.Source, dbUID string,
) (pgwire.PeerSession, error) {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()

	probe, reply, err := p.startUp(ctx, peer, conf.Prober+"\x00database\x00"+conf.IdentityDatabase(dbUID))
	if err != nil {
		return nil, err
	}
	_ = probe.Close()
	if !strings.HasSuffix(reply, "\x03") { // the request for a cleartext password
		return nil, postgresql.ErrOtherServer
	}

	conn, _, err := p.startUp(ctx, peer, superuser)
	if err != nil {
		return nil, err
	}
	return &peerSession{conn: conn}, nil
}

// startUp sends a startup packet on a new connection, and returns the server's authentication request.
func (p Prober) startUp(ctx context.Context, peer postgresql.Source, user string) (net.Conn, string, error) {
	conn, err := p.Dial(ctx, net.JoinHostPort(peer.Host, peer.Port))
	if err != nil {
		return nil, "", err
	}
	reply, err := exchange(ctx, conn, string(startupPacket(user)))
	if err == nil && reply[0] != 'R' {
		err = fmt.Errorf("login rejected: %q", reply)
	}
	if err != nil {
		_ = conn.Close()
		return nil, "", err
	}
	return conn, reply, nil
}

type peerSession struct{ conn net.Conn }

func (s *peerSession) Ping(ctx context.Context) (wal.LSN, error) {
	reply, err := exchange(ctx, s.conn, "P\n")
	var position uint64
	_, _ = fmt.Sscanf(reply, "A %d", &position) // a standby sends none
	return wal.LSN(position), err
}

func (s *peerSession) Close() { _ = s.conn.Close() }

// exchange sends a request and returns the reply. It closes conn if ctx ends first.
func exchange(ctx context.Context, conn net.Conn, request string) (string, error) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, request); err != nil {
		return "", err
	}

	var reply [128]byte
	n, err := conn.Read(reply[:])
	return string(reply[:n]), err
}
