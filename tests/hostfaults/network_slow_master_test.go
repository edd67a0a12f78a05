//go:build integration

package hostfaults

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// startWritingCluster starts a synchronous cluster with two standbys and the default timeouts, and a writer.
func startWritingCluster(t *testing.T) (*harness.Cluster, *network.Network, *harness.Writer) {
	t.Helper()
	c, net := start(t, harness.Options{
		Keepers: 3, Proxies: 1, Flags: []string{},
		Spec: harness.Spec{"initMode": "new", "synchronousReplication": true, "pgParameters": harness.Parameters(nil)},
	})
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 200)
	return c, net, w
}

// awaitCommonCause waits until status names the master as the cause of the slow standbys, with that text in its remedy.
// It checks that no standby is blamed.
func awaitCommonCause(t *testing.T, c *harness.Cluster, master *harness.Keeper, remedy string) {
	t.Helper()
	found, all := c.AwaitProblem(2*waitTimeout, "status", remedy)
	blamesStandby := slices.ContainsFunc(all, func(p event.Problem) bool { return strings.HasPrefix(p.Text, "Standby ") })
	if blamesStandby || !strings.Contains(found.Text, "The likely cause is the master "+master.UID) {
		t.Errorf("status reports %s, want the master as the cause, and no problem of a single standby", all)
	}
}

func TestPacketLossOfTheMasterIsReportedAndASwitchoverHelps(t *testing.T) {
	t.Parallel()
	for name, drop := range map[string]func(*network.Host, int){
		"received": (*network.Host).DropRandomly,
		"sent":     (*network.Host).DropSentRandomly,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, net, w := startWritingCluster(t)
			master, standbys := c.Roles()
			// With more loss, commits or heartbeats may stall for so long that the sentinel replaces the master by itself.
			drop(net.Host(master.UID), 25)

			awaitCommonCause(t, c, master, "if its network is at fault: stolonctl switchover")
			c.Paste(2*waitTimeout, "stolonctl switchover")
			if now := c.AwaitNewMaster(waitTimeout, master); !slices.Contains(standbys, now) {
				t.Fatalf("the master is %s, want a former standby", now.UID)
			}
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 200)
			w.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

// The WAL senders get as little processor time as on an overloaded machine.
func TestLoadOfTheMasterIsReported(t *testing.T) {
	t.Parallel()
	c, _, _ := startWritingCluster(t)
	master, _ := c.Roles()
	end := harness.Crawl(t, master.ServerProcesses("walsender")...)

	awaitCommonCause(t, c, master, "reduce that load")
	end()
	c.AwaitResolved(waitTimeout, "status", event.StandbySlow)
}

// With heavy loss a switchover is usually rolled back, because the master can't deliver its last WAL in time.
func TestFailkeeperReplacesAMasterThatLosesManyPackets(t *testing.T) {
	t.Parallel()
	c, net, w := startWritingCluster(t)
	master, _ := c.Roles()
	net.Host(master.UID).DropRandomly(25)
	command := "stolonctl failkeeper " + master.UID
	awaitCommonCause(t, c, master, "rolled back: "+command)

	net.Host(master.UID).DropRandomly(50)
	c.Paste(waitTimeout, command)
	c.AwaitNewMaster(2*waitTimeout, master)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 200)
	w.WantAll(t, c.Proxies[0].SQL())
}
