//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

func awaitEnabled(t *testing.T, c *harness.Cluster, d time.Duration, uids ...string) {
	t.Helper()
	slices.Sort(uids)
	c.AwaitData(d, fmt.Sprintf("the enabled proxies are %v", uids), func(cd *cluster.ClusterData) bool {
		return slices.Equal(cd.Proxy.Spec.EnabledProxies, uids)
	})
}

// A restarted sentinel keeps the enabled proxies. A new proxy is enabled; a frozen one is disabled
// until it resumes (SEN-1 to SEN-3).
func TestProxiesAreEnabled(t *testing.T) {
	t.Parallel()
	const sleep, timeout = 2 * time.Second, 5 * time.Second
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	first := c.Proxies[0].UID()
	awaitEnabled(t, c, waitTimeout, first)

	c.Sentinels[0].Stop()
	mark := c.Sentinels[0].Mark()
	c.Sentinels[0].Start()
	c.Sentinels[0].AwaitLog(waitTimeout, mark, "sentinel leadership acquired")
	harness.Consistently(t, 2*sleep, "the enabled proxies are the same", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), slices.Equal(cd.Proxy.Spec.EnabledProxies, []string{first})
	})

	p := c.AddProxy()
	p.Start()
	second := p.UID()
	awaitEnabled(t, c, 3*sleep, first, second)
	c.AwaitRoute(waitTimeout, c.Keepers[0])

	p.Freeze()
	awaitEnabled(t, c, 3*timeout, first)
	p.Resume()
	awaitEnabled(t, c, 6*sleep, first, second)
	c.AwaitRoute(waitTimeout, c.Keepers[0])

	p.Stop()
	awaitEnabled(t, c, 3*timeout, first)
}

// sessionEnd is the time by which a dead leader's session has expired: its TTL is 5 s, which Consul
// doubles.
const sessionEnd = 15 * time.Second

// When the leading sentinel is killed, another becomes the leader. After a graceful shutdown that
// happens immediately.
func TestSentinelLeaderFailover(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 2, Proxies: 1})
	another := func(old *harness.Sentinel, d time.Duration) {
		t.Helper()
		at := time.Now()
		harness.Await(t, d, "another sentinel leads", func() (string, bool) {
			leader := c.Leader()
			return leader.Name, leader != old
		})
		t.Logf("led again after %s", time.Since(at).Round(time.Millisecond))
		// Check that it acts as the leader.
		master, standby := pair(c)
		c.AwaitCaughtUp(waitTimeout, master, standby)
		c.Ctl("failkeeper", master.UID)
		c.AwaitMaster(waitTimeout, standby)
		c.AwaitRoute(waitTimeout, standby)
		c.AwaitHealthy(waitTimeout, 2)
	}
	old := c.Leader()
	old.Kill()
	another(old, sessionEnd)
	old.Start()
	old.AwaitLog(waitTimeout, 0, "sentinel uid")
	old = c.Leader()
	time.Sleep(time.Second) // the other has entered the election
	old.Stop()
	another(old, 2*time.Second)
}

// A frozen leader that resumes after it was replaced changes nothing.
func TestFormerLeaderDoesNotAct(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 2, Proxies: 1})
	old := c.Leader()
	old.Freeze()
	harness.Await(t, sessionEnd, "another sentinel leads", func() (string, bool) {
		leader := c.Leader()
		return leader.Name, leader != old
	})
	mark := old.Mark()
	old.Resume()
	old.AwaitLog(waitTimeout, mark, "sentinel leadership lost")
	master, _ := pair(c)
	harness.Consistently(t, 5*time.Second, "nothing changes", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(
				cd,
			), cd.Proxy.Spec.MasterDBUID == cd.Cluster.Status.Master &&
				cd.DBOf(master.UID).UID == cd.Cluster.Status.Master
	})
	if leader := c.Leader(); leader == old {
		t.Error("the former leader leads again, though the other lives")
	}
}
