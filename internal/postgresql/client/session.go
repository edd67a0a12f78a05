package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lib/pq"
	"golang.org/x/sync/semaphore"
)

// A queryFunc uses a connection. Its context is never canceled: a timeout closes the socket instead.
type queryFunc func(context.Context, *sql.Conn) error

// noQuery is the queryFunc of a caller that only wants to log in.
func noQuery(context.Context, *sql.Conn) error { return nil }

// A session is a connection that is opened on first use and reopened when it breaks. It serializes
// its users.
type session struct {
	endpoint endpoint
	// controlled is the local server if the keeper needs this session to control it, and otherwise nil.
	controlled *localServer

	lock        *semaphore.Weighted // guards what follows
	current     *connection         // nil while disconnected
	timeout     time.Duration       // the statement_timeout of current
	lockTimeout time.Duration       // the lock_timeout of current
	unaudited   bool                // read has turned pgaudit off in current
}

func newSession(e endpoint) *session { return &session{endpoint: e, lock: semaphore.NewWeighted(1)} }

// newControlSession returns a session that doesn't wait for a catalog that the replay of a standby has locked.
func (l *localServer) newControlSession(e endpoint) *session {
	s := newSession(e)
	s.controlled = l
	return s
}

// run is runWithoutTimeout, bounded by the endpoint's timeout.
func (s *session) run(ctx context.Context, f queryFunc) error {
	return s.useWithTimeout(ctx, s.withAudit(true, f))
}

// read is like run, for a periodic query that changes nothing. It keeps the query out of the audit log.
func (s *session) read(ctx context.Context, f queryFunc) error {
	return s.useWithTimeout(ctx, s.withAudit(false, f))
}

// runWithoutTimeout calls f as use does. Its statements are audited as configured, unless the endpoint is forSamples.
func (s *session) runWithoutTimeout(ctx context.Context, f queryFunc) error {
	return s.use(ctx, s.withAudit(true, f))
}

// withAudit returns a function that first restores the connection's setting of pgaudit, or turns it off.
func (s *session) withAudit(audit bool, f queryFunc) queryFunc {
	return func(ctx context.Context, conn *sql.Conn) error {
		if audit == s.unaudited {
			statement := "set " + noAudit
			if audit {
				statement = "reset " + auditParameter
			}
			if _, err := conn.ExecContext(ctx, statement); err != nil {
				return err
			}
			s.unaudited = !audit
		}
		return f(ctx, conn)
	}
}

// useWithTimeout is use, bounded by the endpoint's timeout.
func (s *session) useWithTimeout(ctx context.Context, f queryFunc) error {
	ctx, cancel := context.WithTimeout(ctx, s.endpoint.timeout())
	defer cancel()
	if s.controlled == nil {
		return s.use(ctx, f)
	}
	return s.controlled.unlessCatalogLocked(ctx, s.endpoint, func(ctx context.Context) error {
		return s.use(ctx, f)
	})
}

// use calls f with the connection. When ctx ends the socket is closed, so that even a
// frozen server can't block the caller. f is called a second time if an existing connection turns
// out to be broken.
func (s *session) use(ctx context.Context, f queryFunc) error {
	if err := s.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.lock.Release(1)

	reused := s.current != nil
	err := s.attempt(ctx, f)
	wasBroken := reused && s.current == nil
	// A server that is shutting down would reject a new connection, and log that.
	if wasBroken && ctx.Err() == nil && !s.endpoint.isStopping() {
		err = s.attempt(ctx, f)
	}
	return err
}

func (s *session) attempt(ctx context.Context, f queryFunc) error {
	timeout := s.endpoint.timeout()
	if s.current == nil {
		c, err := s.endpoint.connect(ctx)
		if err != nil {
			return fmt.Errorf("connect to PostgreSQL at %s port %d: %w", s.endpoint.config.Host, s.endpoint.config.Port, err)
		}
		s.current, s.timeout = c, timeout
		s.lockTimeout = 0
		s.unaudited = false
	}

	raw := s.current.raw
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	err := s.setTimeouts(context.WithoutCancel(ctx), timeout, s.endpoint.lockTimeout())
	if err == nil {
		err = f(context.WithoutCancel(ctx), s.current.conn)
	}
	if interrupted := !stop(); interrupted {
		s.disconnect()
		if err != nil {
			return fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		return nil
	}
	if breaksConnection(err) {
		s.disconnect()
	}
	return err
}

// setTimeouts changes the connection's statement_timeout and lock_timeout, unless it has these values.
func (s *session) setTimeouts(ctx context.Context, statement, lock time.Duration) error {
	if s.timeout == statement && s.lockTimeout == lock {
		return nil
	}
	set := fmt.Sprintf("%s; set lock_timeout = %d", setStatementTimeout(statement), lock.Milliseconds())
	if _, err := s.current.conn.ExecContext(ctx, set); err != nil {
		return err
	}
	s.timeout, s.lockTimeout = statement, lock
	return nil
}

func setStatementTimeout(timeout time.Duration) string {
	return fmt.Sprintf("set statement_timeout = %d", timeout.Milliseconds())
}

// closeGracefully is like disconnect, but waits for the backend to exit.
func (s *session) closeGracefully() {
	if s.current != nil {
		s.current.terminate()
	}
	s.disconnect()
}

// disconnect closes the connection, if there is one. The caller holds the lock or is the only user.
func (s *session) disconnect() {
	if s.current != nil {
		s.current.close()
		s.current = nil
	}
}

// breaksConnection reports whether a connection is unusable after err. It stays usable only after
// a non-fatal error from the server.
func breaksConnection(err error) bool {
	if err == nil {
		return false
	}
	var reply *pq.Error
	if !errors.As(err, &reply) {
		return true
	}
	// Severity is translated, so the SQLSTATEs that end a session count too: connection exception, operator
	// intervention, and the timeouts of a transaction.
	class := reply.Code.Class()
	endsSession := class == "08" || class == "57" || reply.Code == "25P03" || reply.Code == "25P04"
	return endsSession || reply.Severity == "FATAL" || reply.Severity == "PANIC"
}
