package client

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
)

// A connection is one established connection to a server.
type connection struct {
	db         *sql.DB
	conn       *sql.Conn
	raw        net.Conn
	statements map[string]*sql.Stmt // prepared statements, by their text
}

// connect logs in at the first host that reaches the server.
func (e endpoint) connect(ctx context.Context) (*connection, error) {
	var result error // the first error, unless a later one is a rejected login or a full server
	for _, host := range e.hosts() {
		for _, database := range e.databases {
			c, err := e.login(ctx, host, database)
			if err == nil {
				return c, nil
			}
			if postgresql.LoginOf(err).Failure == cluster.LoginNoFiles {
				return nil, err // another database would hide the damage
			}
			if result == nil || (isRejected(err) && !isRejected(result)) || (isFull(err) && isUnreachable(result)) {
				result = err
			}
			if ctx.Err() != nil || !isDatabaseUnavailable(err) {
				break
			}
		}

		tryNextHost := isUnreachable(result) || isRejected(result)
		if ctx.Err() != nil || !tryNextHost {
			break
		}
	}
	return nil, result
}

// login connects with the first password that the server accepts.
func (e endpoint) login(ctx context.Context, host, database string) (c *connection, err error) {
	// MD5 uses the password as it is. SCRAM uses its normalized form, which lib/pq doesn't compute.
	var passwords []string
	for _, password := range e.passwords() {
		passwords = append(passwords, password, saslPrep(password))
	}

	config := e.config
	config.Host = host
	config.Database = database
	for _, password := range slices.Compact(passwords) {
		config.Password = password
		if c, err = e.open(ctx, config); !isAuthenticationFailure(err) {
			break
		}
	}

	if errors.Is(err, pgwire.ErrAuthMethod) {
		return nil, &postgresql.LoginError{Failure: cluster.LoginRejected, Cause: fmt.Errorf(
			"%w; all keepers need the same --pg-su-auth-method and --pg-repl-auth-method, "+
				"and no other program may listen on PostgreSQL's port", err)}
	}
	if failure := classifyLoginError(err); failure != "" {
		return nil, &postgresql.LoginError{Failure: failure, Cause: err}
	}
	return c, err
}

// classifyLoginError returns "" unless err comes from a server that is neither starting nor stopping.
func classifyLoginError(err error) cluster.Cause {
	switch reply, ok := errors.AsType[*pq.Error](err); {
	case !ok || reply.Code == "57P03" || reply.Code == "57P01" || reply.Code == "57P02":
		return ""
	case lacksDatabaseFiles(reply):
		return cluster.LoginNoFiles
	case reply.Code == "42501" && namesDataFile(reply.Message): // a permission of the file system, not of the role
		return cluster.LoginFails
	case isAuthenticationFailure(err) || isDatabaseUnavailable(err):
		return cluster.LoginRejected
	case reply.Code == "53300": // too_many_connections
		return cluster.LoginFull
	case reply.Code.Class() == "58" || reply.Code.Class() == "XX": // system error, internal error
		return cluster.LoginBroken
	}
	return cluster.LoginFails
}

// open makes one connection attempt.
func (e endpoint) open(ctx context.Context, config pq.Config) (*connection, error) {
	major, _, err := e.programs.Version(ctx)
	if err != nil {
		return nil, err
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, e.timeout())
	// The replication role may not set these parameters, and runs no queries.
	if isReplication := config.Runtime != nil; !isReplication {
		config.Options = e.startupOptions(major)
	}

	// lib/pq's handshake ignores the context, so it is interrupted by closing the socket.
	var raw atomic.Pointer[net.Conn]
	closeRaw := func() {
		if c := raw.Load(); c != nil {
			_ = (*c).Close()
		}
	}
	defer context.AfterFunc(ctx, closeRaw)()
	dial := func(context.Context, string, string) (net.Conn, error) {
		dialCtx, cancel := context.WithTimeout(ctx, e.timeout())
		defer cancel()
		c, err := e.dial(dialCtx, config.Host)
		if err != nil {
			return nil, err
		}
		raw.Store(&c)
		if ctx.Err() != nil {
			closeRaw()
		}
		return c, nil
	}

	db := sql.OpenDB(pgwire.Connector{Config: config, Policy: e.authPolicy, RevocationFile: e.revocationFile, Dial: dial})
	db.SetMaxOpenConns(1)
	conn, err := db.Conn(context.WithoutCancel(ctx))
	if err != nil {
		_ = db.Close()
		closeRaw()
		return nil, errors.Join(ctx.Err(), err)
	}
	return &connection{db: db, conn: conn, raw: *raw.Load(), statements: map[string]*sql.Stmt{}}, nil
}

// QueryContext runs a query as a prepared statement. Planning is most of the cost of a query on the
// system views, so this pays off for queries that are repeated.
func (c *connection) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	statement := c.statements[query]
	if statement == nil {
		var err error
		if statement, err = c.conn.PrepareContext(ctx, query); err != nil {
			return nil, err
		}
		c.statements[query] = statement
	}
	return statement.QueryContext(ctx, args...)
}

// terminate sends a Terminate message and waits until the backend's exit has closed the socket. It does nothing on a
// TCP connection, which may be encrypted.
func (c *connection) terminate() {
	if c.raw.RemoteAddr().Network() != "unix" {
		return
	}
	_ = c.raw.SetDeadline(time.Now().Add(drainTimeout))
	if _, err := c.raw.Write([]byte{'X', 0, 0, 0, 4}); err == nil {
		_, _ = io.Copy(io.Discard, c.raw)
	}
}

// hasEnded reports whether the server has ended an idle session. It sends nothing: an idle backend writes only when it
// exits.
func (c *connection) hasEnded() bool {
	_ = c.raw.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := c.raw.Read(make([]byte, 1))
	_ = c.raw.SetReadDeadline(time.Time{})
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

func (c *connection) close() {
	_ = c.raw.SetReadDeadline(time.Now()) // lib/pq waits for replies when it closes statements
	_ = c.conn.Close()
	_ = c.db.Close()
	_ = c.raw.Close()
}

func isRejected(err error) bool { return errors.Is(err, postgresql.ErrLoginRejected) }

func isFull(err error) bool {
	failed, ok := errors.AsType[*postgresql.LoginError](err)
	return ok && failed.Failure == cluster.LoginFull
}

func isStatementTimeout(err error) bool {
	reply, ok := errors.AsType[*pq.Error](err)
	return ok && reply.Code == "57014" // query_canceled
}

func isAuthenticationFailure(err error) bool {
	var reply *pq.Error
	return errors.As(err, &reply) && reply.Code.Class() == "28"
}

// isDatabaseUnavailable reports whether the database doesn't exist, doesn't allow connections, or
// denies the user the CONNECT privilege.
func isDatabaseUnavailable(err error) bool {
	var reply *pq.Error
	if !errors.As(err, &reply) {
		return false
	}
	return reply.Code == "3D000" || reply.Code == "55000" || reply.Code == "42501"
}

// lacksDatabaseFiles reports whether a login has failed because the directory of an existing database is missing, or
// its PG_VERSION is missing or damaged (InitPostgres in postinit.c, ValidatePgVersion in miscinit.c). Both SQLSTATEs
// have other causes too, and the messages may be translated.
func lacksDatabaseFiles(reply *pq.Error) bool {
	lacksDirectory := reply.Code == "3D000" && namesDataFile(reply.Detail)
	return lacksDirectory || (reply.Code == "22023" && reply.Routine == "ValidatePgVersion")
}

// namesDataFile reports whether a text of the server has the path of a database's files, or of the shared catalogs.
func namesDataFile(text string) bool {
	return strings.Contains(text, "base/") || strings.Contains(text, "pg_tblspc/") || strings.Contains(text, "global/")
}

// acceptsNoConnections reports whether the server is starting, stopping or recovering from a crash.
func acceptsNoConnections(err error) bool {
	reply, ok := errors.AsType[*pq.Error](err)
	return ok && reply.Code == "57P03"
}

// isUnreachable reports whether no server was listening.
func isUnreachable(err error) bool {
	var opErr *net.OpError
	dialFailed := errors.As(err, &opErr) && opErr.Op == "dial"
	return dialFailed || errors.Is(err, os.ErrNotExist)
}
