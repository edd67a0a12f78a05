//go:build integration

package transparency

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// A client makes trials on one server, and judges them.
type client struct {
	t          *testing.T
	server     server
	statements []statement
	// sessions are reused, so that an interruption could reach a later trial.
	sessions []*session
	trials   int
	// expectsCrash reports that the server is killed during the round, so that nothing can be inspected afterwards.
	expectsCrash bool

	mu sync.Mutex // guards what follows
	// acknowledged has the query committed of each statement that has returned success.
	acknowledged []string
	// seen counts the situations that the trials have reached.
	seen map[situation]int
}

// A session has the connection of the statement, and one for interrupting and inspecting it.
type session struct{ own, other *pgconn.PgConn }

type situation string

const (
	succeeded       situation = "a commit has succeeded"
	rolledBack      situation = "a transaction was rolled back"
	stopped         situation = "a statement with several commits was stopped"
	lastCommitWaits situation = "a statement's only commit was cancelled while it waited for a standby"
	someCommitWaits situation = "one of several commits was cancelled while it waited for a standby"
)

func newClient(t *testing.T, s server) *client {
	c := &client{t: t, server: s, statements: allStatements(t), seen: map[situation]int{}}
	if err := c.exec(c.connect(), schema); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *client) connect() *pgconn.PgConn {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, c.server.conninfo)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Conn().Close() })
	return conn
}

func (c *client) exec(conn *pgconn.PgConn, text string) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	return conn.Exec(ctx, text).Close()
}

// holds reports whether a query returns true.
func (c *client) holds(conn *pgconn.PgConn, query string) bool {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	result := conn.ExecParams(ctx, query, nil, nil, nil, nil).Read()
	if result.Err != nil && !c.expectsCrash {
		c.t.Errorf("%s: %v", query, result.Err)
	}
	return len(result.Rows) == 1 && string(result.Rows[0][0]) == "t"
}

// runRound prepares the trials, calls begin, and runs them concurrently.
func (c *client) runRound(trials []trial, begin func()) {
	for i := range trials {
		if i == len(c.sessions) {
			c.sessions = append(c.sessions, &session{own: c.connect(), other: c.connect()})
		}
		if s := c.sessions[i]; s.own.IsClosed() {
			s.own = c.connect()
		}

		c.trials++
		tr := &trials[i]
		for _, text := range []*string{&tr.before, &tr.text, &tr.committed, &tr.after} {
			*text = strings.ReplaceAll(*text, "$N", strconv.Itoa(c.trials))
		}
		c.prepare(c.sessions[i], *tr)
	}

	begin()
	var running sync.WaitGroup
	for i, tr := range trials {
		running.Go(func() { c.run(c.sessions[i], tr) })
	}
	running.Wait()
}

func (c *client) prepare(s *session, tr trial) {
	err := c.exec(s.own, tr.before)
	if err == nil && (tr.interruption == statementTimeout || tr.interruption == lockTimeout) {
		err = c.exec(s.own, fmt.Sprintf("set %s = %d", tr.interruption, tr.delay.Milliseconds()))
	}
	if err != nil {
		c.t.Fatalf("prepare %s: %v", tr.name, err)
	}
}

// run executes the statement, interrupts it, and judges the outcome.
func (c *client) run(s *session, tr trial) {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	statementEnded, endStatement := context.WithCancel(ctx)
	var interrupter sync.WaitGroup
	interrupter.Go(func() { c.interrupt(statementEnded, s, tr) })

	var err error
	if tr.extended {
		err = s.own.ExecParams(ctx, tr.text, nil, nil, nil, nil).Read().Err
	} else {
		err = s.own.Exec(ctx, tr.text).Close()
	}
	endStatement()
	interrupter.Wait()

	if err == nil && tr.committed != "" {
		c.mu.Lock()
		c.acknowledged = append(c.acknowledged, tr.committed)
		c.mu.Unlock()
	}
	if c.expectsCrash {
		return
	}

	if violation := errors.Join(c.judgeResult(s, tr, err), c.judgeNextStatement(s, tr)); violation != nil {
		c.t.Errorf("%s, with %s after %s: %v\n%s", tr.name, tr.interruption, tr.delay, violation, tr.text)
	}
	_ = c.exec(s.other, tr.after) // it may have nothing to do
}

// interrupt returns when the signal has been sent. PostgreSQL ignores one that arrives before the statement.
func (c *client) interrupt(statementEnded context.Context, s *session, tr trial) {
	if tr.interruption == statementTimeout || tr.interruption == lockTimeout {
		return
	}

	// In the extended protocol, a backend that is active may still be waiting for the next message.
	activity := fmt.Sprintf(" from pg_stat_get_activity(%d)", s.own.PID())
	hasBegun := "select state = 'active'" + activity
	if tr.extended {
		hasBegun = "select state = 'active' and backend_xid is not null" + activity
	}
	for statementEnded.Err() == nil && !c.holds(s.other, hasBegun) {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(tr.delay)

	if tr.interruption == cancelRequest {
		if err := s.own.CancelRequest(c.t.Context()); err != nil {
			c.t.Errorf("send a cancel request: %v", err)
		}
		return
	}
	waited := c.holds(s.other, "select "+string(tr.interruption)+"(pid) and wait_event = 'SyncRep'"+activity)
	switch {
	case !waited || tr.interruption == terminateBackend:
	case tr.committed != "":
		c.count(lastCommitWaits)
	default:
		c.count(someCommitWaits)
	}
}

// judgeResult returns what is wrong with the result of the statement, or nil.
func (c *client) judgeResult(s *session, tr trial, result error) error {
	reply, _ := errors.AsType[*pgconn.PgError](result)
	// Cancelled, lock not available, and a failed program: PostgreSQL signals the whole process group of a backend.
	isInterrupted := reply != nil && (reply.Code == "57014" || reply.Code == "55P03" || reply.Code == "38000")
	switch {
	case result != nil && tr.interruption == terminateBackend:
		return nil // the outcome of a session that ends is unknown
	case result != nil && !isInterrupted:
		return fmt.Errorf("it has failed for another reason: %w", result)
	case tr.committed == "" && result == nil:
		return errors.New("it has run to its end")
	case tr.committed == "":
		c.count(stopped)
		return nil
	}

	switch hasCommitted := c.holds(s.other, tr.committed); {
	case result == nil && hasCommitted:
		c.count(succeeded)
	case result == nil:
		return errors.New("it has returned success, and has not committed")
	case !hasCommitted:
		c.count(rolledBack)
	case c.server.cluster != nil: // PostgreSQL alone does that if it logs after the commit
		return fmt.Errorf("it has committed, and has returned %w", result)
	}
	return nil
}

// judgeNextStatement resets the session, and returns an error if the interruption has reached that statement.
func (c *client) judgeNextStatement(s *session, tr trial) error {
	if tr.interruption == terminateBackend {
		_ = s.own.Close(c.t.Context()) // the signal may not have taken effect yet
		return nil
	}

	for {
		start := time.Now()
		err := c.exec(s.own, "rollback; reset all; select pg_sleep(0.001)")
		hasTimedOut := tr.interruption == statementTimeout && time.Since(start) >= tr.delay && !s.own.IsClosed()
		if err == nil {
			return nil
		}
		if !hasTimedOut {
			return fmt.Errorf("the next statement has failed: %w", err)
		}
	}
}

func (c *client) count(s situation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen[s]++
}

// wantCoverage fails the test unless the trials have reached each situation that the server allows.
func (c *client) wantCoverage() {
	c.t.Logf("%d trials: %v", c.trials, c.seen)
	wanted := []situation{succeeded, rolledBack, stopped}
	if c.server.isSynchronous() {
		wanted = append(wanted, lastCommitWaits, someCommitWaits)
	}
	for _, s := range wanted {
		if c.seen[s] == 0 {
			c.t.Errorf("no trial has reached the situation that %s", s)
		}
	}
}
