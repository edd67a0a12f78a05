package pgwire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

var (
	// ErrNotAccepting means that the server has responded with an error that precedes pg_hba.conf (BackendInitialize in
	// backend_startup.c).
	ErrNotAccepting = errors.New("the server accepts no connections")
	// ErrFull is the ErrNotAccepting of a server that has too many clients.
	ErrFull = fmt.Errorf("%w", ErrNotAccepting)
	// ErrAmbiguous means that the server asks both probes for a cleartext password. The DB's own server does that while
	// it admits no users (protocol.md K10), and so does any server that uses LDAP for all databases.
	ErrAmbiguous = errors.New("the server admits no users, or is another one")
)

// VerifyIdentity returns nil if the server that dial connects to has the pg_hba.conf of the DB. It sends two probes.
// The DB's server requests a cleartext password from the probe for conf.IdentityDatabase, but not from the control
// probe, which names another database. The server logs neither probe (auth_failed in auth.c). The error is
// postgresql.ErrOtherServer only if the server certainly doesn't hold the DB.
func VerifyIdentity(ctx context.Context, dial func(context.Context) (net.Conn, error), dbUID string) error {
	var control error
	var probes sync.WaitGroup
	probes.Go(func() { control = probeIdentity(ctx, dial, conf.Prober, false) })
	err := probeIdentity(ctx, dial, conf.IdentityDatabase(dbUID), true)
	probes.Wait()

	switch {
	case err != nil:
		return err
	case errors.Is(control, postgresql.ErrOtherServer):
		return ErrAmbiguous
	}
	return control
}

// probeIdentity sends a startup packet, and returns nil if the server begins the expected authentication: by a
// cleartext password if cleartext is set, and by any other method otherwise.
func probeIdentity(
	ctx context.Context, dial func(context.Context) (net.Conn, error), database string, cleartext bool,
) error {
	conn, err := dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	if _, err := conn.Write(StartupPacket(conf.Prober, database)); err != nil {
		return fmt.Errorf("send a probe: %w", err)
	}
	data, err := ReadResponse(conn)

	switch response, message := ClassifyResponse(data); {
	case response == ResponseIncomplete:
		return errors.Join(errors.New("incomplete response to a probe"), err)
	case response == ResponseTooManyClients:
		return fmt.Errorf("%w: %s", ErrFull, message)
	case response == ResponseUnavailable:
		return fmt.Errorf("%w: %s", ErrNotAccepting, message)
	case data[0] == 'E' && response != ResponseRejected: // such as a failed fork
		return fmt.Errorf("error in response to a probe: %q", message)
	case data[0] != 'R', RequestsCleartextPassword(conn, data) != cleartext:
		return postgresql.ErrOtherServer
	}
	return nil
}

// A PeerSession is an idle session on another instance. It is not safe for concurrent use.
type PeerSession interface {
	// Ping returns the flush position of a primary, or 0 if the server has answered without one. After an error the
	// session can only be closed.
	Ping(ctx context.Context) (wal.LSN, error)
	// Close ends the session without waiting for the server.
	Close()
}
