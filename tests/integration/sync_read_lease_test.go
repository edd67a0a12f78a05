//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

const adminShutdown = "57P01"

// leaseCluster is a cluster with directClients whose commits never stop waiting for its only standby.
type leaseCluster struct {
	*harness.Cluster
	t               *testing.T
	master, standby *harness.Keeper
	app             harness.Server
	reads           map[string]harness.Read
}

func startLeaseCluster(t *testing.T) *leaseCluster {
	parameters := harness.Parameters(map[string]string{"max_prepared_transactions": "2"})
	spec := harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "failInterval": "60s", "pgParameters": parameters,
	})
	c := &leaseCluster{Cluster: harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec}), t: t}
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	c.master, c.standby = master, standbys[0]
	master.SQL().Query("create table written as select 1 as n")
	c.reads, c.app = harness.Reads(master.SQL()), master.SQL().Application()
	return c
}

func (c *leaseCluster) setDirectClients() {
	c.t.Helper()
	c.Patch(`{"directClients": true}`)
	c.AwaitDirectClients(waitTimeout)
}

// stopStandby returns when no read lease remains.
func (c *leaseCluster) stopStandby() (resume func()) {
	c.standby.SignalServer("walreceiver", unix.SIGSTOP)
	time.Sleep(cluster.ReadLease)
	return func() { c.standby.SignalServer("walreceiver", unix.SIGCONT) }
}

// startWaiting begins a read in a new session, and returns when that waits for the standby.
func (c *leaseCluster) startWaiting(read harness.Read) (*pgconn.PgConn, <-chan error) {
	c.t.Helper()
	conn, result := c.app.Open(), make(chan error, 1)
	go func() {
		_, err := read(c.t.Context(), conn)
		result <- err
	}()
	waitEvent := fmt.Sprint("select wait_event from pg_stat_activity where pid = ", conn.PID())
	c.master.SQL().AwaitQuery(waitTimeout, waitEvent, "SyncRep")
	return conn, result
}

func (c *leaseCluster) want(conn *pgconn.PgConn, statements, code string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	wantCode(c.t, statements, conn.Exec(ctx, statements).Close(), code)
}

// wantCode expects the error with that SQLSTATE, or none if it is "".
func wantCode(t *testing.T, what string, err error, code string) {
	t.Helper()
	if reply, ok := errors.AsType[*pgconn.PgError](err); ok && reply.Code == code || err == nil && code == "" {
		return
	}
	t.Errorf("%s: got the error %v, want %q", what, err, code)
}

func TestReadsWaitForTheStandbyOnlyWithDirectClients(t *testing.T) {
	t.Parallel()
	c := startLeaseCluster(t)
	const read = "select * from written"

	resume := c.stopStandby()
	c.want(c.app.Open(), read, "")
	resume()

	c.setDirectClients()
	withCursor, withLocalCommit := c.app.Open(), c.app.Open()
	c.want(withCursor, "declare c cursor with hold for "+read, "")
	c.want(withLocalCommit, "set synchronous_commit = local; begin; insert into written values (0)", "")
	resume = c.stopStandby()

	t.Log("Superusers don't wait, and neither do statements that read nothing.")
	c.master.SQL().Query(read)
	conn := c.app.Open()
	for _, statement := range []string{"begin", "set work_mem = '8MB'", "show work_mem", "rollback", "discard all"} {
		c.want(conn, statement, "")
	}

	t.Log("The wait ends like any other.")
	c.want(conn, "set statement_timeout = 100; "+read, queryCanceled)
	c.want(withCursor, "set statement_timeout = 100; fetch c", queryCanceled)
	cancelled, result := c.startWaiting(harness.ReadBy(read))
	if err := cancelled.CancelRequest(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantCode(t, "a cancelled read", <-result, queryCanceled)
	terminated, result := c.startWaiting(harness.ReadBy(read))
	c.master.SQL().Query(fmt.Sprintf("select pg_terminate_backend(%d)", terminated.PID()))
	wantCode(t, "a terminated read", <-result, adminShutdown)

	t.Log("Every kind of read waits, and so does a local commit.")
	results := map[string]<-chan error{}
	for name, read := range c.reads {
		_, results[name] = c.startWaiting(read)
	}
	committed := make(chan error, 1)
	go func() { committed <- withLocalCommit.Exec(t.Context(), "commit").Close() }()
	waitEvent := fmt.Sprint("select wait_event from pg_stat_activity where pid = ", withLocalCommit.PID())
	results["local commit"] = committed
	c.master.SQL().AwaitQuery(waitTimeout, waitEvent, "SyncRep")

	resume()
	for name, result := range results {
		wantCode(t, name, <-result, "")
	}
	c.want(cancelled, read, "")
	if c.master.Logged(0, "canceling wait for synchronous replication") {
		t.Error("PostgreSQL has logged a cancelled commit")
	}
}

// These sessions don't pass the usual checks at the beginning of a statement.
func TestUnusualSessionsWaitForTheReadLeaseUntilItIsTurnedOff(t *testing.T) {
	t.Parallel()
	c := startLeaseCluster(t)
	c.master.SQL().Query("alter role app replication")
	earlier := c.app.StartQuery("do 'begin loop perform pg_sleep(0.01) from written; commit; end loop; end'")
	c.setDirectClients()
	c.want(c.app.Open(), "begin; insert into written values (0); prepare transaction 'g'", "")
	c.stopStandby()
	su := c.master.SQL()
	su.AwaitQuery(waitTimeout, fmt.Sprint("select wait_event from pg_stat_activity where pid = ", earlier), "SyncRep")

	aborted := c.app.Open()
	c.want(aborted, "begin; set local no_such_parameter = 1", "42704")
	c.want(aborted, "prepare transaction 'rolled back'", "")

	if harness.MajorVersion(t) >= 14 {
		abandoned, _ := c.startWaiting(harness.ReadBy("select 1"))
		_ = abandoned.Conn().Close()
		su.AwaitQuery(waitTimeout, fmt.Sprint("select count(*) from pg_stat_activity where pid = ", abandoned.PID()), "0")
	}

	c.app = c.app.With("options=-csynchronous_commit=local")
	_, committed := c.startWaiting(harness.ReadBy("commit prepared 'g'"))
	c.app = c.app.With("replication=database")
	_, read := c.startWaiting(harness.ReadBy("select * from written"))
	c.PatchWithoutWaiting(`{"directClients": false}`)
	wantCode(t, "commit prepared", <-committed, "")
	wantCode(t, "the read of a replication connection", <-read, "")
}

// However many sessions read, they write one record for each lease, and an idle master writes none.
func TestReadLeaseIsShared(t *testing.T) {
	t.Parallel()
	c := startLeaseCluster(t)
	c.setDirectClients()
	su := c.master.SQL()
	recordsDuring := func(work func()) int {
		t.Helper()
		start := su.Query("select pg_current_wal_flush_lsn()")
		work()
		su.Query("insert into written values (0)")
		records, err := exec.Command(filepath.Join(harness.PGBin(), "pg_waldump"), "--path="+c.master.PGDir(),
			"--start="+start, "--end="+su.Query("select pg_current_wal_flush_lsn()")).CombinedOutput()
		if err != nil {
			t.Fatalf("pg_waldump: %v: %s", err, records)
		}
		return strings.Count(string(records), "desc: NOOP")
	}

	conns := []*pgconn.PgConn{c.app.Open(), c.app.Open(), c.app.Open()}
	if n := recordsDuring(func() { time.Sleep(2 * cluster.ReadLease) }); n != 0 {
		t.Errorf("idle sessions have written %d records", n)
	}
	began := time.Now()
	n := recordsDuring(func() {
		for time.Since(began) < 2*cluster.ReadLease {
			for _, conn := range conns {
				c.want(conn, "select * from written", "")
			}
		}
	})
	if most := int(time.Since(began)/cluster.ReadLease) + 1; n == 0 || n > most {
		t.Errorf("reads have written %d records, want 1 to %d", n, most)
	}
}

// A promotion waits for the read lease only if a process of the old master may remain.
func TestPromotionSkipsTheReadLeaseOfAStoppedMaster(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "directClients": true, "usePgrewind": true})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	c.AwaitDirectClients(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	const waits, ended = "waiting for the old master's read lease", "the old master's keeper has ended its read lease"

	change := func(what string, cause func(old *harness.Keeper)) (logged func(text string) bool) {
		t.Helper()
		c.AwaitHealthy(2*waitTimeout, 3)
		c.AwaitSynchronous(waitTimeout)
		old, standbys := c.Roles()
		old.AwaitProbed(waitTimeout, 2)
		marks := map[*harness.Keeper]int{standbys[0]: standbys[0].Mark(), standbys[1]: standbys[1].Mark()}
		began := time.Now()
		cause(old)
		master := c.AwaitNewMaster(waitTimeout, old)
		w.AwaitRows(t, waitTimeout, 5)
		t.Logf("%s: no commit for %s", what, w.Gap(began).Round(time.Millisecond))
		return func(text string) bool { return master.Logged(marks[master], text) }
	}

	if logged := change("switchover", func(*harness.Keeper) { c.Ctl("switchover", "--yes") }); logged(waits) {
		t.Error("a switchover has waited")
	}
	// A master that recovers quickly is not replaced. PostgreSQL doesn't start with a slot that has no state file.
	killForGood := func(old *harness.Keeper) {
		if err := os.Mkdir(filepath.Join(old.PGDir(), "pg_replslot", "damaged"), 0o755); err != nil {
			t.Fatal(err)
		}
		old.KillPostgres()
	}
	if logged := change("killed PostgreSQL", killForGood); logged(waits) && !logged(ended) {
		t.Error("the promotion has ignored the old master's keeper")
	}
	if logged := change("killed keeper too", (*harness.Keeper).KillBoth); logged(ended) {
		t.Error("a dead keeper has answered")
	}
	w.WantAll(t, c.Proxies[0].SQL())
}
