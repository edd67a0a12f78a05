package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"stolon/tests/lib/harness"
)

const (
	// stormSize is the number of clients that log in at once.
	stormSize = 5000
	// stormTimeout is how long each of them waits. It exceeds the proxy's --hold-timeout.
	stormTimeout = 40 * time.Second
)

// The outcomes of a login that got no answer.
const (
	closed   = "closed"
	timedOut = "timed out"
)

// measureStorm compares the proxy with PostgreSQL alone, which has its default max_connections.
func measureStorm(t *harness.Script, results *table) {
	if !selected("storm") {
		return
	}
	c := startForPgbench(t, nil)
	results.add(fmt.Sprintf("of %d logins at once, without an answer", stormSize),
		storm(t, "stolon", c.Proxies[0].Port), "PostgreSQL", storm(t, "direct", c.Keepers[0].Port))
}

// storm lets stormSize clients log in at once over TLS while 16 sessions run queries, and returns how many got neither
// a session nor an error message. Each disconnects as soon as it has its session.
func storm(t *harness.Script, name, port string) (unanswered float64) {
	config, err := pgconn.ParseConfig(fmt.Sprintf("host=127.0.0.1 port=%s user=%s sslmode=require", port, user))
	if err != nil {
		t.Fatal(err)
	}
	queries := client("pgbench", port, "--select-only", "--no-vacuum", "--time=3600", "--client=16", "--jobs=2")
	if err := queries.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = queries.Process.Kill()
		_ = queries.Wait()
	}()
	time.Sleep(time.Second) // until they have logged in

	var mu sync.Mutex
	outcomes := map[string]int{}
	seconds := timed(func() {
		var clients sync.WaitGroup
		for range stormSize {
			clients.Go(func() {
				outcome := loginOutcome(config)
				mu.Lock()
				defer mu.Unlock()
				outcomes[outcome]++
			})
		}
		clients.Wait()
	})
	fmt.Printf("%d logins at once, %s: %.1f s, %v\n", stormSize, name, seconds, outcomes)
	return float64(outcomes[closed] + outcomes[timedOut])
}

func loginOutcome(config *pgconn.Config) string {
	ctx, cancel := context.WithTimeout(context.Background(), stormTimeout)
	defer cancel()

	conn, err := pgconn.ConnectConfig(ctx, config)
	if err == nil {
		_ = conn.Close(ctx)
		return "session"
	}
	if rejection, ok := errors.AsType[*pgconn.PgError](err); ok {
		return rejection.Message
	}
	if ctx.Err() != nil {
		return timedOut
	}
	if strings.Contains(err.Error(), "server refused TLS") {
		return "TLS declined" // the proxy has no certificate with which it could send its error
	}
	return closed
}
