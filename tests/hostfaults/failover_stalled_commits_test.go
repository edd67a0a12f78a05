//go:build integration

package hostfaults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/judge"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
)

// Indexes into MainLWLockArray, from PostgreSQL's lwlocklist.h. They are the same in all supported versions.
const (
	procArrayLock = 4
	walWriteLock  = 8
	syncRepLock   = 32
)

func fewConnections(synchronous bool) harness.Spec {
	return harness.Spec{
		"synchronousReplication": synchronous,
		"pgParameters":           harness.Parameters(map[string]string{"max_connections": "20"}),
	}
}

// A master that shows signs of life is replaced if it completes no commits (protocol.md F5).
func TestMasterThatCompletesNoCommitsIsReplaced(t *testing.T) {
	t.Parallel()
	const keeperSilent = "keeper is silent" // its heartbeats are large packets too
	for _, tt := range []struct {
		name        string
		keepers     int
		synchronous bool
		inject      func(*site)
		cause       judge.Cause
	}{
		{"ProcArrayLock and a full server", 3, true, hangAndFill, judge.CommitsStalled},
		{"ProcArrayLock and a full server, asynchronous", 2, false, hangAndFill, judge.CommitsStalled},
		{"WALWriteLock without a spare", 2, true, func(s *site) { s.stopBackendWith(walWriteLock) }, judge.CommitsStalled},
		{"SyncRepLock", 3, true, func(s *site) { s.stopBackendWith(syncRepLock) }, judge.CommitsStalled},
		{"ProcArrayLock, and WAL is written", 3, true, hangWhileWALIsWritten(procArrayLock), judge.CommitsStalled},
		{"SyncRepLock, and WAL is written", 3, true, hangWhileWALIsWritten(syncRepLock), judge.CommitsStalled},
		{"large packets are lost", 3, true, loseLargePackets, keeperSilent},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, tt.keepers, fewConnections(tt.synchronous))
			at := time.Now()
			tt.inject(s)

			s.AwaitNewMaster(waitTimeout, s.master)
			s.writer.SetPaused(false)
			s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
			s.AwaitHistory(waitTimeout, string(tt.cause))
			s.writer.WantAll(t, s.Proxies[0].SQL())

			s.net.Heal()
			s.AwaitHealthy(2*waitTimeout, tt.keepers)
		})
	}
}

func TestMasterStaysIfItCommitsOrTheStandbysAreAtFault(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		inject func(*site) (repair func())
		// reached recognizes the situation in the master's report.
		reached func(*cluster.PostgresState) bool
	}{
		{
			"the samples hang, and clients commit",
			func(s *site) func() {
				s.master.StallSamples()
				return func() {}
			},
			func(r *cluster.PostgresState) bool { return r.OnlySlow },
		},
		{"all WAL receivers are stopped", stopReceivers, testCommitHangs},
		{
			"all WAL receivers are stopped, with track_activities off",
			func(s *site) func() {
				s.Patch(`{"pgParameters": {"track_activities": "off"}}`)
				s.master.SQL().AwaitQuery(waitTimeout, "show track_activities", "off")
				return stopReceivers(s)
			},
			testCommitHangs,
		},
		{
			"the server is full, and a client waits for a lock", lockTableAndFill,
			func(r *cluster.PostgresState) bool { return r.Login.Failure == cluster.LoginFull },
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, 3, fewConnections(true))
			repair := tt.inject(s)
			s.awaitMasterReport("the master reports the situation", tt.reached)
			harness.WantSameMaster(t, s.Cluster, beyondFailInterval)

			repair()
			s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			s.AwaitMaster(waitTimeout, s.master)
		})
	}
}

// A client that waits for the lock of a page looks the same whether the holder hangs or, like a parallel build of an
// HNSW index, works for minutes. So only the operator replaces such a master.
func TestMasterWithAHungPageLockStaysUntilItIsFailed(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, fewConnections(true))
	hangWithPageLock(s)
	harness.WantSameMaster(t, s.Cluster, beyondFailInterval)

	s.Ctl("failkeeper", "--yes", s.master.UID)
	s.AwaitNewMaster(waitTimeout, s.master)
	s.Proxies[0].SQL().AwaitQuery(waitTimeout, "update hot set i = 3 returning i", "3")
	s.writer.WantAll(t, s.Proxies[0].SQL())
}

// The test commit waits only for the standby's flush, and so completes although no client's commit does.
func TestReplayThatHangsIsBlamedOnTheStandby(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, keepers int) *site {
		t.Parallel()
		parameters := harness.Parameters(map[string]string{"synchronous_commit": "remote_apply"})
		s := startSite(t, keepers, harness.Spec{"synchronousReplication": true, "pgParameters": parameters})
		if len(s.standby.SignalServer("startup", unix.SIGSTOP)) == 0 {
			t.Fatal("the standby has no startup process")
		}
		t.Cleanup(func() { s.standby.SignalServer("startup", unix.SIGCONT) })
		return s
	}

	t.Run("two keepers", func(t *testing.T) {
		s := start(t, 2)
		blamesStandby := func() (string, bool) {
			problems := s.Problems("status")
			return fmt.Sprint(problems), slices.ContainsFunc(problems, func(p event.Problem) bool {
				return p.Code == event.WritesBlocked && strings.Contains(p.Text, s.standby.UID+" has not replayed")
			})
		}
		harness.AwaitEvery(t, time.Second, waitTimeout, "status blames the standby", blamesStandby)
		for range beyondFailInterval / time.Second {
			harness.WantSameMaster(t, s.Cluster, time.Second)
			if observed, ok := blamesStandby(); !ok {
				t.Fatalf("status no longer blames the standby: %s", observed)
			}
		}

		s.standby.SignalServer("startup", unix.SIGCONT)
		s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		s.AwaitResolved(waitTimeout, "status", event.WritesBlocked)
	})
	t.Run("three keepers", func(t *testing.T) {
		s := start(t, 3)
		harness.WantSameMaster(t, s.Cluster, beyondFailInterval)
		s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		s.AwaitMaster(waitTimeout, s.master)
	})
}

// The keeper has no session with which it could end the backend (protocol.md K21). Because of the restart, writes pause
// for 30 to 45 s with the default timeouts, but no acknowledged commit is lost.
func TestStandbyThatHangsIsRestartedAndElected(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, fewConnections(true))
	s.standby.StopBackendWith(harness.LockAddress(procArrayLock))
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	at := time.Now()
	s.master.KillBoth()

	// If it is elected before its restart, it may exceed convergenceTimeout, and be succeeded by the spare.
	s.standby.AwaitLog(2*waitTimeout, 0, "selected new timeline ID: 2")
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
	s.writer.WantAll(t, s.Proxies[0].SQL())
}

func testCommitHangs(r *cluster.PostgresState) bool {
	return r.Stages.Get(cluster.StageCommit).CommitsStalled
}

func (s *site) awaitMasterReport(what string, holds func(*cluster.PostgresState) bool) {
	s.t.Helper()
	s.awaitState(what, func(st *store.State) bool {
		report := st.Keepers[s.master.UID].PostgresState
		return report != nil && holds(report)
	})
}

// stopBackendWith stops a backend of the master while it holds a lightweight lock exclusively.
func (s *site) stopBackendWith(lock int) {
	s.t.Helper()
	s.master.StopBackendWith(harness.LockAddress(lock))
}

// writeWAL starts a statement on the master that writes that much WAL 20 times a second, and never commits. Once it
// runs, it needs no lock but those of the WAL.
func (s *site) writeWAL(bytes int) {
	s.t.Helper()
	const statement = `select pg_logical_emit_message(false, 'test', repeat('x', %d)), pg_sleep(0.05)
		from generate_series(1, 5000)`
	master := s.master.SQL()
	master.StartQuery(fmt.Sprintf(statement, bytes))
	before := master.Query("select pg_current_wal_flush_lsn()")
	master.AwaitQuery(waitTimeout, fmt.Sprintf("select pg_current_wal_flush_lsn() - '%s' > %d", before, 2*bytes), "true")
}

func hangWhileWALIsWritten(lock int) func(*site) {
	return func(s *site) {
		s.writeWAL(20_000)
		s.stopBackendWith(lock)

		// Without a sample of the master, only the spare shows that WAL is still written.
		spare := s.spare().SQL()
		before := spare.Query("select pg_last_wal_receive_lsn()")
		spare.AwaitQuery(waitTimeout, fmt.Sprintf("select pg_last_wal_receive_lsn() - '%s' > 1000000", before), "true")
	}
}

// hangWithPageLock blocks the only client, but no test commit.
func hangWithPageLock(s *site) {
	offset := 36 // of content_lock in BufferDesc
	switch version := harness.MajorVersion(s.t); {
	case version > 18:
		// Job all runs this.
		s.t.Skip("the lock of a page is no lightweight lock")
	case version == 18:
		offset = 48
	}

	s.master.SQL().Query("create extension pg_buffercache; create table hot (i int); insert into hot values (1)")
	buffer := s.master.SQL().Query(
		"select bufferid - 1 from pg_buffercache where relfilenode = pg_relation_filenode('hot') and relforknumber = 0")
	s.master.StopBackendWith(fmt.Sprintf("(char *) BufferDescriptors + 64 * %s + %d", buffer, offset))
	s.writer.Stop()
	if _, err := s.Proxies[0].SQL().Try(2*time.Second, "update hot set i = 2"); err == nil {
		s.t.Fatal("the page is not locked")
	}
}

func hangAndFill(s *site) {
	s.stopBackendWith(procArrayLock)
	harness.Await(s.t, waitTimeout, "retries fill the server", func() (string, bool) {
		err := s.Proxies[0].SQL().Connect(200 * time.Millisecond)
		return fmt.Sprint(err), err != nil && strings.Contains(err.Error(), "too many clients")
	})
	if s.Data().Cluster.Spec.Settings().Synchronous() {
		return // the failover follows the keeper's report within seconds
	}

	s.awaitMasterReport("the master is full, and its test commit hangs", func(r *cluster.PostgresState) bool {
		return r.Login.Failure == cluster.LoginFull && testCommitHangs(r)
	})
	if out := s.Ctl("status", "--format", "table"); !strings.Contains(out, "has committed nothing") {
		s.t.Errorf("status doesn't report the stall:\n%s", out)
	}
}

// loseLargePackets also pauses the client, like one whose large statements no longer arrive. So only the test commit
// shows the fault.
func loseLargePackets(s *site) {
	s.writer.SetPaused(true)
	s.net.Host(s.master.UID).DropLarge(1400)
}

func stopReceivers(s *site) (repair func()) {
	signal := func(signal unix.Signal) {
		s.standby.SignalServer("walreceiver", signal)
		s.spare().SignalServer("walreceiver", signal)
	}
	signal(unix.SIGSTOP)
	return func() { signal(unix.SIGCONT) }
}

// lockTableAndFill returns a function that also checks that the keeper has made no test commit.
func lockTableAndFill(s *site) (repair func()) {
	run := s.master.SQL().Session()
	run(`begin;
		do $$ begin execute (select 'lock ' || string_agg(relname, ', ') from pg_stat_user_tables); end $$;
		select set_config('test.start', pg_current_wal_insert_lsn()::text, false)`)
	free := s.master.SQL().ExhaustConnections()
	return func() {
		run(`do $$ begin assert pg_current_wal_insert_lsn() - current_setting('test.start')::pg_lsn < 10000; end $$; commit`)
		free()
	}
}
