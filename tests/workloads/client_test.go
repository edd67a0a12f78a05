//go:build integration

package workloads

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"stolon/internal/mono"
	"stolon/tests/lib/harness"
)

// roundPause is the time between two rounds of a client. It keeps fast disks from being filled.
const roundPause = 200 * time.Millisecond

// An endpoint is what a client connects to.
type endpoint string

const (
	masterPort   endpoint = "the proxy"
	readPort     endpoint = "the read-only port"
	target       endpoint = "the target of the switchover"
	otherStandby endpoint = "the other standby"
)

// A client repeats a round on one session. It ends with its first error, which the observer judges.
type client struct {
	name      string
	endpoint  endpoint // masterPort by default
	database  string   // appDatabase by default
	superuser bool
	round     func(context.Context, *session) error

	// pause replaces roundPause.
	pause time.Duration
	// shortSessions makes the client open a new session for each round.
	shortSessions bool
	// retries makes the client continue after an error, which is still judged.
	retries bool
	// expects reports whether an error is part of the work. The client then continues. It may be nil.
	expects func(*run, error) bool
}

// times returns n such clients.
func (c client) times(n int) []client { return slices.Repeat([]client{c}, n) }

// statements returns a round that sends each of its arguments as one query. A "#" stands for the client's number.
func statements(queries ...string) func(context.Context, *session) error {
	return func(ctx context.Context, s *session) error { return s.exec(ctx, queries...) }
}

// A session is a client's connection.
type session struct {
	run    *run
	conn   *pgconn.PgConn
	number int // of the client, unique in the run
	rounds int // that the client has begun, including the current one
}

// serve runs the client until it fails or ctx ends.
func (r *run) serve(ctx context.Context, c client, number int) {
	s := &session{run: r, number: number}
	c.endpoint = cmp.Or(c.endpoint, masterPort)
	c.pause = cmp.Or(c.pause, roundPause)
	for {
		err := s.connectAndRepeat(ctx, c)
		isExpected := err == nil || (c.expects != nil && c.expects(r, err))
		if ctx.Err() != nil {
			return
		}
		if !isExpected {
			r.observer.recordError(c, err)
		}
		if !isExpected && !c.retries {
			return
		}
		mono.Sleep(ctx, c.pause)
	}
}

func (s *session) connectAndRepeat(ctx context.Context, c client) (err error) {
	if s.conn, err = pgconn.Connect(ctx, s.run.server(c).ConnInfo()); err != nil {
		return err
	}
	defer s.conn.Close(ctx)

	for {
		s.rounds++
		if err := c.round(ctx, s); err != nil || c.shortSessions {
			return err
		}
		if !mono.Sleep(ctx, c.pause) {
			return nil
		}
	}
}

// server returns the address and the credentials of a client.
func (r *run) server(c client) harness.Server {
	server := r.site.Proxies[0].SQL()
	switch c.endpoint {
	case readPort:
		server.Port = r.site.readPort
	case target:
		server = r.target.SQL()
	case otherStandby:
		server = r.otherStandby.SQL()
	case masterPort:
	}

	if !c.superuser {
		server = server.As(appRole, appPassword)
	}
	return server.With("connect_timeout=120 application_name=" + c.name + " dbname=" + cmp.Or(c.database, appDatabase))
}

// exec sends each query, and records the commits of rows.
func (s *session) exec(ctx context.Context, queries ...string) error {
	for _, query := range queries {
		query = strings.ReplaceAll(query, "#", fmt.Sprint(s.number))
		results, err := s.conn.Exec(ctx, query).ReadAll()
		if err != nil {
			return fmt.Errorf("%.60s: %w", query, err)
		}

		const idle = 'I'
		tag := results[len(results)-1].CommandTag
		if s.conn.TxStatus() == idle && (tag.Insert() || tag.Update() || strings.HasPrefix(tag.String(), "COMMIT")) {
			s.run.observer.recordCommit()
		}
	}
	return nil
}

// copyFrom commits the rows with COPY.
func (s *session) copyFrom(ctx context.Context, table string, rows io.Reader) error {
	if _, err := s.conn.CopyFrom(ctx, rows, "copy "+table+" from stdin"); err != nil {
		return fmt.Errorf("copy to %s: %w", table, err)
	}
	s.run.observer.recordCommit()
	return nil
}

// program runs a client program of PostgreSQL, and discards its output.
func (s *session) program(ctx context.Context, server harness.Server, name string, args ...string) error {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, filepath.Join(s.run.site.conditions.pgBin(), name), args...)
	cmd.Env = append(cmd.Environ(),
		"PGHOST="+server.Host, "PGPORT="+server.Port, "PGUSER="+server.User, "PGPASSWORD="+server.Password)
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, &stderr)
	}
	return nil
}

// The SQLSTATEs that clients may expect.
const (
	recoveryConflict   = "40001"
	tooManyConnections = "53300"
	queryCanceled      = "57014"
	adminShutdown      = "57P01"
)

// hasCode reports whether err is an error of PostgreSQL with one of the SQLSTATEs.
func hasCode(err error, codes ...string) bool {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.Contains(codes, pgErr.Code)
}
