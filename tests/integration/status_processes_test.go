//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// status has the fields of "stolonctl status -f json-v2" that these tests use.
type status struct {
	Condition  string
	Outage     string
	Verdicts   string
	Switchover string
	Master     string
	Keepers    []struct{ UID, Role, State, Detail string }
	Sentinels  []struct{ UID, State string }
	Proxies    []struct{ UID, State string }
	Failover   struct{ Successor, Waiting, Text string }
	Problems   []struct{ Code, Text string }
}

func readStatus(t *testing.T, c *harness.Cluster) status {
	t.Helper()
	var s status
	if out := c.Ctl("status", "-f", "json-v2"); json.Unmarshal([]byte(out), &s) != nil {
		t.Fatalf("status printed %s", out)
	}
	return s
}

func (s status) state(k *harness.Keeper) string {
	for _, row := range s.Keepers {
		if row.UID == k.UID {
			return row.State
		}
	}
	return ""
}

func (s status) has(code string) bool {
	return slices.ContainsFunc(s.Problems, func(p struct{ Code, Text string }) bool { return p.Code == code })
}

// awaitStatus waits until the status satisfies a condition, and logs it.
func awaitStatus(t *testing.T, c *harness.Cluster, limit time.Duration, what string, ok func(status) bool) {
	t.Helper()
	began := time.Now()
	harness.Await(t, limit, "status: "+what, func() (string, bool) {
		s := readStatus(t, c)
		return fmt.Sprintf("%+v", s), ok(s)
	})
	t.Logf("%s, after %s:\n%s", what, time.Since(began).Round(100*time.Millisecond), c.Ctl("status", "-f", "table"))
}

// status shows a failed process that has missed a heartbeat, predicts the right successor, and
// names what blocks writes.
func TestStatusReportsFailedProcesses(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Sentinels: 2, Proxies: 2, Spec: defaults(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	awaitStatus(t, c, waitTimeout, "healthy", func(s status) bool {
		return s.Condition == "healthy" && s.Failover.Successor != ""
	})
	// The target is 100 ms, but on a loaded machine "stolonctl version" alone takes that long.
	best := map[string]time.Duration{"status": time.Hour, "version": time.Hour}
	for range 20 {
		for command, least := range best {
			began := time.Now()
			c.Ctl(command)
			best[command] = min(least, time.Since(began))
		}
	}
	t.Logf("status takes %s, version %s", best["status"].Round(time.Millisecond), best["version"].Round(time.Millisecond))
	master, _ := c.Roles()

	master.Kill()
	awaitStatus(t, c, waitTimeout, "the master's keeper is silent", func(s status) bool {
		return s.state(master) == "silent" && s.has("master-keeper-down") && s.Failover.Successor != ""
	})
	master.Start()
	awaitStatus(t, c, waitTimeout, "healthy again", func(s status) bool { return s.Condition == "healthy" })

	successor := readStatus(t, c).Failover.Successor
	watch := c.StartCtl("status", "--watch", "-f", "table")
	watch.AwaitLog(waitTimeout, 0, "Clients are served by "+master.UID)
	master.KillBoth()
	next := c.AwaitNewMaster(15*time.Second, master)
	if next.UID != successor {
		t.Errorf("%s took over, status had named %s", next.UID, successor)
	}
	awaitStatus(t, c, 2*time.Second, "the old master is dead", func(s status) bool { return s.state(master) == "dead" })
	awaitStatus(t, c, waitTimeout, "the new one serves", func(s status) bool {
		return s.Master == next.UID && s.state(next) == "running" && s.Condition == "impaired"
	})

	watch.AwaitLog(waitTimeout, 0, "Clients are served by "+next.UID)
	watch.Stop()
	for line := range strings.Lines(watch.Log()) {
		if strings.HasPrefix(line, "Cluster ") {
			t.Log(line)
		}
	}

	_, standbys := c.Roles()
	for _, k := range standbys {
		if k != master {
			k.KillBoth()
		}
	}
	awaitStatus(t, c, waitTimeout, "writes wait", func(s status) bool {
		return s.has("writes-blocked") && s.Failover.Successor == "" && s.Condition == "down"
	})
	harness.Consistently(t, 25*time.Second, "dead remains dead", func() (string, bool) {
		s := readStatus(t, c)
		return fmt.Sprintf("%+v", s), s.state(master) == "dead"
	})
	t.Logf("later:\n%s", c.Ctl("status", "-f", "table"))
}

// A keeper that shut down gracefully is shown as stopped, not as silent or dead.
func TestStatusReportsStoppedKeeper(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(nil)})
	_, standbys := c.Roles()
	standbys[0].Stop()
	harness.Consistently(t, 30*time.Second, "it is stopped", func() (string, bool) {
		s := readStatus(t, c)
		return fmt.Sprintf("%+v", s), s.state(standbys[0]) == "stopped" && s.has("keeper-down")
	})
}

// The history reports no loss for a master whose keeper shut down gracefully.
func TestHistoryExplainsAStop(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, _ := c.Roles()
	at := time.Now()
	master.Stop()
	now := c.AwaitNewMaster(waitTimeout, master)
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	c.WantExplained(
		t,
		w,
		at,
		master,
		now,
		"the master's keeper was stopped",
		"earlier that it was stopped normally",
		"from when "+master.UID+" was stopped until",
		"Nothing. "+master.UID+" was shut down normally",
	)
	w.WantAll(t, c.Proxies[0].SQL())
}

// A partitioned master is shown as silent, not dead, and its successor is predicted.
func TestStatusReportsSilentMaster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(nil)})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, standbys := c.Roles()
	awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool { return s.Failover.Successor == standbys[0].UID })
	at := time.Now()
	master.Freeze()
	c.AwaitNewMaster(2*waitTimeout, master)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	c.WantExplained(t, w, at, master, standbys[0], "the master does not answer its standbys", "no process refuted")
	awaitStatus(t, c, waitTimeout, "it is silent after the failover", func(s status) bool {
		return s.state(master) == "silent" && s.Condition == "impaired"
	})
	master.Resume()
	awaitStatus(t, c, 2*waitTimeout, "healthy again", func(s status) bool { return s.Condition == "healthy" })
}

// A master without a keeper serves clients until its PostgreSQL dies. No client is needed to notice that.
func TestStatusReportsOutageWithoutClients(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: defaults(nil)})
	master, _ := c.Roles()

	master.Kill()
	awaitStatus(t, c, waitTimeout, "clients are served without the keeper", func(s status) bool {
		return s.has("master-keeper-down") && s.Condition == "impaired"
	})

	master.KillAllOfPostgres()
	awaitStatus(t, c, waitTimeout, "the cluster is down", func(s status) bool { return s.Condition == "down" })
}

// A standby whose PostgreSQL does not start is shown as unhealthy.
func TestStatusReportsFailedStart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	_, standbys := c.Roles()
	k := standbys[0]
	k.Stop()
	other, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", k.Port))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	k.Start()
	awaitStatus(t, c, waitTimeout, "PostgreSQL does not start", func(s status) bool {
		return s.state(k) == "can't start" && s.Condition == "impaired" && s.has("step-fails")
	})
	awaitProblem(t, c, "could not bind", "Address already in use")
	other.Close()
	awaitStatus(t, c, waitTimeout, "healthy again", func(s status) bool { return s.Condition == "healthy" })
}

// A keeper that starts with a password that PostgreSQL doesn't have can't change it. status gives the
// operator the remedy.
func TestStatusReportsWrongKeeperPassword(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	k := c.Keepers[0]
	k.Kill()
	if err := os.WriteFile(filepath.Join(c.Dir, "su.password"), []byte("another"), 0o600); err != nil {
		t.Fatal(err)
	}
	k.Start()
	awaitProblem(t, c, "can't log in as superuser", "ALTER ROLE")
	k.SQL().Query("alter role " + harness.Superuser + " password 'another'")
	awaitStatus(t, c, waitTimeout, "healthy again", func(s status) bool { return s.Condition == "healthy" })
}

// A standby that reconnects needs the replication role's current password. status tells the operator
// to update the keepers' password file.
func TestStatusReportsChangedPassword(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, standbys := c.Roles()
	master.SQL().Query("alter role " + harness.Replication + " password 'another'")
	standbys[0].KillPostgres()
	awaitProblem(
		t,
		c,
		"refuses new connections of the replication role",
		"password authentication failed",
		"--pg-repl-passwordfile",
	)
	if err := os.WriteFile(filepath.Join(c.Dir, "repl.password"), []byte("another"), 0o600); err != nil {
		t.Fatal(err)
	}
	awaitStatus(t, c, 3*waitTimeout, "healthy again", func(s status) bool { return s.Condition == "healthy" })
}

func TestStatusReportsSlotThatCannotBeCreated(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	master, _ := c.Roles()
	master.SQL().Query("select count(pg_create_physical_replication_slot('user' || n)) " +
		"from generate_series(1, current_setting('max_replication_slots')::int) n")
	c.Patch(`{"additionalMasterReplicationSlots":["more"]}`)
	awaitProblem(t, c, "stolon_more", "all replication slots are in use")

	master.SQL().Query("select pg_drop_replication_slot('user1')")
	harness.Await(t, waitTimeout, "the problem has ended", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status")
		return out, !strings.Contains(out, "stolon_more, retrying")
	})
}

func TestStatusWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Relays: true})
	proxy := c.Proxies[0]
	if c.Server.Backend == servers.Etcd && !event.Contains(c.Problems("doctor"), event.StoreEndpoints) {
		t.Error("doctor doesn't report that the daemons use other endpoints than etcd advertises")
	}

	proxy.Stop()
	occupant, err := new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(proxy.SQL().Host, proxy.Port))
	if err != nil {
		t.Fatal(err)
	}
	defer occupant.Close()
	proxy.Start()
	awaitStatus(t, c, waitTimeout, "the proxy says why it serves no client", func(s status) bool {
		return s.has("process-blocked") && s.Outage != ""
	})
	_ = occupant.Close()
	c.Ctl("wait", "--timeout="+waitTimeout.String())

	w := harness.StartWriter(proxy.SQL())
	w.AwaitRows(t, waitTimeout, 5)
	for _, p := range daemonsOf(c) {
		p.Relay.Partition()
	}
	awaitStatus(t, c, 2*waitTimeout, "all heartbeats have expired", func(s status) bool {
		if s.Condition == "down" || s.Condition == "interrupted" {
			t.Fatalf("got %+v while clients are served", s)
		}
		staysListed := c.Server.Backend == servers.Kubernetes // the API server expires nothing
		return s.Condition == "unknown" && (staysListed || len(s.Proxies)+len(s.Sentinels) == 0)
	})
	if out := c.Ctl("status"); strings.Contains(out, "terminate") || strings.Contains(out, "failkeeper") {
		t.Errorf("status advises what would end the service:\n%s", out)
	}
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)
	w.Stop()
}
