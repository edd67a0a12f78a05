package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// encryptionRequest is what a client may begin with. The server forks a process
// for the connection, which answers with one letter before it looks at anything else:
// whether the server starts or stops, who the client is, and whether there
// are too many. Hanging up after it leaves no line in the server's log, unless
// log_connections is on.
var encryptionRequest = []byte{0, 0, 0, 8, 4, 210, 22, 47}

// Accept makes a new connection to the running instance, by its sockets or else
// its address, and returns nil once the instance has answered. Connections that
// are open already go on working when the postmaster hangs or can't start a
// process.
func (i *Instance) ProbeConnection(ctx context.Context) error {
	var failed error
	for _, host := range i.hosts() {
		err := i.acceptAt(ctx, host)
		if err == nil {
			return nil
		}
		failed = errors.Join(failed, err)
		if ctx.Err() != nil {
			break
		}
	}
	return failed
}

func (i *Instance) acceptAt(ctx context.Context, host string) error {
	conn, err := i.dialPostmaster(ctx, host)
	if err != nil {
		return errors.Join(ctx.Err(), err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answer := make([]byte, 1)
	_, err = conn.Write(encryptionRequest)
	if err == nil {
		_, err = io.ReadFull(conn, answer)
	}
	switch {
	case err != nil:
		return errors.Join(ctx.Err(), err)
	case answer[0] == 'S' || answer[0] == 'N':
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(conn, 200))
	return fmt.Errorf("the server can't serve it: %s", text)
}
