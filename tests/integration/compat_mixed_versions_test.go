//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// A sentinel of 0.17 elects while clients still write to the old master, as after "stolonctl
// failkeeper". Our keepers lose no commit and need no base backup.
func TestElectionBy017LosesNothingAndNeedsNoResync(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: defaults(nil)})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, standbys := c.Roles()
	elected, other := standbys[0], standbys[1]
	c.Sentinels[0].Stop()
	resign := c.LeadAs017("old")
	mark, was := elected.Mark(), c.DB(other).UID
	err := c.Store.Update(t.Context(), func(cd *cluster.ClusterData) error {
		old, next := cd.DBOf(master.UID), cd.DBOf(elected.UID)
		cd.Cluster.Status.Master = next.UID
		cd.Proxy.Spec.MasterDBUID = ""
		cd.Proxy.Generation++
		old.Spec.Followers = []string{}
		old.Generation++
		next.Spec.Role, next.Spec.FollowConfig = cluster.RoleMaster, nil
		next.Generation++
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	elected.AwaitLog(waitTimeout, mark, "promoted")
	resign()
	c.Sentinels[0].Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	if uid := c.DB(other).UID; uid != was {
		t.Errorf("the db %s of %s, which was a standby before and after, was replaced by %s", was, other.UID, uid)
	}
	master.WantLog("rejoined with the existing data")
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}

// Keepers execute restarts and reloads themselves, so these work under a leader of 0.17. A command
// that needs the leader is rejected before it changes anything.
func TestCommandsUnderALeaderOf017(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: defaults(nil)})
	_, standbys := c.Roles()
	standby := standbys[0]
	c.Sentinels[0].Stop()
	defer c.LeadAs017("old")()

	for _, args := range [][]string{{"restart", standby.UID}, {"reload", standby.UID}} {
		// The request has to outlast the renewal of its lease.
		standby.Process.Freeze()
		ctl := c.StartCtl(args...)
		harness.Consistently(t, 2*time.Second, args[0]+" waits", func() (string, bool) { return ctl.Log(), ctl.Running() })
		standby.Process.Resume()
		if code := ctl.AwaitExit(waitTimeout); code != 0 {
			t.Errorf("%s: exit code %d: %s", args[0], code, ctl.Log())
		}
	}

	postmaster := standby.Postmaster()
	_, stderr, code := c.RunCtl("", "restart", "--all")
	if code == 0 || !strings.Contains(stderr, "--in-place") || standby.Postmaster() != postmaster {
		t.Errorf("restart --all: exit code %d, %q; want a refusal before any restart", code, stderr)
	}
}
