//go:build integration

package hostfaults

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/judge"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
)

// Indexes into MainLWLockArray, from PostgreSQL's lwlocklist.h. They are the same in all supported versions.
const (
	procArrayLock   = 4
	walWriteLock    = 8
	controlFileLock = 9
	syncRepLock     = 32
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
		{"ProcArrayLock and a full server", 3, true, hangAndFill, judge.CommitsStall},
		{"ProcArrayLock and a full server, asynchronous", 2, false, hangAndFill, judge.CommitsStall},
		{"WALWriteLock without a spare", 2, true, func(s *site) { s.stopBackendWith(walWriteLock) }, judge.CommitsStall},
		{"SyncRepLock", 3, true, func(s *site) { s.stopBackendWith(syncRepLock) }, judge.CommitsStall},
		{"the lock of a page", 3, true, hangWithPageLock, judge.CommitsStall},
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
				s.stopBackendWith(controlFileLock)
				return func() {}
			},
			func(r *cluster.PostgresState) bool { return r.ClientsCommit },
		},
		{"all WAL receivers are stopped", stopReceivers, (*cluster.PostgresState).CommitsStalled},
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

// The keeper has no session with which it could end the backend (protocol.md K21).
func TestStandbyThatHangsIsRestartedAndElected(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, fewConnections(true))
	s.stopBackendOf(s.standby, addressOf(procArrayLock))
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	at := time.Now()
	s.master.KillBoth()

	// If it is elected before its restart, it may exceed convergenceTimeout, and be succeeded by the spare (limits.md).
	s.standby.AwaitLog(2*waitTimeout, 0, "selected new timeline ID: 2")
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
	s.writer.WantAll(t, s.Proxies[0].SQL())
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
	s.stopBackendOf(s.master, addressOf(lock))
}

// addressOf returns an expression for gdb.
func addressOf(lock int) string {
	const lockSize = 128 // LWLOCK_PADDED_SIZE
	return fmt.Sprintf("(char *) MainLWLockArray + %d", lock*lockSize)
}

func (s *site) stopBackendOf(k *harness.Keeper, lockAddress string) {
	s.t.Helper()
	harness.RequireProgram(s.t, "gdb")
	k.SQL().Hold("set application_name = holder")
	holder := k.SQL().Query("select pid from pg_stat_activity where application_name = 'holder'")
	pid, err := strconv.Atoi(holder)
	if err != nil {
		s.t.Fatal(err)
	}

	call := fmt.Sprintf("print (char) LWLockAcquire(%s, 0)", lockAddress)
	out, err := exec.Command("gdb", "--batch", "--nx", "--readnever", "--pid", holder, "--ex", call).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "$1 = ") {
		s.t.Fatalf("gdb: %v\n%s", err, out)
	}
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		s.t.Fatal(err)
	}
}

// hangWithPageLock blocks the only client, but no test commit.
func hangWithPageLock(s *site) {
	offset := 36 // of content_lock in BufferDesc
	switch version := harness.MajorVersion(s.t); {
	case version > 18:
		s.t.Skip("the lock of a page is no lightweight lock")
	case version == 18:
		offset = 48
	}

	s.master.SQL().Query("create extension pg_buffercache; create table hot (i int); insert into hot values (1)")
	buffer := s.master.SQL().Query(
		"select bufferid - 1 from pg_buffercache where relfilenode = pg_relation_filenode('hot') and relforknumber = 0")
	s.stopBackendOf(s.master, fmt.Sprintf("(char *) BufferDescriptors + 64 * %s + %d", buffer, offset))
	s.writer.SetPaused(true)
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
	s.awaitMasterReport("the master is full, and its test commit hangs", func(r *cluster.PostgresState) bool {
		return r.Login.Failure == cluster.LoginFull && r.CommitsStalled()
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
