//go:build integration

package hostfaults

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/powercut"
)

// startWithLastStandby starts a cluster that may continue without its only standby.
func startWithLastStandby(t *testing.T) diskSite {
	t.Helper()
	s := startDiskSiteOn(t, powercut.Ext4, minZero(nil))
	s.spare().Stop()
	t.Cleanup(func() { s.throttleStandby(0) })
	return s
}

// The standby needs 16 s to create a WAL segment, and confirms nothing meanwhile (protocol.md F3).
func TestLastStandbyRemainsListedWhileItsDiskIsBusy(t *testing.T) {
	t.Parallel()
	s := startWithLastStandby(t)
	uid := s.DB(s.standby).UID
	s.writer.SetPaused(true) // its timeout is shorter than a commit
	s.throttleStandby(1 << 20)
	s.master.SQL().StartQuery(
		"select count(pg_logical_emit_message(true, 'test', repeat('x', 1 << 20))) from generate_series(1, 40)")

	s.AwaitProblem(waitTimeout, "status", "it waits for its disk")
	harness.Consistently(t, 15*time.Second, "the standby is listed", func() (string, bool) {
		cd := s.Data()
		return harness.Summary(cd), cd.Master().KnowsInSync(uid)
	})

	s.throttleStandby(0)
	s.writer.SetPaused(false)
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	s.wantSuccessorWithAllCommits()
}

// Each of these faults looks like a busy disk at first (protocol.md F3).
func TestCommitsContinueWithoutALastStandbyThatConfirmsNothing(t *testing.T) {
	t.Parallel()
	for name, inject := range map[string]func(diskSite) (repair func()){
		"its disk hangs": func(s diskSite) func() {
			s.throttleStandby(2)
			return func() { s.throttleStandby(0) }
		},
		"its WAL receiver is stopped": func(s diskSite) func() {
			s.standby.SignalServer("walreceiver", unix.SIGSTOP)
			return func() { s.standby.SignalServer("walreceiver", unix.SIGCONT) }
		},
		"its WAL sender is stopped": func(s diskSite) func() {
			s.writer.SetPaused(true)
			s.master.SQL().AwaitQuery(waitTimeout,
				"select array_agg(flush_lsn) = array[pg_current_wal_lsn()] from pg_stat_replication", "true")
			s.master.SignalServer("walsender", unix.SIGSTOP)
			s.writer.SetPaused(false)
			s.AwaitProblem(waitTimeout, "status", "the master has sent it nothing new")
			return func() { s.master.SignalServer("walsender", unix.SIGCONT) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWithLastStandby(t)
			uid := s.DB(s.standby).UID
			at := time.Now()
			repair := inject(s)

			s.AwaitData(waitTimeout, "the standby is not listed", func(cd *cluster.ClusterData) bool {
				return !cd.Master().Lists(uid)
			})
			s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))

			repair()
			s.AwaitSynchronous(2 * waitTimeout)
			s.wantSuccessorWithAllCommits()
		})
	}
}
