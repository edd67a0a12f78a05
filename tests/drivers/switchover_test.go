//go:build integration

package drivers

import (
	"bufio"
	"context"
	_ "embed"
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

var (
	//go:embed testdata/Hikari.java
	hikariSource string
	//go:embed testdata/client.py
	pythonSource string
)

// outcomes records what one driver's client was told about each of its transactions. Each inserts a row with its ID.
type outcomes struct {
	mu        sync.Mutex
	committed []string
	failed    map[string]string // the errors by ID
}

// record takes a line of a client: "ok ID" or "error ID MESSAGE".
func (o *outcomes) record(line string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	outcome, rest, _ := strings.Cut(line, " ")
	id, message, _ := strings.Cut(rest, " ")
	if outcome == "ok" {
		o.committed = append(o.committed, id)
	} else {
		o.failed[id] = message
	}
}

// of returns a transaction's error, which is empty after a success, and whether the client has reported either.
func (o *outcomes) of(id string) (message string, reported bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	message, failed := o.failed[id]
	return message, failed || slices.Contains(o.committed, id)
}

func (o *outcomes) commits() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.committed)
}

// startClient starts a program that prints the lines that record takes.
func startClient(t *testing.T, program string, args ...string) *outcomes {
	t.Helper()
	o := &outcomes{failed: map[string]string{}}
	o.recordFrom(t, exec.Command(program, args...))
	return o
}

// recordFrom starts the command, and records the lines that it prints.
func (o *outcomes) recordFrom(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var reader sync.WaitGroup
	t.Cleanup(reader.Wait)
	start(t, cmd)
	reader.Go(func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			o.record(lines.Text())
		}
	})
}

// startPgx starts two clients that wait for one row lock. Only one of them uses transaction blocks.
func startPgx(t *testing.T, name, host, port, sslmode string) *outcomes {
	t.Helper()
	address := fmt.Sprintf("postgresql://%s@%s:%s/postgres?sslmode=%s&default_query_exec_mode=simple_protocol",
		url.UserPassword(harness.Superuser, harness.SuperuserPassword), host, port, sslmode)
	const statement = "with u as (update counter set n = n + 1) insert into transactions values ('%s')"

	pool, err := pgxpool.New(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)

	o := &outcomes{failed: map[string]string{}}
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for i, statements := range [][]string{{statement}, {"begin", statement, "commit"}} {
		clients.Go(func() { runPgx(t.Context(), pool, fmt.Sprint(name, i), statements, o) })
	}
	return o
}

func runPgx(ctx context.Context, pool *pgxpool.Pool, name string, statements []string, o *outcomes) {
	for n := 0; ctx.Err() == nil; n++ {
		time.Sleep(10 * time.Millisecond)
		id := fmt.Sprint(name, "-", n)
		err := pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
			for _, statement := range statements {
				if _, err := conn.Exec(ctx, strings.ReplaceAll(statement, "%s", id)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			o.record(fmt.Sprint("error ", id, " ", err))
			continue
		}
		o.record("ok " + id)
	}
}

func TestSwitchoversLeaveNoCommitInDoubt(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.Options{Proxies: 2})
	first, second := c.Proxies[0].SQL(), c.Proxies[1].SQL()
	first.Query("create table transactions (id text primary key)")
	first.Query("create table counter as select 0 as n")
	bouncerPort, _ := startPgBouncer(t, c.Proxies[1])

	const jars = "/usr/share/java/postgresql.jar:/usr/share/java/HikariCP.jar:" +
		"/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-nop.jar"
	python := servers.TempFile(t, "client.py", pythonSource)
	drivers := map[string]*outcomes{
		"HikariCP": startClient(t, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", jars,
			servers.TempFile(t, "Hikari.java", hikariSource), first.Host, first.Port),
		"asyncpg":    startClient(t, "/usr/bin/python3", python, "asyncpg", second.Host, second.Port),
		"SQLAlchemy": startClient(t, "/usr/bin/python3", python, "sqlalchemy", first.Host, first.Port),
		"pgxpool":    startPgx(t, "pgx", first.Host, first.Port, "require"),
		"PgBouncer":  startPgx(t, "pgbouncer", "127.0.0.1", bouncerPort, "disable"),
	}

	var drains []time.Duration
	for range 50 {
		awaitCommits(t, drivers)
		drains = append(drains, switchOver(t, c))
	}
	awaitCommits(t, drivers)
	t.Logf("drain: median %s, longest %s", harness.Median(drains), slices.Max(drains))

	for name, o := range drivers {
		o.mu.Lock() // a transaction that has ended is in the table, or never will be
		stored := map[string]bool{}
		for id := range strings.SplitSeq(first.Query("select string_agg(id, ',') from transactions"), ",") {
			stored[id] = true
		}
		for id, message := range o.failed {
			if stored[id] {
				t.Errorf("%s: %s has committed, but its client got: %s", name, id, message)
			}
		}
		if i := slices.IndexFunc(o.committed, func(id string) bool { return !stored[id] }); i >= 0 {
			t.Errorf("%s: %s was acknowledged, but is lost", name, o.committed[i])
		}
		t.Logf("%s: %d commits, %d errors", name, len(o.committed), len(o.failed))
		if len(o.failed) == 0 {
			t.Errorf("%s: no switchover has interrupted it", name)
		}
		o.mu.Unlock()
	}
}

// awaitCommits waits until every driver has committed again.
func awaitCommits(t *testing.T, drivers map[string]*outcomes) {
	t.Helper()
	before := map[string]int{}
	for name, o := range drivers {
		before[name] = o.commits()
	}
	harness.Await(t, waitTimeout, "every driver commits", func() (string, bool) {
		for name, o := range drivers {
			if o.commits() == before[name] {
				return name + " doesn't", false
			}
		}
		return "", true
	})
}
