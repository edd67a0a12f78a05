package postgresql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lib/pq"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgauth"
)

// ourName is the application_name of the keeper's own sessions.
const ourName = "stolon keeper"

// session is one superuser connection that lives from question to question. It
// is made when it is first needed and made again when it broke. Users of one
// session take turns.
type session struct {
	server pq.Config
	turn   chan struct{} // holds a token while the session is in use
	// passwords are tried one after the other.
	passwords func() []string
	// major is the server's version, which its settings depend on.
	major func(context.Context) (int, error)
	// hosts are tried one after the other; nil: only the server's.
	hosts func() []string
	// dial connects to one of them.
	dial func(ctx context.Context, host string) (net.Conn, error)
	// requireAuth lists the accepted authentication methods, as libpq's setting of this name.
	requireAuth string
	// dataDir is that of the instance here; "" for another one.
	dataDir string
	// databases are tried one after the other.
	databases []string
	// timeout ends each of its statements.
	timeout time.Duration

	// Of the one that has his turn.
	db       *sql.DB
	conn     *sql.Conn
	raw      net.Conn
	prepared map[string]*sql.Stmt // by their text, of this connection
}

// asker is a connection, or prepared statements of one.
type asker interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// planned asks what is asked again and again: PostgreSQL plans it once for each
// connection, which for its own views is most of the work.
type planned struct{ s *session }

func (p planned) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	stmt := p.s.prepared[query]
	if stmt == nil {
		var err error
		if stmt, err = p.s.conn.PrepareContext(ctx, query); err != nil {
			return nil, err
		}
		p.s.prepared[query] = stmt
	}
	return stmt.QueryContext(ctx, args...)
}

// localSession connects to the instance here: by a socket, where it needs no
// TLS, or else by its address.
func (i *Instance) localSession() (*session, error) {
	s, err := newSession(i.beside(privateSockets), i.o.Port, i.o.Superuser, i.superuserPasswords, i.o.RequestTimeout)
	if err != nil {
		return nil, err
	}
	s.server.SSLMode = pq.SSLModePrefer // pg_hba.conf may ask for TLS at the address
	s.major = i.majorVersion
	s.hosts = i.hosts
	s.dial = i.dialPostmaster
	// The kernel has identified the server. Its pg_hba.conf may still have the previous method of the
	// superuser, which the keeper must be able to replace.
	s.requireAuth = conf.AnyButCleartext
	s.dataDir = i.o.DataDir
	return s, nil
}

// majorVersion returns the major version of the programs, which is that of the server
// here and of those that data is copied from.
func (i *Instance) majorVersion(ctx context.Context) (int, error) {
	major, _, err := i.Version(ctx)
	return major, err
}

// sessionAt connects to the source as its user.
func (i *Instance) sessionAt(s Source) (*session, error) {
	out, err := newSession(s.Host, s.Port, s.User, func() []string { return []string{s.Password} }, i.o.RequestTimeout)
	if err != nil {
		return nil, err
	}
	out.major = i.majorVersion
	out.requireAuth = conf.RequireAuth(s.Method)
	out.dial = func(ctx context.Context, host string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, s.Port))
	}
	tls := s.TLS.Settings()
	out.server.SSLMode, out.server.SSLRootCert = pq.SSLMode(tls["sslmode"]), tls["sslrootcert"]
	out.server.SSLCert, out.server.SSLKey = tls["sslcert"], tls["sslkey"]
	return out, nil
}

// newSession makes a session that isn't connected yet; the caller says how it dials and
// what it requires of the server. What users set for all roles doesn't apply to it (settings.go).
func newSession(host, port, user string, passwords func() []string, timeout time.Duration) (*session, error) {
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("port %q is not a number from 0 to 65535", port)
	}
	return &session{
		turn:      make(chan struct{}, 1),
		passwords: passwords,
		databases: databases,
		timeout:   timeout,
		server: pq.Config{
			Host:               host,
			Port:               uint16(number),
			Database:           databases[0],
			User:               user,
			Passfile:           conf.NoPassfile,
			SSLSNI:             true,
			ConnectTimeout:     timeout,
			ApplicationName:    ourName,
			ClientEncoding:     "UTF8",
			MinProtocolVersion: "3.0",
			MaxProtocolVersion: "3.0",
		},
	}, nil
}

// do runs f with the connection when it is this caller's turn. When ctx ends,
// the connection is cut, so that even a server that is stopped can't hold the
// caller. f may run twice: when the connection from the time before turned out
// broken.
func (s *session) do(ctx context.Context, f func(context.Context, *sql.Conn) error) error {
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-s.turn }()

	old := s.conn != nil
	err := s.try(ctx, f)
	if old && s.conn == nil && ctx.Err() == nil && !s.isStopping() {
		err = s.try(ctx, f)
	}
	return err
}

// isStopping reports whether the server here has begun to stop, which is what broke the
// connection then. It would refuse another one, and log that.
func (s *session) isStopping() bool {
	if s.dataDir == "" {
		return false
	}
	file, err := readPostmasterFile(s.dataDir)
	return err == nil && file.status == "stopping"
}

func (s *session) try(ctx context.Context, f func(context.Context, *sql.Conn) error) error {
	if s.conn == nil {
		if err := s.connectAny(ctx); err != nil {
			return fmt.Errorf("connect to PostgreSQL at %s port %d: %w", s.server.Host, s.server.Port, err)
		}
	}
	raw := s.raw
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err := f(context.WithoutCancel(ctx), s.conn)
	if !stop() {
		s.disconnect()
		if err != nil {
			return fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		return nil
	}
	if breaks(err) {
		s.disconnect()
	}
	return err
}

func (s *session) connect(ctx context.Context, server pq.Config) error {
	major, err := s.major(ctx)
	if err != nil {
		return err
	}
	if server.Runtime == nil { // who logs in for replication may set nothing, and runs no queries
		server.Options = startupOptions(major, s.timeout)
	}
	policy, err := pgauth.ParsePolicy(s.requireAuth)
	if err != nil {
		return err
	}
	// The handshake has no context: its connection is cut when ctx ends.
	var raw atomic.Pointer[net.Conn]
	stop := context.AfterFunc(ctx, func() {
		if c := raw.Load(); c != nil {
			(*c).Close()
		}
	})
	defer stop()
	dial := func(context.Context, string, string) (net.Conn, error) {
		limited, cancel := context.WithTimeout(ctx, s.timeout)
		defer cancel()
		c, err := s.dial(limited, server.Host)
		if err != nil {
			return nil, err
		}
		raw.Store(&c)
		if ctx.Err() != nil {
			c.Close()
		}
		return c, nil
	}
	db := sql.OpenDB(pgauth.Connector{Config: server, Policy: policy, Dial: dial})
	db.SetMaxOpenConns(1)
	conn, err := db.Conn(context.WithoutCancel(ctx))
	if err != nil {
		db.Close()
		if c := raw.Load(); c != nil {
			(*c).Close()
		}
		return errors.Join(ctx.Err(), err)
	}
	s.db, s.conn, s.raw, s.prepared = db, conn, *raw.Load(), map[string]*sql.Stmt{}
	return nil
}

// leave ends the connection in order and waits until the server's process has ended,
// which is when it closes its side. The caller holds the session.
func (s *session) leave() {
	if s.conn != nil && s.raw.RemoteAddr().Network() == "unix" { // others may be encrypted
		_ = s.raw.SetDeadline(time.Now().Add(leaveLimit))
		if _, err := s.raw.Write([]byte{'X', 0, 0, 0, 4}); err == nil {
			_, _ = io.Copy(io.Discard, s.raw)
		}
	}
	s.disconnect()
}

// disconnect ends the connection, if there is one. The caller holds the session.
func (s *session) disconnect() {
	if s.conn == nil {
		return
	}
	_ = s.raw.SetReadDeadline(time.Now()) // lib/pq waits for answers when it closes statements
	s.conn.Close()
	s.db.Close()
	s.raw.Close()
	s.db, s.conn, s.raw, s.prepared = nil, nil, nil, nil
}

// breaks reports whether the connection is of no more use after err. Only an error that
// the server has answered with, and after which it went on, leaves it usable.
func breaks(err error) bool {
	if err == nil {
		return false
	}
	var answer *pq.Error
	if !errors.As(err, &answer) {
		return true
	}
	return answer.Severity == "FATAL" || answer.Severity == "PANIC" || answer.Code.Class() == "57"
}
