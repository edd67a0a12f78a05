package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"stolon/internal/status"
)

// AwaitDirectClients waits until the status says that directClients is in force.
func (c *Cluster) AwaitDirectClients(timeout time.Duration) {
	c.t.Helper()
	AwaitEvery(c.t, 500*time.Millisecond, timeout, "directClients is in force", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format", "json-v2")
		var s struct{ DirectClients status.DirectClients }
		return out, json.Unmarshal([]byte(out), &s) == nil && s.DirectClients == status.DirectClientsProtected
	})
}

// Application creates a role that is no superuser, with all privileges on the existing tables, and returns a copy that
// connects as that role.
func (s Server) Application() Server {
	s.t.Helper()
	s.Query("create role app login password 'app'; grant all on all tables in schema public to app")
	return s.As("app", "app")
}

// Open returns a session that stays open until the test ends. It reports each notice and warning as an error of the
// test.
func (s Server) Open() *pgconn.PgConn {
	s.t.Helper()
	config, err := pgconn.ParseConfig(s.dsn())
	if err != nil {
		s.t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if !strings.HasPrefix(n.Code, "57P") { // the server shuts down
			s.t.Errorf("port %s: %s: %s", s.Port, n.Severity, n.Message)
		}
	}
	conn, err := pgconn.ConnectConfig(s.t.Context(), config)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Conn().Close() })
	return conn
}

// A Read returns the greatest number in the table of a Writer.
type Read func(ctx context.Context, conn *pgconn.PgConn) (string, error)

// Reads returns each way in which a client can get a row that is current. It creates a function for one of them.
func Reads(s Server) map[string]Read {
	const query = "select max(n) from written"
	s.Query("create function last_written() returns int language sql as '" + query + "'")
	function, err := strconv.Atoi(s.Query("select 'last_written'::regproc::oid"))
	if err != nil {
		s.t.Fatal(err)
	}

	return map[string]Read{
		"query":  ReadBy(query),
		"cursor": ReadBy("begin; declare c cursor for " + query + "; fetch c; end"),
		"local":  ReadBy("set synchronous_commit = off; " + query),
		"extended protocol": func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
			result := conn.ExecParams(ctx, query, nil, nil, nil, nil).Read()
			return firstValue([]*pgconn.Result{result}), result.Err
		},
		"copy": func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
			var rows strings.Builder
			if _, err := conn.CopyTo(ctx, &rows, "copy written to stdout"); err != nil {
				return "", err
			}
			numbers := strings.Fields(rows.String())
			return numbers[len(numbers)-1], nil
		},
		"fast path": func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
			return callFunction(ctx, conn, uint32(function))
		},
	}
}

// ReadBy returns the Read that sends the statements as one query.
func ReadBy(statements string) Read {
	return func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
		results, err := conn.Exec(ctx, statements).ReadAll()
		return firstValue(results), err
	}
}

func firstValue(results []*pgconn.Result) string {
	for _, result := range results {
		if len(result.Rows) > 0 {
			return string(result.Rows[0][0])
		}
	}
	return ""
}

// callFunction uses the fast-path interface, with which drivers read large objects.
func callFunction(ctx context.Context, conn *pgconn.PgConn, function uint32) (value string, err error) {
	conn.Frontend().Send(&pgproto3.FunctionCall{Function: function})
	if err := conn.Frontend().Flush(); err != nil {
		return "", err
	}
	for {
		message, receiveErr := conn.ReceiveMessage(ctx)
		switch m := message.(type) {
		case nil:
			return "", errors.Join(err, fmt.Errorf("receive the result: %w", receiveErr))
		case *pgproto3.FunctionCallResponse:
			value = string(m.Result)
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.ReadyForQuery:
			return value, err
		}
	}
}
