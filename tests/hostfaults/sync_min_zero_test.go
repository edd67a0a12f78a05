//go:build integration

package hostfaults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/judge"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
)

// maxPause is far above the second for which commits may wait, because the machine may be busy. It is far below the
// pauses that the tests would otherwise cause.
const maxPause = 4 * time.Second

func minZero(parameters map[string]string) harness.Spec {
	return harness.Spec{"synchronousReplication": true, "minSynchronousStandbys": 0, "pgParameters": parameters}
}

// wantNoPause checks that the client has kept committing since then.
func (s *site) wantNoPause(since time.Time) {
	s.t.Helper()
	s.writer.AwaitRowsSince(s.t, waitTimeout, time.Now(), 20)
	gap := s.writer.Gap(since).Round(time.Millisecond)
	s.t.Logf("%s without a commit, in %s", gap, time.Since(since).Round(time.Millisecond))
	if gap > maxPause {
		s.t.Errorf("no commit for %s, want at most %s", gap, maxPause)
	}
}

// wantSuccessorWithAllCommits kills the master.
func (s *site) wantSuccessorWithAllCommits() {
	s.t.Helper()
	s.master.KillBoth()
	s.AwaitNewMaster(waitTimeout, s.master)
	s.writer.AwaitRowsSince(s.t, waitTimeout, time.Now(), 20)
	s.writer.WantAll(s.t, s.Proxies[0].SQL())
}

// protocol.md S8
func TestStandbyIsListedOnceItHasCaughtUp(t *testing.T) {
	t.Parallel()
	const megabytesPerSecond = 5
	for _, tt := range []struct {
		name      string
		backlogMB int
		load      int // bytes of WAL in each 50 ms
	}{
		{"far behind", 150, 0},
		{"under a steady load", 40, 100_000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, 2, minZero(harness.Parameters(nil)))
			s.standby.Stop()
			s.master.SQL().Load(fmt.Sprintf(
				"select count(pg_logical_emit_message(true, 'test', repeat('x', 1 << 20))) from generate_series(1, %d)",
				tt.backlogMB))
			if tt.load > 0 {
				s.writeWAL(tt.load)
			}
			s.net.Host(s.standby.UID).LimitRate(megabytesPerSecond, s.master.Port)

			at := time.Now()
			s.standby.Start()
			harness.Await(t, waitTimeout, "status says why there is no successor", func() (string, bool) {
				out, _, _ := s.RunCtl("", "status", "--format", "table")
				return out, strings.Contains(out, "No keeper can take over") && strings.Contains(out, "is still catching up")
			})
			s.Ctl("wait")
			if cd := s.Data(); !cd.Master().KnowsInSync(s.DB(s.standby).UID) {
				t.Errorf("wait has returned without a successor: %s", harness.Summary(cd))
			}
			s.wantNoPause(at)
			s.wantSuccessorWithAllCommits()
		})
	}
}

// protocol.md K29
func TestReturningStandbyFlushesNoBuffers(t *testing.T) {
	t.Parallel()
	network.Require(t)
	net := network.New(t)
	hosts, volumes := map[string]*powercut.Host{}, map[string]string{}
	for _, uid := range []string{"keeper0", "keeper1"} { // before the keepers, which must be stopped first
		hosts[uid] = powercut.NewHost(t, net.Host(uid))
		volumes[uid] = hosts[uid].NewVolume()
	}
	options := harness.Options{Keepers: 2, Keeper: func(k *harness.Keeper) { k.DataDir = volumes[k.UID] }}
	s := startSiteIn(t, net, options, minZero(map[string]string{"shared_buffers": "256MB", "autovacuum": "off"}))
	master := s.master.SQL()

	// The pages are nearly empty, so they need little WAL.
	master.Load(`create extension pg_buffercache; create table dirty (t text) with (fillfactor = 10);
		insert into dirty select repeat('x', 500) from generate_series(1, 16000)`)
	s.standby.Stop()
	hosts[s.master.UID].Throttle(s.master.DataDir, 6<<20)
	defer hosts[s.master.UID].Throttle(s.master.DataDir, 0)

	at := time.Now()
	s.standby.Start()
	s.AwaitSynchronous(2 * waitTimeout)
	s.wantNoPause(at)
	if got := master.Query("select count(*) > 15000 from pg_buffercache where isdirty"); got != "true" {
		t.Error("the master has written its dirty buffers")
	}
	s.wantSuccessorWithAllCommits()
}

// The WAL senders wait for the lock too, so the standbys seem to confirm nothing (protocol.md F3).
func TestStandbysAreNotDroppedForAHungMaster(t *testing.T) {
	t.Parallel()
	for _, keepers := range []int{2, 3} {
		t.Run(fmt.Sprint(keepers, " keepers"), func(t *testing.T) {
			t.Parallel()
			s := startSite(t, keepers, minZero(harness.Parameters(nil)))
			at := time.Now()
			s.writeWAL(20_000)
			s.stopBackendWith(syncRepLock)

			s.AwaitNewMaster(waitTimeout, s.master)
			s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
			s.AwaitHistory(waitTimeout, string(judge.CommitsStalled))
			s.writer.WantAll(t, s.Proxies[0].SQL())
		})
	}
}

// protocol.md F3, S8
func TestStandbyWhoseLinkKeepsFailingIsListedLater(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, minZero(harness.Parameters(nil)))
	uid := s.DB(s.standby).UID
	isUnlisted := func(cd *cluster.ClusterData) bool { return !cd.Master().Lists(uid) }
	failLink := func() time.Time {
		at := time.Now()
		s.partition(s.master.UID, s.standby.UID)
		s.AwaitData(waitTimeout, "the standby is not listed", isUnlisted)
		s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
		s.net.Heal()
		return at
	}

	failLink()
	s.AwaitSynchronous(waitTimeout)
	failLink()
	s.awaitMasterReport("the standby has confirmed WAL for 10 s", func(r *cluster.PostgresState) bool {
		return !r.LacksSenderFor(uid) && r.Stages.Flush(uid).State == cluster.Steady
	})
	if !isUnlisted(s.Data()) {
		t.Fatal("the standby is listed again at once")
	}

	s.wantNoPause(failLink())
	s.AwaitSynchronous(2 * waitTimeout)
	s.wantSuccessorWithAllCommits()
}

func TestStatusSaysThatABulkJobOutrunsTheStandby(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, harness.Spec{"synchronousReplication": true})
	undo := s.net.Host(s.standby.UID).LimitRate(1, s.master.Port)
	s.master.SQL().StartQuery("select count(pg_logical_emit_message(true, 'test', repeat('x', 1 << 20))::text || " +
		"pg_sleep(0.2)::text) from generate_series(1, 200)")

	found, _ := s.AwaitProblem(waitTimeout, "status", "of WAL per second, but that standby")
	t.Log(found)
	undo()
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	s.AwaitMaster(waitTimeout, s.master)
}
