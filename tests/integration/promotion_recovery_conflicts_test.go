//go:build integration

package integration

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/tests/lib/harness"
)

// A conflict is a transaction on a standby that replay waits for.
type conflict struct {
	setup string // on the master, before the reader begins; may be empty
	read  string // on the standby, from table old
	idle  bool   // when that is done; else it takes long
	deed  string // on the master, once,
	again string // and until replay waits
	wait  string // what PostgreSQL's recovery says that it waits for
	// disguised makes an ordinary user read, with the keeper's application_name.
	disguised bool
	// untracked turns track_activities off for the reader.
	untracked bool
	// meanwhile is called before the deed, unless it is nil.
	meanwhile func(standby *harness.Keeper)
}

// vacuumed returns a conflict with VACUUM, which removes no rows while an older transaction runs on
// the master.
var vacuumed = conflict{
	read:  "select count(*), pg_sleep(600) from old",
	deed:  "delete from old",
	again: "vacuum old",
	wait:  "RecoveryConflictSnapshot",
}

// conflicting starts a cluster of two whose standby's replay waits indefinitely for a transaction.
func conflicting(t *testing.T, x conflict) (c *harness.Cluster, w *harness.Writer, master, standby *harness.Keeper) {
	t.Helper()
	var reading sync.WaitGroup
	t.Cleanup(reading.Wait) // at the latest when the instance ends, which is before
	c = harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(
			map[string]string{"max_standby_streaming_delay": "-1", "max_standby_archive_delay": "-1"},
		),
	})})
	master, standbys := c.Roles()
	standby = standbys[0]
	master.SQL().Query("create table old (n int)")
	master.SQL().Query("insert into old select generate_series(1, 1000)")
	if x.setup != "" {
		master.SQL().Query(x.setup)
	}
	reader := standby.SQL()
	if x.disguised {
		master.SQL().Query("create role reader login password 'x'; grant select on old to reader")
		reader = reader.As("reader", "x").With("application_name='stolon keeper'")
	}
	if x.untracked {
		reader = reader.With("options='-c track_activities=off'")
	}
	c.AwaitCaughtUp(waitTimeout, master, standby)
	if x.idle {
		reader.Hold(x.read)
	} else {
		reading.Go(func() { _, _ = reader.Try(5*time.Minute, x.read) }) // it is ended
		isReading := "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
		if x.untracked { // PostgreSQL 13 shows no wait event then
			isReading = "select count(*) from pg_locks where relation = 'old'::regclass"
		}
		standby.SQL().AwaitQuery(waitTimeout, isReading, "1")
	}
	if x.meanwhile != nil {
		x.meanwhile(standby)
	}
	master.SQL().Query(x.deed)
	harness.Await(t, waitTimeout, "replay waits for "+x.wait, func() (string, bool) {
		master.SQL().Query(x.again)
		observed := standby.SQL().Query("select wait_event from pg_stat_activity where backend_type = 'startup'")
		return observed, observed == x.wait
	})
	w = harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	return c, w, master, standby
}

// A switchover terminates a transaction that blocks replay on the target, and none of those that don't.
func TestSwitchoverCancelsRecoveryConflicts(t *testing.T) {
	t.Parallel()
	bufferPin := "BufferPin"
	if harness.MajorVersion(t) >= 19 {
		bufferPin = "BufferCleanup"
	}
	for name, x := range map[string]conflict{
		"a query of removed rows": vacuumed,
		"an idle transaction": {
			read: "begin isolation level repeatable read; select count(*) from old", idle: true,
			deed: vacuumed.deed, again: vacuumed.again, wait: vacuumed.wait,
		},
		"a query without track_activities": {
			read: vacuumed.read, untracked: true,
			deed: vacuumed.deed, again: vacuumed.again, wait: vacuumed.wait,
		},
		"a lock of a statement that ignores cancellations": {
			read: `begin; select count(*) from old;
				do $$ begin loop begin perform pg_sleep(600); exception when query_canceled then end; end loop; end $$`,
			deed: "alter table old add m int", again: "select 1", wait: "relation",
		},
		"a cursor that pins a page": {
			setup: "delete from old where n > 2",
			read:  "begin; declare c cursor for select * from old; fetch c", idle: true,
			deed: "select 1", again: vacuumed.again, wait: bufferPin,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const report = "select pg_sleep(600) as report"
			active := map[string]int{}
			x.meanwhile = func(standby *harness.Keeper) {
				active["a report in another database"] = standby.SQL().With("dbname=template1").StartQuery(report)
			}
			c, w, master, standby := conflicting(t, x)
			active["a later report"] = standby.SQL().StartQuery(report)
			idle := map[string]int{"a later transaction": standby.SQL().StartQuery("begin")}

			at := time.Now()
			output := c.Ctl("switchover", "--yes", "--to="+standby.UID)
			if !strings.Contains(output, "switched over from keeper "+master.UID+" to keeper "+standby.UID) {
				t.Errorf("stolonctl printed %q", output)
			}
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s without an acknowledgement", w.Gap(at).Round(time.Millisecond))
			wantBackends(t, standby, "active", active)
			wantBackends(t, standby, "idle in transaction", idle)
			wantNoStandstill(t, standby)
			c.AwaitHealthy(2*waitTimeout, 2)
			w.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

// wantNoStandstill fails the test if the cancellations have missed a transaction, so that replay stood still for 3 s.
func wantNoStandstill(t *testing.T, standby *harness.Keeper) {
	t.Helper()
	if standby.Logged(0, "terminated the clients' sessions") {
		t.Error("the transaction that blocked replay was ended only after a standstill")
	}
}

// Replay waits for the end of a transaction that once had an old snapshot, even if that has been released.
func TestPromotionCancelsATransactionThatHasReleasedItsSnapshot(t *testing.T) {
	t.Parallel()
	var locker func(statements string)
	var reader int
	x := conflict{read: "select 1", idle: true, deed: vacuumed.deed, again: vacuumed.again, wait: vacuumed.wait}
	x.meanwhile = func(standby *harness.Keeper) {
		locker = standby.SQL().Session()
		locker("select pg_advisory_lock(1)")
		reader = standby.SQL().StartQuery("begin; select pg_advisory_lock(1)")
		standby.SQL().AwaitQuery(waitTimeout,
			"select count(*) from pg_stat_activity where wait_event = 'advisory' and now() - xact_start > '1s'", "1")
	}
	c, w, master, standby := conflicting(t, x)
	locker("select pg_advisory_unlock(1)")
	standby.SQL().AwaitQuery(waitTimeout,
		"select backend_xmin is null from pg_stat_activity where pid = "+strconv.Itoa(reader), "true")
	standby.SQL().AwaitQuery(waitTimeout, startupWaitEvent, vacuumed.wait)

	master.KillBoth()
	c.AwaitMaster(2*waitTimeout, standby)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	wantNoStandstill(t, standby)
}

// PostgreSQL 18 shows a login as a transaction. A canceled probe of a proxy would prevent the switchover.
func TestRecoveryConflictCancelsNoLogin(t *testing.T) {
	t.Parallel()
	c, _, _, standby := conflicting(t, vacuumed)
	connector, err := pq.NewConnector(standby.SQL().With("connect_timeout=0").ConnInfo())
	if err != nil {
		t.Fatal(err)
	}
	var switchover *harness.Process
	login := &pausedLogin{beforePassword: func() {
		switchover = c.StartCtl("switchover", "--yes", "--to="+standby.UID)
		if harness.MajorVersion(t) < 19 {
			switchover.AwaitExit(waitTimeout)
			return
		}
		// The login lasts only until the election; see TestStalledLoginPreventsNoPromotion.
		c.AwaitData(waitTimeout, "the standby is elected", func(cd *cluster.ClusterData) bool {
			return cd.Master().Spec.KeeperUID == standby.UID
		})
	}}
	connector.Dialer(login)
	conn, err := connector.Connect(t.Context())
	if err != nil {
		t.Fatalf("a login during the switchover: %v", err)
	}
	defer conn.Close()
	if login.writes < 2 {
		t.Fatal("the server requested no password")
	}
	if code := switchover.AwaitExit(waitTimeout); code != 0 {
		t.Errorf("the switchover has failed: %s", switchover.Log())
	}
}

// A backend that waits for a password holds a snapshot of the shared catalogs. Before PostgreSQL 18, it has no row in
// pg_stat_activity. Each such login delays a promotion by about 4 s, even without valid credentials, and the standby's
// transactions that are older than 3 s are terminated with it.
func TestPromotionTerminatesStalledLogin(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{
			"authentication_timeout": "600", "max_standby_streaming_delay": "-1", "max_standby_archive_delay": "-1",
		}),
	})})
	master, standbys := c.Roles()
	standby := standbys[0]
	master.SQL().Query("create role dropped")
	c.AwaitCaughtUp(waitTimeout, master, standby)

	connector, err := pq.NewConnector(standby.SQL().With("connect_timeout=0").ConnInfo())
	if err != nil {
		t.Fatal(err)
	}
	connector.Dialer(&pausedLogin{beforePassword: func() {
		master.SQL().Query("drop role dropped")
		harness.Await(t, waitTimeout, "replay waits for the login", func() (string, bool) {
			master.SQL().Query("vacuum pg_authid")
			observed := standby.SQL().Query("select wait_event from pg_stat_activity where backend_type = 'startup'")
			return observed, observed == vacuumed.wait
		})
		master.KillBoth()
		c.AwaitMaster(waitTimeout, standby)
		standby.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	}})
	if conn, err := connector.Connect(t.Context()); err == nil {
		defer conn.Close()
		t.Error("the login was not terminated")
	}
	standby.AwaitLog(waitTimeout, 0, "terminated the clients' sessions")
}

// PostgreSQL 19 ends its recovery with a ProcSignalBarrier, which a backend doesn't absorb while it waits for a
// password. Without a keeper, such a login delays the promotion until authentication_timeout, even without a conflict.
func TestStalledLoginPreventsNoPromotion(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"authentication_timeout": "600"}),
	})})
	master, standbys := c.Roles()
	standby := standbys[0]
	c.AwaitCaughtUp(waitTimeout, master, standby)

	connector, err := pq.NewConnector(standby.SQL().With("connect_timeout=0").ConnInfo())
	if err != nil {
		t.Fatal(err)
	}
	connector.Dialer(&pausedLogin{beforePassword: func() {
		master.KillBoth()
		c.AwaitMaster(waitTimeout, standby)
	}})
	conn, err := connector.Connect(t.Context())
	if err == nil {
		defer conn.Close()
	}
	if terminated, want := err != nil, harness.MajorVersion(t) >= 19; terminated != want {
		t.Errorf("the login was terminated: %t (%v), want %t", terminated, err, want)
	}
}

// A pausedLogin is a pq.Dialer for one connection, which calls a function before it answers the authentication request.
type pausedLogin struct {
	net.Conn
	beforePassword func()
	writes         int
}

func (l *pausedLogin) Dial(network, address string) (net.Conn, error) {
	return l.DialTimeout(network, address, waitTimeout)
}

func (l *pausedLogin) DialTimeout(network, address string, timeout time.Duration) (_ net.Conn, err error) {
	l.Conn, err = net.DialTimeout(network, address, timeout)
	return l, err
}

func (l *pausedLogin) Write(b []byte) (int, error) {
	if l.writes++; l.writes == 2 { // the first is the startup packet
		l.beforePassword()
	}
	return l.Conn.Write(b)
}

// A failover terminates a transaction that blocks replay on the elected standby.
func TestPromotionCancelsRecoveryConflicts(t *testing.T) {
	t.Parallel()
	disguised := vacuumed
	disguised.disguised = true
	c, w, master, standby := conflicting(t, disguised)
	at := time.Now()
	master.KillBoth()
	c.AwaitMaster(2*waitTimeout, standby)
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	t.Logf("%s without an acknowledgement", w.Gap(at).Round(time.Millisecond))
	wantNoStandstill(t, standby)
}

// A delayed standby would take its delay to become the master.
func TestSwitchoverToDelayedStandbyIsRejected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	_, standbys := c.Roles()
	target := standbys[0]
	delay := func(value, shown string) {
		t.Helper()
		c.Patch(`{"pgParameters":{"recovery_min_apply_delay":` + value + `}}`)
		target.SQL().AwaitQuery(waitTimeout, "show recovery_min_apply_delay", shown)
		c.AwaitHealthy(waitTimeout, 2)
	}
	delay(`"30s"`, "30s")
	for _, args := range [][]string{{}, {"--to=" + target.UID}} {
		_, stderr, code := c.RunCtl("", append([]string{"switchover", "--yes"}, args...)...)
		if code != 1 || !strings.Contains(stderr, "recovery_min_apply_delay (30s)") {
			t.Errorf("switchover %v: exit status %d, %q, want the parameter named", args, code, stderr)
		}
	}
	harness.WantSameMaster(t, c, time.Second)
	delay("null", "0")
	c.Ctl("switchover", "--yes", "--to="+target.UID)
	c.AwaitHealthy(2*waitTimeout, 2)
}

// PostgreSQL lets queries pin a page while replay waits for its pins to end. So short queries block replay in turns,
// although none of them is as old as the conflict (protocol.md K21).
func TestPromotionCancelsShortQueriesThatPinAPageInTurns(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{
		"max_standby_streaming_delay": "-1", "max_standby_archive_delay": "-1", "hot_standby_feedback": "off",
	})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": parameters,
	})})
	master, standbys := c.Roles()
	standby := standbys[0].SQL()
	master.SQL().Query("create table hot as select generate_series(1, 100) as n")
	master.SQL().Query("delete from hot where n > 1")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	// Each client repeats its query at once, also after a cancellation.
	const query = "select pg_sleep(0.8) from hot"
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	for i := range 16 {
		readers.Go(func() { repeatQuery(t.Context(), standby, time.Duration(i)*50*time.Millisecond, query) })
	}
	standby.AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where query = '"+query+"'", "16")
	master.SQL().Query("vacuum hot")
	standby.AwaitQuery(waitTimeout,
		"select wait_event in ('BufferPin', 'BufferCleanup') from pg_stat_activity where backend_type = 'startup'", "true")

	master.KillBoth()
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
}

// repeatQuery runs a query again and again on one session, from the delay on, until ctx or the session ends.
func repeatQuery(ctx context.Context, server harness.Server, delay time.Duration, query string) {
	mono.Sleep(ctx, delay)
	conn, err := pgconn.Connect(ctx, server.ConnInfo())
	if err != nil {
		return
	}
	defer conn.Close(ctx)
	for ctx.Err() == nil && !conn.IsClosed() {
		_, _ = conn.Exec(ctx, query).ReadAll() // it may be canceled
	}
}
