package client

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// sslRequest is the SSLRequest message. The postmaster forks a backend, which replies with one byte
// before it checks the server's state, the client's identity or the connection limit. Disconnecting
// after that reply leaves nothing in the server's log, unless log_connections is on.
const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"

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
	if _, err = io.WriteString(conn, sslRequest); err == nil {
		_, err = io.ReadFull(conn, reply[:])
	}
	if err != nil {
		return errors.Join(ctx.Err(), err)
	}
	if reply[0] == 'S' || reply[0] == 'N' {
		return nil
	}

	message, _ := io.ReadAll(io.LimitReader(conn, 200))
	return fmt.Errorf("the server cannot handle a new connection: %s", message)
}
