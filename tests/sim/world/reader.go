package world

import (
	"context"
	"fmt"
	"net"
	"time"

	"stolon/tests/lib/pgtest"
)

// ReadUntilDone reads through a proxy on one session until ctx ends, and with logins also on new ones.
// It returns the first error, which may be that a response has taken longer than timeout.
func (w *World) ReadUntilDone(ctx context.Context, proxy string, timeout time.Duration, logins bool) error {
	name := ClientName(int(w.clientCount.Add(1)))
	login := func() (net.Conn, error) {
		conn, err := w.Network.DialProxy(w.ctx, name, proxy, timeout)
		if err != nil {
			return nil, err
		}
		if err := pgtest.Login(conn); err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("log in: %w", err)
		}
		return conn, nil
	}

	session, err := login()
	if err != nil {
		return err
	}
	defer session.Close()

	for Sleep(ctx, 400*time.Millisecond) == nil {
		if _, err := roundTrip(session, "R\n"); err != nil {
			return fmt.Errorf("read: %w", err)
		}
		if logins {
			conn, err := login()
			if err != nil {
				return err
			}
			_ = conn.Close()
		}
	}
	return nil
}
