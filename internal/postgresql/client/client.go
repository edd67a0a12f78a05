// Package client runs the keeper's SQL, on the local PostgreSQL server and on its peers.
//
// Start with Client. session.go and connect.go manage connections; the other files hold the
// queries, by subject.
package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
)

// drainTimeout bounds the wait for each session to become idle and close before a shutdown.
const drainTimeout = 100 * time.Millisecond

// maxChecks exceeds the number of concurrent callers of runCheck.
const maxChecks = 16

// errNotReady is returned instead of connecting to a server that would reject the connection and
// log a fatal error.
var errNotReady = errors.New("PostgreSQL is starting up or shutting down")

// Client is the superuser's client of one local instance. Its methods may be called concurrently.
// Each query is bounded by the request timeout, unless the method says otherwise.
type Client struct {
	log     *zap.Logger
	dataDir string
	local   endpoint
	server  *localServer
	// commitGuard is proc.Options.CommitGuard.
	commitGuard bool

	shared  *session // for everything else, and for Sample on a full server
	sampler *sampler // has its own session, so that no other query delays a sample
	tester  *commitTester
	// checks counts the connections of runCheck. Suspend acquires its whole capacity.
	checks *semaphore.Weighted

	// conflict is the last one that CancelRecoveryConflicts has found, and conflictSince when it first did. canceledAt is
	// when it first signaled each transaction that it last found. They are guarded by shared.lock.
	conflict      replayWait
	conflictSince time.Time
	canceledAt    map[clientBackend]time.Time
	// terminatedAt is when TerminateClients first signaled each backend that it last found. shared.lock guards it too.
	terminatedAt map[clientBackend]time.Time
}

// New returns a client of the instance. It connects on first use.
func New(o proc.Options, tracker *proc.Tracker, programs *proc.Runner) (*Client, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.WithDefaults()

	server := &localServer{
		dataDir:    o.DataDir,
		sockets:    proc.NewSocketLayout(o),
		tracker:    tracker,
		minTimeout: o.RequestTimeout,
		passwords:  []string{o.SuperuserPassword},
	}
	local, err := localEndpoint(o, server, programs)
	if err != nil {
		return nil, err
	}
	walDir := pgwal.Of(o.DataDir)
	tester := &commitTester{session: newSession(local)}
	return &Client{
		log:     o.Log,
		dataDir: o.DataDir,
		local:   local,
		server:  server,
		shared:  server.newControlSession(local),
		sampler: &sampler{
			session:  server.newControlSession(local.forSamples()),
			config:   datadir.ConfigOf(o.DataDir),
			walDir:   walDir,
			files:    walFiles{dataDir: o.DataDir, dir: walDir},
			optional: optionalParts{testXID: &tester.xid},
			testPID:  &tester.pid,
		},
		tester:      tester,
		commitGuard: o.CommitGuard,
		checks:      semaphore.NewWeighted(maxChecks),
	}, nil
}

// SetPassword sets the superuser's password for new local connections. If the server rejects that password, the last
// few passwords are tried. A standby's roles change only when it replays the primary's change, and an operator may
// correct a password before then.
func (c *Client) SetPassword(password string) { c.server.addPassword(password) }

// SetRequestTimeout sets the timeout of each query, unless Options.RequestTimeout is higher.
func (c *Client) SetRequestTimeout(timeout time.Duration) { c.server.specTimeout.Store(int64(timeout)) }

// Close closes the client's connections. The server keeps running.
func (c *Client) Close() {
	for _, s := range []*session{c.sampler.session, c.shared, c.tester.session} {
		_ = s.lock.Acquire(context.Background(), 1) // fails only if the context ends
		s.disconnect()
		if s == c.sampler.session {
			c.sampler.files.listings.Wait()
		}
		s.lock.Release(1)
	}
}

// Suspend closes the persistent connections gracefully, waits for those of running checks, and opens no connection for
// sessions or checks until resume is called. Use Suspend around a shutdown request: the server logs a fatal error for
// each connection that it terminates or rejects. A connection that stays busy is left open.
func (c *Client) Suspend() (resume func()) {
	var releases []func()
	acquire := func(lock *semaphore.Weighted, n int64) bool {
		ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
		defer cancel()
		if lock.Acquire(ctx, n) != nil {
			return false
		}
		releases = append(releases, func() { lock.Release(n) })
		return true
	}

	acquire(c.checks, maxChecks)
	for _, s := range []*session{c.sampler.session, c.shared, c.tester.session} {
		if acquire(s.lock, 1) {
			s.closeGracefully()
		}
	}
	return func() {
		for _, release := range releases {
			release()
		}
	}
}

// runCheck runs f on a new connection to the local server, for a background task that may coincide with a shutdown.
func (c *Client) runCheck(ctx context.Context, e endpoint, f queryFunc) error {
	if err := c.checks.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.checks.Release(1)
	if file, err := proc.ReadPIDFile(c.dataDir); err == nil && file.PID != 0 && !c.server.tracker.IsReady(file) {
		return errNotReady
	}

	s := newSession(e)
	defer s.closeGracefully()
	return s.run(ctx, f)
}

// checkpointFlushesUnlogged is the first major version with CHECKPOINT (FLUSH_UNLOGGED).
const checkpointFlushesUnlogged = 19

// Checkpoint runs CHECKPOINT and waits for it, without a timeout. If unlogged is set, PostgreSQL 19
// and later also flush unlogged relations, which the shutdown checkpoint would have to do otherwise.
func (c *Client) Checkpoint(ctx context.Context, unlogged bool) error {
	err := checkpoint(ctx, c.local, unlogged)
	if isFull(err) {
		err = c.shared.checkpoint(ctx, unlogged)
	}
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	return nil
}

// checkpoint uses a dedicated connection, because a checkpoint can take a long time.
func checkpoint(ctx context.Context, e endpoint, unlogged bool) error {
	s := newSession(e)
	defer s.disconnect()
	return s.checkpoint(ctx, unlogged)
}

func (s *session) checkpoint(ctx context.Context, unlogged bool) error {
	return s.runWithoutTimeout(ctx, func(ctx context.Context, conn *sql.Conn) error {
		if _, err := conn.ExecContext(ctx, "set statement_timeout = 0"); err != nil {
			return err
		}
		major, _, err := s.endpoint.programs.Version(ctx)
		if err != nil {
			return err
		}

		statement := "checkpoint"
		if unlogged && major >= checkpointFlushesUnlogged {
			statement = "checkpoint (flush_unlogged)"
		}
		_, err = conn.ExecContext(ctx, statement)
		_, resetErr := conn.ExecContext(ctx, setStatementTimeout(s.timeout))
		return errors.Join(err, resetErr)
	})
}
