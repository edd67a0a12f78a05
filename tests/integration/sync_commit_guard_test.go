//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/commitguard"
	"stolon/tests/lib/harness"
)

const queryCanceled, lockNotAvailable = "57014", "55P03"

// newGuardedNode starts a primary with the commit guard, and with the table rows.
func newGuardedNode(t *testing.T, name string, parameters map[string]string) *node {
	n := newNode(t, name, postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.options.CommitGuard = true
	n.instance = n.another()
	n.must(n.dataDir.InitDB(short(t), postgresql.InitDBOptions{Superuser: "su"}))
	n.user = harness.Parameters(parameters)
	n.start(nil)
	if got := n.query("show " + commitguard.Parameter); got != "on" {
		t.Fatalf("%s is %q, want on", commitguard.Parameter, got)
	}
	n.query(makeTable)
	return n
}

// listStandby sets synchronous_standby_names, and returns when commits follow it.
func (n *node) listStandby(name string) {
	n.t.Helper()
	n.sync = name
	n.must(n.postmaster.Reload(short(n.t), n.config(nil)))
	n.query("checkpoint; checkpoint") // the checkpointer puts the list in force
}

// A backend is a session whose statements run in the background.
type backend struct {
	n    *node
	conn *pgconn.PgConn
}

func (n *node) connectBackend() backend {
	n.t.Helper()
	conn, err := pgconn.Connect(short(n.t), "user=su dbname=postgres sslmode=disable host=127.0.0.1 port="+n.options.Port)
	n.must(err)
	n.t.Cleanup(func() { _ = conn.Conn().Close() })
	return backend{n, conn}
}

func (b backend) start(statement string) <-chan error {
	result := make(chan error, 1)
	ctx := short(b.n.t)
	go func() { result <- b.conn.Exec(ctx, statement).Close() }()
	return result
}

// awaitActivity waits until a condition on the backend's row of pg_stat_activity holds.
func (b backend) awaitActivity(condition string) {
	b.n.t.Helper()
	query := fmt.Sprintf("select coalesce(%s, false) from pg_stat_activity where pid = %d", condition, b.conn.PID())
	b.n.await(condition, func() bool { return b.n.query(query) == "true" })
}

// hasHandledSignals reports whether no SIGINT or SIGTERM is pending in the backend.
func (b backend) hasHandledSignals() bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.conn.PID()))
	b.n.must(err)
	signals := map[string]uint64{}
	for line := range strings.Lines(string(status)) {
		var name string
		var mask uint64
		if _, err := fmt.Sscanf(line, "%s %x", &name, &mask); err == nil {
			signals[name] = mask
		}
	}
	return (signals["SigPnd:"]|signals["ShdPnd:"])&(1<<(unix.SIGINT-1)|1<<(unix.SIGTERM-1)) == 0
}

// wantError waits for the result of a statement.
func (b backend) wantError(statement string, result <-chan error, code string) {
	b.n.t.Helper()
	wantCode(b.n.t, statement, <-result, code)
}

// wantCancellable runs a statement that never ends, and cancels it once the condition holds.
func (b backend) wantCancellable(statement, condition string) {
	b.n.t.Helper()
	result := b.start(statement)
	b.awaitActivity("state = 'active' and " + condition)
	b.n.must(b.conn.CancelRequest(short(b.n.t)))
	b.wantError(statement, result, queryCanceled)
}

// installedLibraries returns those of the libraries that PostgreSQL has, for shared_preload_libraries.
func installedLibraries(t *testing.T, names ...string) string {
	var installed []string
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(harness.PGBin(), "../lib", name+".so")); err == nil {
			installed = append(installed, name)
		}
	}
	t.Logf("preloading %v of %v", installed, names)
	return strings.Join(installed, ",")
}

func TestCancelledCommitKeepsWaiting(t *testing.T) {
	t.Parallel()
	// These extensions use the same hooks as the guard.
	libraries := installedLibraries(t, "pg_stat_statements", "pgaudit", "pg_cron")
	n := newGuardedNode(t, "a", map[string]string{
		"shared_preload_libraries": libraries, "max_prepared_transactions": "5",
		"pgaudit.log": "ddl", "cron.use_background_workers": "on",
	})
	n.query(`create extension pg_stat_statements;
		create table numbers as select generate_series(1, 1000) as n;
		create table late (n int);
		create function cancel_self() returns trigger language plpgsql
			as 'begin return case when pg_cancel_backend(pg_backend_pid()) then new end; end';
		create constraint trigger late after insert on late initially deferred for each row execute function cancel_self()`)
	const parallel = "set parallel_setup_cost = 0; set parallel_tuple_cost = 0; set min_parallel_table_scan_size = 0"

	commits := []struct {
		before, commit string
		cancelsItself  bool
		hasWorkLeft    bool
		backend
		result <-chan error
	}{
		{commit: insert(1)},
		{before: "begin; " + insert(2), commit: "commit"},
		{before: "begin; " + insert(3), commit: "commit and chain"},
		{before: "begin; " + insert(-1), commit: "prepare transaction 'stays'"},
		{before: "begin; " + insert(4) + "; prepare transaction 'c'", commit: "commit prepared 'c'"},
		{before: "begin; " + insert(-2) + "; prepare transaction 'r'", commit: "rollback prepared 'r'"},
		{commit: "do 'begin " + insert(5) + "; commit; " + insert(-3) + "; end'", hasWorkLeft: true},
		{commit: "begin; " + insert(7) + "; commit; " + insert(-4), hasWorkLeft: true},
		{before: harness.StartThread(t), commit: insert(8)},
		{before: parallel, commit: "create table total as select sum(n) from numbers"},
		// The cancellation arrives after the last check for interrupts.
		{before: "begin; insert into late values (1); " + insert(6), commit: "commit", cancelsItself: true},
	}
	for i := range commits {
		c := &commits[i]
		c.backend = n.connectBackend()
		n.must(<-c.start(c.before))
	}

	n.listStandby("absent")
	for i := range commits {
		c := &commits[i]
		c.result = c.start(c.commit)
		c.awaitActivity("wait_event = 'SyncRep'")
		if !c.cancelsItself {
			n.must(c.conn.CancelRequest(short(t)))
		}
		n.await("the cancellation has reached "+c.commit, c.hasHandledSignals)
		c.awaitActivity("wait_event = 'SyncRep'")
	}
	if got := n.query(selectRows); got != "" {
		t.Errorf("the rows %q are visible without a standby", got)
	}

	n.listStandby("")
	for _, c := range commits {
		if c.hasWorkLeft {
			c.wantError(c.commit, c.result, queryCanceled)
		} else if err := <-c.result; err != nil {
			t.Errorf("%s: %v", c.commit, err)
		}
		n.must(<-c.start("select pg_sleep(0.01)")) // the cancellation doesn't reach a later statement
		c.wantCancellable("select pg_sleep(600)", "wait_event = 'PgSleep'")
	}
	if got, want := n.query(selectRows), "1 2 3 4 5 6 7 8"; got != want {
		t.Errorf("got the rows %q, want %q", got, want)
	}

	if n.query("select count(*) from pg_stat_statements where query like 'create table total%'") == "0" {
		t.Error("pg_stat_statements has not recorded a utility statement")
	}
	if strings.Contains(libraries, "pg_cron") {
		n.query("create extension pg_cron; select cron.schedule('@reboot', '" + insert(9) + "')")
		n.must(n.postmaster.Stop(short(t), postgresql.Fast))
		n.start(nil)
		n.await("the job of pg_cron has run", func() bool { return strings.HasSuffix(n.query(selectRows), "9") })
	}
}

func TestCommitGuardLeavesOtherWorkCancellable(t *testing.T) {
	t.Parallel()
	n := newGuardedNode(t, "a", nil)
	n.query(`create table deferred (n int);
		create function sleep() returns trigger language plpgsql as 'begin perform pg_sleep(600); return new; end';
		create constraint trigger sleep after insert on deferred initially deferred for each row execute function sleep()`)
	n.listStandby("absent")

	b := n.connectBackend()
	const sleeps = "wait_event = 'PgSleep'"
	b.wantCancellable("select pg_sleep(600)", sleeps)
	b.wantCancellable("insert into rows select 1 from pg_sleep(600)", sleeps)
	b.wantCancellable("insert into deferred values (1)", sleeps)
	b.wantCancellable("do 'begin loop commit; end loop; end'", "true")
	b.wantError("commit prepared", b.start("begin; savepoint s; commit prepared 'none'"), "25001")
	n.must(<-b.start("rollback to s"))
	b.wantCancellable("select pg_sleep(600)", sleeps)
	n.must(<-b.start("rollback"))
	n.must(<-b.start("set synchronous_commit = local"))
	b.wantCancellable("do 'begin for i in 1..1e9 loop insert into rows values (i); commit; end loop; end'",
		"exists (select from rows)")

	for name, end := range map[string]func(backend){
		"a SIGTERM whose sender has exited": func(b backend) {
			pid := int(b.conn.PID())
			n.must(unix.Kill(pid, unix.SIGSTOP))
			n.must(exec.Command("sh", "-c", fmt.Sprint("kill -TERM ", pid)).Run())
			n.must(unix.Kill(pid, unix.SIGCONT))
		},
		"a fast shutdown": func(backend) {
			n.must(n.postmaster.Stop(short(t), postgresql.Fast))
			n.start(nil)
			n.listStandby("absent")
		},
	} {
		b := n.connectBackend()
		result := b.start("insert into rows select least(min(n), 0) - 1 from rows")
		b.awaitActivity("wait_event = 'SyncRep'")
		end(b)
		if err := <-result; err == nil {
			t.Errorf("after %s the commit has succeeded without a standby", name)
		}
	}
}

// A watchdog terminates a commit that waits, and the application retries (protocol.md K45).
func TestRetryOfATerminatedCommitWaitsForTheStandby(t *testing.T) {
	t.Parallel()
	n := newGuardedNode(t, "a", nil)
	n.query("create unique index on rows (n)")
	sessions := map[int]backend{1: n.connectBackend(), 2: n.connectBackend()}
	n.must(<-sessions[2].start(harness.StartThread(t)))
	n.query(`create function terminate_self() returns trigger language plpgsql
			as 'begin return case when pg_terminate_backend(pg_backend_pid()) then new end; end';
		create constraint trigger late after insert on rows deferrable initially deferred
			for each row when (new.n = 3) execute function terminate_self()`)
	n.listStandby("absent")
	if err := <-n.connectBackend().start(insert(3)); err == nil {
		t.Error("a session that was terminated just before its commit has succeeded")
	}

	var retries []<-chan error
	for row, b := range sessions {
		b.start(insert(row))
		b.awaitActivity("wait_event = 'SyncRep'")
		n.query(fmt.Sprintf("select pg_terminate_backend(%d)", b.conn.PID()))
		n.await("the termination has arrived", b.hasHandledSignals)

		retry := n.connectBackend()
		retries = append(retries, retry.start(insert(row)+" on conflict do nothing"))
		retry.awaitActivity("wait_event = 'transactionid'")
	}
	if got := n.query(selectRows); got != "" {
		t.Errorf("the rows %q are visible without a standby", got)
	}

	n.listStandby("")
	for _, result := range retries {
		n.must(<-result)
	}
	for _, b := range sessions {
		exists := fmt.Sprintf("select count(*) from pg_stat_activity where pid = %d", b.conn.PID())
		n.await("the termination has taken effect", func() bool { return n.query(exists) == "0" })
	}
	if got := n.query(selectRows); got != "1 2" {
		t.Errorf("got the rows %q, want 1 2", got)
	}
}

// Only the first of 32 numbers writes WAL (protocol.md K50).
func TestNumberOfASequenceWaitsForTheStandby(t *testing.T) {
	t.Parallel()
	n := newGuardedNode(t, "a", nil)
	n.query(`create sequence s;
		create function draw() returns bigint language plpgsql as 'begin return nextval(''s''); end'`)
	prepared, unaffected := n.connectBackend(), n.connectBackend()
	n.must(<-unaffected.start("create temporary table own (n serial)"))
	n.must(<-unaffected.start("insert into own default values")) // its first use writes WAL for the catalogs
	n.must(<-prepared.start("prepare p as select nextval('s')"))
	n.listStandby("absent")
	n.must(<-unaffected.start("begin; select nextval('s'); rollback")) // it has written the record

	var results []<-chan error
	for b, statement := range map[backend]string{
		n.connectBackend(): "select nextval('s')", n.connectBackend(): "select draw()", prepared: "execute p",
		n.connectBackend(): "select txid_current(), nextval('s')",
		n.connectBackend(): "begin; savepoint a; select nextval('s'); rollback to a; commit",
	} {
		results = append(results, b.start(statement))
		b.awaitActivity("wait_event = 'SyncRep'")
	}
	for _, statement := range []string{
		"select last_value from s", "insert into own default values", "set synchronous_commit = local; select nextval('s')",
	} {
		t.Log("this must not wait:", statement)
		n.must(<-unaffected.start(statement))
	}

	n.listStandby("")
	for _, result := range results {
		n.must(<-result)
	}
}

// A statement locks its tables during its analysis, before the guard learns that it has begun.
func TestLockWaitAfterACommitOfTheSameQueryIsCancellable(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 14 {
		// Job all runs this.
		t.Skip("PostgreSQL 13 doesn't show the guard that wait")
	}
	n := newGuardedNode(t, "a", nil)
	owner, waiter := n.connectBackend(), n.connectBackend()
	n.must(<-owner.start("create table locked (); commit; begin; lock locked"))

	script := func(row int) string { return "begin; " + insert(row) + "; commit; select from locked" }
	waiter.wantCancellable(script(1), "wait_event = 'relation'")
	n.must(<-waiter.start("set lock_timeout = 50"))
	waiter.wantError("lock_timeout", waiter.start(script(2)), lockNotAvailable)
}

// A transaction with NOTIFY waits for the previous one's commit, after the guard has begun to hold signals back.
func TestCommitThatQueuesForNotifyIsRolledBackByItsTimeout(t *testing.T) {
	if harness.MajorVersion(t) < 14 {
		// Job all runs this.
		t.Skip("PostgreSQL 13 doesn't show the guard that wait, so the transaction commits")
	}
	t.Parallel()
	n := newGuardedNode(t, "a", nil)
	n.listStandby("absent")
	first, queued := n.connectBackend(), n.connectBackend()
	committed := first.start(insert(1) + "; notify rows")
	first.awaitActivity("wait_event = 'SyncRep'")

	queued.wantCancellable(insert(2)+"; notify rows", "wait_event = 'object'")
	queued.wantError("lock_timeout", queued.start("set lock_timeout = 50; "+insert(3)+"; notify rows"), lockNotAvailable)

	n.listStandby("")
	n.must(<-committed)
	if got := n.query(selectRows); got != "1" {
		t.Errorf("got the rows %q, want only 1", got)
	}
}

// The loader would split the library's path at the space and at the colon.
func TestServerCommandsDoNotInheritTheCommitGuard(t *testing.T) {
	for _, preload := range []string{"", "libm.so.6"} {
		t.Setenv("LD_PRELOAD", preload)
		output := filepath.Join(t.TempDir(), "preload")
		n := newGuardedNode(t, "a b:c", map[string]string{
			"archive_mode": "on", "archive_command": `echo "<$LD_PRELOAD>" >` + output,
		})
		n.query("select pg_switch_wal()")

		var got []byte
		n.await("a segment is archived", func() bool {
			got, _ = os.ReadFile(output)
			return len(got) > 0
		})
		if want := "<" + preload + ">\n"; string(got) != want {
			t.Errorf("archive_command has the LD_PRELOAD %q, want %q", got, want)
		}
	}
}

// The keeper first starts PostgreSQL without the guard, and then adopts it.
func TestStatusReportsAnInstanceWithoutTheCommitGuard(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: byDefault.with(nil),
		Keeper: func(k *harness.Keeper) { k.Flags = append(k.Flags, "--commit-guard=false") },
	})
	c.AwaitSynchronous(waitTimeout)
	master, _ := pair(c)
	const report = " runs without the commit guard"
	c.AwaitProblem(waitTimeout, "status", master.UID+report)
	c.AwaitProblem(waitTimeout, "status", "because its keeper has --commit-guard=false")

	for _, k := range c.Keepers {
		k.Kill()
		k.Flags = nil
		k.Start()
		c.AwaitHeartbeats(waitTimeout, k)
	}
	c.AwaitProblem(waitTimeout, "status", master.UID+report)
	c.Ctl("wait")
	if status := c.Ctl("status", "--format=json-v2"); !strings.Contains(status, "The master has no commit guard") {
		t.Errorf("the status doesn't qualify its promise: %s", status)
	}

	for _, k := range []*harness.Keeper{c.SyncStandby(), master} {
		c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl restart "+k.UID))
	}
	c.AwaitResolved(waitTimeout, "status", event.NoCommitGuard)
	c.AwaitSynchronous(waitTimeout)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show "+commitguard.Parameter, "on")
	}
}

// Clients that abandon their commits and reconnect take all connections, because each of those commits keeps waiting.
func TestAbandonedCommitsThatFillTheServerCauseNoFailover(t *testing.T) {
	t.Parallel()
	c := scenario{harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": 1,
		"pgParameters": harness.Parameters(map[string]string{"max_connections": "20"}),
	})}), t}
	c.AwaitSynchronous(waitTimeout)
	c.sql(makeTable + "; create role app login password 'app'; grant all on rows to app")
	master, standby := pair(c.Cluster)
	postmaster := master.Postmaster()
	standby.KillBoth()

	// The superuser's commits take the reserved connections too.
	abandoned := 0
	for _, client := range []harness.Server{c.Proxies[0].SQL().As("app", "app"), c.Proxies[0].SQL()} {
		harness.Await(t, waitTimeout, "the server is full for "+client.User, func() (string, bool) {
			conn, err := pgconn.Connect(t.Context(), client.ConnInfo())
			if err != nil {
				return err.Error(), strings.Contains(err.Error(), "53300")
			}
			abandoned++
			conn.Exec(t.Context(), insert(abandoned))
			harness.Await(t, waitTimeout, "the commit waits", func() (string, bool) {
				titles := master.ProcessTitles()
				return titles, strings.Count(titles, "INSERT waiting for") == abandoned
			})
			_ = conn.CancelRequest(t.Context()) // the count of waiting commits shows its effect
			_ = conn.Conn().Close()
			return fmt.Sprint(abandoned, " commits wait"), false
		})
	}
	c.AwaitRemedy(waitTimeout, "status", `"minSynchronousStandbys": 0`)
	harness.WantSameMaster(t, c.Cluster, 6*sleepInterval) // more than twice the failInterval

	// The standby could be elected as soon as it is back.
	standby.Start()
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", fmt.Sprint(abandoned))
	c.AwaitSynchronous(waitTimeout)
	c.insert(0)
	if now, _ := pair(c.Cluster); now != master || master.Postmaster() != postmaster {
		t.Errorf("the full master was replaced or restarted: %s", harness.Summary(c.Data()))
	}
}
