package sentinel

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

func TestLeaderResignsAtShutdown(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		stopLeader := f.startSentinel("s1")
		time.Sleep(time.Second)
		defer f.startSentinel("s2")()
		time.Sleep(time.Second)
		if got := f.leader(); got != "s1" {
			t.Errorf("leader = %q, want s1", got)
		}

		stopLeader()
		time.Sleep(100 * time.Millisecond)
		if got := f.leader(); got != "s2" {
			t.Errorf("leader = %q 100 ms after s1 has stopped, want s2", got)
		}
	})
}

func TestElectionIgnoresKeyWithoutLease(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		stray := f.raw.ElectionKey() + "/1f"
		f.commit(kv.Op{Key: stray, Value: []byte("s0")})
		defer f.startSentinel("s1")()
		time.Sleep(50 * time.Second) // the warning is repeated after a minute

		if got := f.leader(); got != "s1" {
			t.Errorf("leader = %q, want s1", got)
		}
		logged := f.logs.FilterMessageSnippet("keys without a lease").All()
		if len(logged) != 1 || fmt.Sprint(logged[0].ContextMap()["keys"]) != "["+stray+"]" {
			t.Errorf("logged %v, want one line with the key", logged)
		}
	})
}

func TestPartitionedLeaderLosesLeadership(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		time.Sleep(time.Second)
		defer f.startSentinel("s2")()
		time.Sleep(time.Second)

		f.partition("s1", true)
		time.Sleep(cluster.LeaderSessionTTL + time.Second)
		if got := f.leader(); got != "s2" {
			t.Errorf("leader = %q after the session of s1 has expired, want s2", got)
		}

		time.Sleep(cluster.LeaderSessionTTL)
		if got := f.leadersByMetrics(); !slices.Equal(got, []string{"s2"}) {
			t.Errorf("leaders by their metrics = %v, want only s2", got)
		}
	})
}

// leadersByMetrics returns the sentinels whose metrics say that they lead.
func (f *fixture) leadersByMetrics() (uids []string) {
	families, err := f.registry.Gather()
	f.must(err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "stolon_sentinel_is_leader" && m.GetGauge().GetValue() == 1 {
				uids = append(uids, m.GetLabel()[0].GetValue())
			}
		}
	}
	return uids
}

func TestLostSessionEndsLeadershipUntilReelection(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")
		f.depose("s1")
		synctest.Wait()

		s.maintainSession(t.Context())
		if s.session.role != noSession || s.session.candidate != nil {
			t.Errorf("session = %+v after its loss, want none", s.session)
		}

		s.maintainSession(t.Context())
		synctest.Wait()
		s.checkElected()
		if !s.session.leads() {
			t.Error("the sentinel was not elected again")
		}
	})
}

func TestSwitchoverDelaysTheShutdownUntilItsEndOrTheTimeout(t *testing.T) {
	for _, duration := range []time.Duration{time.Second, time.Hour} {
		run(t, func(t *testing.T, f *fixture) {
			s := f.newLeader("s1")
			s.switchingOver.Store(true)
			defer time.AfterFunc(duration, func() { s.switchingOver.Store(false) }).Stop()
			parent, cancel := context.WithCancel(t.Context())
			ctx, stop := s.outlastSwitchover(parent)
			defer stop()

			start := time.Now()
			cancel()
			<-ctx.Done()
			if got, want := time.Since(start), min(duration, maxStopDelay); got < want || got > want+stopPollInterval {
				t.Errorf("the sentinel has stopped after %s, want %s", got, want)
			}
		})
	}
}
