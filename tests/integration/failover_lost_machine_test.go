//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// A machine with the master, the leading sentinel and a proxy is lost. The leader is deposed, and the proxy's lease
// expires long before failInterval (S4).
func TestFastFailoverOfLostMachine(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 3, Proxies: 2, Spec: defaults(harness.Spec{
		"synchronousReplication": true, "failInterval": "10m", // longer than any test waits
	})})
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL(), c.Proxies[1].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, _ := c.Roles()
	leader, px := c.Leader(), c.Proxies[0]
	at := time.Now()
	master.KillBoth()
	leader.Kill()
	px.Kill()
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	t.Logf("%s without an acknowledgement", w.Gap(at).Round(time.Millisecond))
	if !slices.ContainsFunc(c.Sentinels, func(s *harness.Sentinel) bool { return s.Logged(0, "deposing the leading") }) {
		t.Error("no sentinel has deposed the leader")
	}
	leader.Start()
	px.Start()
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	w.Stop()
	if lost := w.Lost(c.Proxies[1].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}

// When all processes start again, the store still has the sessions of the former sentinels. The master's keeper waits
// until a leader has recorded it, so those are deposed (S23). The master stays.
func TestClusterStartsWithoutFailoverAfterAllProcessesDied(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 3, Proxies: 1, Spec: defaults(harness.Spec{
		"synchronousReplication": true,
	})})
	for _, s := range c.Sentinels {
		s.Stop()
		s.Flags = append(s.Flags, "--store-timeout=10m") // its session outlasts the test
		s.Start()
	}
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master := c.Data().Cluster.Status.Master

	for _, s := range c.Sentinels {
		s.Kill()
	}
	c.Proxies[0].Kill()
	for _, k := range c.Keepers {
		k.Process.Freeze() // it must not notice the end of another
	}
	for _, k := range c.Keepers {
		k.KillBoth()
	}

	at := time.Now()
	for i := range c.Keepers {
		c.Keepers[i].Start()
		c.Sentinels[i].Start()
	}
	c.Proxies[0].Start()
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	c.AwaitHealthy(2*waitTimeout, 3)
	if got := c.Data().Cluster.Status.Master; got != master {
		t.Errorf("the master is %s, want %s as before", got, master)
	}
	w.WantAll(t, c.Proxies[0].SQL())
}

// A frozen proxy may forward again when it resumes. So the promotion waits for its lease, whether the
// store or the keepers have renewed it (S4, L5).
func TestFailoverWaitsForFrozenProxy(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 2, Spec: defaults(nil)})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, _ := c.Roles()
	harness.WantSameMaster(t, c, cluster.GrantWait) // otherwise L5 would delay the promotion as well
	c.Proxies[1].Freeze()
	at := time.Now()
	master.KillBoth()
	w.AwaitRowsSince(t, 2*waitTimeout, at, 20)
	if gap, least := w.Gap(at), cluster.LeaseDuration/2; gap < least {
		t.Errorf("another master acknowledged a commit after %s, want at least %s", gap, least)
	}
	c.Proxies[1].Resume()
	w.Stop()
}

// The disk of the synchronous standby is restored from a snapshot, and the
// master dies before they meet. The standby lacks commits that it has confirmed:
// it is not elected, and the master's return ends the outage with every row.
func TestStandbyRestoredFromSnapshotIsNotElected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	back := standbys[0]
	master.SQL().Query("create table rows (n int)")

	snapshot := filepath.Join(t.TempDir(), "snapshot")
	back.KillBoth()
	copyAll(t, back.DataDir, snapshot)
	back.Start()
	c.AwaitSynchronous(waitTimeout)
	master.SQL().Query("insert into rows select generate_series(1, 900)")
	c.AwaitCaughtUp(waitTimeout, master, back)

	back.KillBoth()
	for _, k := range c.Keepers {
		if k.Logged(0, "has lost WAL") {
			t.Errorf("%s said that it has lost WAL, before it has", k.Name)
		}
	}
	if err := os.RemoveAll(back.DataDir); err != nil {
		t.Fatal(err)
	}
	copyAll(t, snapshot, back.DataDir)
	was := c.Data().Cluster.Status.Master
	master.KillBoth()
	mark := c.Sentinels[0].Mark()
	back.Start()
	c.Sentinels[0].AwaitLog(2*waitTimeout, mark, "db has lost WAL")
	harness.Consistently(t, 5*time.Second, "no master is elected", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), cd.Cluster.Status.Master == was
	})
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select count(*) from rows", "900")
}

func copyAll(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}
