//go:build integration

package hostfaults

import (
	"fmt"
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

// awaitCommonCause waits until status names the common cause of the slow standbys, and checks that it blames none.
func awaitCommonCause(t *testing.T, c *harness.Cluster, cause string) event.Problem {
	t.Helper()
	found, all := c.AwaitProblem(waitTimeout+15*time.Second, "status", cause)
	if slices.ContainsFunc(all, func(p event.Problem) bool { return strings.HasPrefix(p.Text, "Standby ") }) {
		t.Errorf("status reports %s, want no problem of a single standby", all)
	}
	return found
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

			awaitCommonCause(t, c, "the network of the master "+master.UID)
			c.Paste(2*waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl switchover"))
			if now := c.AwaitNewMaster(waitTimeout, master); !slices.Contains(standbys, now) {
				t.Fatalf("the master is %s, want a former standby", now.UID)
			}
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 200)
			w.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

// The load would move with the master. The WAL senders get as little processor time as on an overloaded machine.
func TestLoadOfTheMasterIsReportedWithoutASwitchover(t *testing.T) {
	t.Parallel()
	c, _, _ := startWritingCluster(t)
	master, _ := c.Roles()
	end := harness.Crawl(t, master.ServerProcesses("walsender")...)

	awaitCommonCause(t, c, "the load of the master "+master.UID)
	harness.Consistently(t, 10*time.Second, "no switchover is offered", func() (string, bool) {
		time.Sleep(500 * time.Millisecond)
		problems := fmt.Sprint(c.Problems("status"))
		return problems, !strings.Contains(problems, "stolonctl switchover")
	})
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
	awaitCommonCause(t, c, "rolled back: "+command)

	net.Host(master.UID).DropRandomly(50)
	c.Paste(waitTimeout, command)
	c.AwaitNewMaster(2*waitTimeout, master)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 200)
	w.WantAll(t, c.Proxies[0].SQL())
}

// One connection doesn't show which of its ends loses the packets.
func TestPacketLossWithOneStandbyNamesBothMachines(t *testing.T) {
	t.Parallel()
	c, net := start(t, harness.Options{
		Keepers: 2, Proxies: 1, Flags: []string{},
		Spec: harness.Spec{"initMode": "new", "synchronousReplication": true, "pgParameters": harness.Parameters(nil)},
	})
	c.AwaitSynchronous(waitTimeout)
	harness.StartWriter(c.Proxies[0].SQL()).AwaitRows(t, waitTimeout, 200)
	master, _ := c.Roles()
	net.Host(master.UID).DropRandomly(25)

	_, all := c.AwaitProblem(waitTimeout+15*time.Second, "status", "either may be at fault")
	if text := fmt.Sprint(all); strings.Contains(text, "disk") || strings.Contains(text, "stolonctl switchover") {
		t.Errorf("status reports %s, want neither the standby's disk nor a switchover", text)
	}
}
