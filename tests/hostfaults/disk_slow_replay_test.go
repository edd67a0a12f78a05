//go:build integration

package hostfaults

import (
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

// createLargeTable writes 48 MiB, for which a throttled volume needs 12 s.
const createLargeTable = "create table large with (fillfactor = 10) as " +
	"select repeat('x', 500) from generate_series(1, 6144)"

// A slowStandby is the only standby of a cluster with default timeouts. It has a volume that can be throttled.
type slowStandby struct {
	*harness.Keeper
	cluster *harness.Cluster
	master  *harness.Keeper
	host    *powercut.Host
	volume  string
}

// newSlowStandby starts the cluster without the standby, so that the caller can decide what is on the volume.
func newSlowStandby(t *testing.T) slowStandby {
	t.Helper()
	parameters := harness.Parameters(map[string]string{"fsync": "on", "checkpoint_flush_after": "0"})
	c, net := start(t, harness.Options{
		Keepers: 1, Proxies: 1,
		Spec: harness.Spec{"initMode": "new", "synchronousReplication": false, "pgParameters": parameters},
	})
	host := powercut.NewHost(t, net.Host("keeper1"))
	volume := host.NewVolume()
	return slowStandby{Keeper: c.AddKeeper(), cluster: c, master: c.Keepers[0], host: host, volume: volume}
}

func (s slowStandby) start() {
	s.Start()
	s.cluster.AwaitHealthy(2*waitTimeout, 2)
}

func (s slowStandby) throttle() { s.host.Throttle(s.volume, 4<<20) }

// switchOverDuring requests a switchover to the standby while the query returns true there. It fails the test unless
// that lasts for as long as the keeper would need to terminate and to kill backends. The result waits for the end of
// the switchover.
func (s slowStandby) switchOverDuring(t *testing.T, query string) (wait func()) {
	t.Helper()
	s.SQL().AwaitQuery(waitTimeout, query, "true")
	requested := time.Now()

	var switchover sync.WaitGroup
	t.Cleanup(switchover.Wait)
	switchover.Go(func() {
		if stdout, stderr, code := s.cluster.RunCtl("", "switchover", "--yes", "--to="+s.UID); code != 0 {
			t.Errorf("switchover: exit status %d: %s%s", code, stdout, stderr)
		}
	})

	s.SQL().AwaitQuery(waitTimeout, query, "false")
	s.host.Throttle(s.volume, 0)
	if lasted := time.Since(requested); lasted < 7*time.Second {
		t.Errorf("the replay of the record has lasted only %s, which proves nothing", lasted)
	}
	return switchover.Wait
}

// The standby needs many seconds for one record, and none of its clients is the reason (protocol.md K21).
func TestReplayThatCopiesFilesSlowlyEndsNoSession(t *testing.T) {
	t.Parallel()
	s := newSlowStandby(t)
	s.DataDir = s.volume
	s.start()
	s.master.SQL().Query("create database original")
	s.master.SQL().With("dbname=original").Query(createLargeTable)
	s.master.SQL().Query("checkpoint")
	s.cluster.AwaitCaughtUp(waitTimeout, s.master, s.Keeper)
	s.host.Flush()
	const countDirectories = "select count(*) from pg_ls_dir('base') as name where name ~ '^[0-9]'"
	s.SQL().AwaitQuery(waitTimeout, countDirectories, "4")

	s.throttle()
	statement := "create database copied template original"
	if harness.MajorVersion(t) >= 15 {
		statement += " strategy file_copy"
	}
	s.master.SQL().Query(statement)
	s.SQL().AwaitQuery(waitTimeout, countDirectories, "5")

	// A stopped backend ignores SIGTERM, as one does during a JIT compilation. Before the copy it would have blocked
	// replay.
	report, err := pgconn.Connect(t.Context(), s.SQL().ConnInfo())
	if err != nil {
		t.Fatal(err)
	}
	defer report.Conn().Close()
	if err := unix.Kill(int(report.PID()), unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	awaitSwitchover := s.switchOverDuring(t, "select not exists (select from pg_database where datname = 'copied')")
	if harness.MajorVersion(t) >= 19 { // its promotion waits for every backend
		_ = unix.Kill(int(report.PID()), unix.SIGCONT)
	}
	awaitSwitchover()

	_ = unix.Kill(int(report.PID()), unix.SIGCONT) // the query shows whether the backend still exists
	if _, err := report.Exec(t.Context(), "select 1").ReadAll(); err != nil {
		t.Errorf("the session on the target was ended: %v", err)
	}
	s.cluster.Proxies[0].SQL().With("dbname=copied").AwaitQuery(waitTimeout, "select count(*) from large", "6144")
}

// The replay of DROP DATABASE sleeps until every process has closed its files, and the checkpointer does so only after
// it has flushed them.
func TestReplayThatWaitsForASlowCheckpointEndsNoSession(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 15 {
		// Job all runs this.
		t.Skip("replay waits for the checkpointer only since PostgreSQL 15")
	}
	s := newSlowStandby(t)
	s.start()
	s.Stop()
	const moveTables = `cd "$1" && mv base "$2" && ln -s "$2"/base .`
	if out, err := servers.Here.Command("sh", "-c", moveTables, "sh", s.PGDir(), s.volume).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", moveTables, err, out)
	}
	s.start()
	s.master.SQL().Query("create database dropped")
	s.master.SQL().Query(createLargeTable)
	s.master.SQL().Query("checkpoint")
	s.cluster.AwaitCaughtUp(waitTimeout, s.master, s.Keeper)

	s.throttle()
	s.SQL().StartQuery("checkpoint")
	s.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'DataFileSync'", "1")
	report := s.SQL().StartQuery("do $$ begin loop end loop; end $$")
	s.master.SQL().Query("drop database dropped")
	const awaitsBarrier = "select exists (select from pg_stat_activity where wait_event = 'ProcSignalBarrier')"
	awaitSwitchover := s.switchOverDuring(t, awaitsBarrier)
	awaitSwitchover()

	if s.SQL().Query("select pg_cancel_backend("+strconv.Itoa(report)+")") != "true" {
		t.Error("the report on the target was ended")
	}
}
