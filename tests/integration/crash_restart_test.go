//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The keeper restarts a killed PostgreSQL in place, without a failover or a lost row. Fast failover is
// off, because on a loaded machine the keeper may refute a suspicion too late.
func TestKilledPostgresIsRestartedInPlace(t *testing.T) {
	t.Parallel()
	for _, sync := range []bool{false, true} {
		t.Run(fmt.Sprintf("synchronous %t", sync), func(t *testing.T) { killedPostgresIsStartedInPlace(t, sync) })
	}
}

func killedPostgresIsStartedInPlace(t *testing.T, sync bool) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": sync, "fastFailover": false, "failInterval": "20s"})})
	if sync {
		c.AwaitSynchronous(waitTimeout)
	}
	master, _ := c.Roles()
	was := c.Data().Cluster.Status.Master
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	at := time.Now()
	master.KillPostgres()
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	gap := w.Gap(at)
	t.Logf("%s without an acknowledgement", gap.Round(time.Millisecond))
	if cd := c.Data(); cd.Cluster.Status.Master != was || cd.Proxy.Spec.MasterDBUID != was {
		t.Errorf("the master was %s, and now: %s", was, harness.Summary(cd))
	}
	output, _, _ := strings.Cut(
		c.AwaitHistory(waitTimeout,
			master.UID+": PostgreSQL started again: it had ended unexpectedly (signal: killed). Clients had no master for "),
		" ",
	)
	// The backends of a killed postmaster may serve their clients a little longer.
	if took, err := time.ParseDuration(
		strings.TrimSuffix(output, "."),
	); err != nil || took <= 0 ||
		took > gap+time.Second {
		t.Errorf("clients waited %s, and the history printed %q", gap, output)
	}
	w.WantAll(t, c.Proxies[0].SQL())
	c.AwaitHealthy(waitTimeout, 2)
}

// PostgreSQL dies and can't be restarted. The failover happens long before failInterval, and loses
// nothing with synchronous replication.
func TestFastFailoverWhenMasterFailsToStart(t *testing.T) {
	t.Parallel()
	type deed func(*testing.T, *harness.Cluster, *harness.Keeper)
	for name, tt := range map[string]struct{ spoil deed }{
		"WAL": {spoil: func(t *testing.T, _ *harness.Cluster, k *harness.Keeper) {
			segments, err := filepath.Glob(filepath.Join(k.PGDir(), "pg_wal", "0*"))
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range segments {
				if err := os.Remove(s); err != nil {
					t.Fatal(err)
				}
			}
		}},
		"control file": {
			spoil: func(t *testing.T, _ *harness.Cluster, k *harness.Keeper) {
				if err := os.WriteFile(filepath.Join(k.PGDir(), "global", "pg_control"), make([]byte, 8192), 0o600); err != nil {
					t.Fatal(err)
				}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Keepers: 3,
				Proxies: 1,
				// With fastFailover the crash itself could cause the failover.
				Spec: harness.FastSpec(harness.Spec{
					"synchronousReplication": true, "failInterval": "120s", "fastFailover": false,
				}),
			})
			c.AwaitSynchronous(waitTimeout)
			master, _ := c.Roles()
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			tt.spoil(t, c, master) // first: it would be started again in a moment
			at := time.Now()
			master.KillPostgres()
			now := c.AwaitNewMaster(waitTimeout, master)
			w.AwaitRowsSince(t, waitTimeout, at, 20)
			c.WantExplained(
				t,
				w,
				at,
				master,
				now,
				"the master's PostgreSQL does not start",
				"PostgreSQL had failed to start",
				"No acknowledged commit.",
			)
			if text := c.Ctl("history", "--explain", "1"); regexp.MustCompile(`start\s+1\s+times`).MatchString(text) {
				t.Errorf("the master was replaced after one failed start, want at least two:\n%s", text)
			}
			w.WantAll(t, c.Proxies[0].SQL())
			c.AwaitHealthy(2*waitTimeout, 3)
		})
	}
}

// A keeper that is killed and started again adopts its running PostgreSQL:
// clients keep their connections, changes still arrive, and a stop stops it.
func TestClientsSurviveKeeperRestart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "failInterval": "60s", "proxyTimeout": "60s"})}) // however long a start takes
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	for _, k := range c.Keepers {
		w.AwaitRows(t, waitTimeout, 20)
		pid, boot := k.Postmaster(), c.Data().Keepers[k.UID].Status.BootUUID
		k.Kill()
		w.AwaitRows(t, waitTimeout, 20)
		k.Start()
		harness.Await(t, waitTimeout, "the new process is known", func() (string, bool) {
			cd := c.Data()
			return harness.Summary(cd), cd.Keepers[k.UID].Status.BootUUID != boot
		})
		c.AwaitHealthy(waitTimeout, 2)
		w.AwaitRows(t, waitTimeout, 100)
		if got := k.Postmaster(); got != pid {
			t.Errorf("%s: the postmaster is %d, no longer %d", k.UID, got, pid)
		}
	}
	if n := w.Connections(); n != 0 {
		t.Errorf("the client had to reconnect %d times", n)
	}
	c.Patch(`{"pgParameters":{"work_mem":"5MB"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	}
	master, _ := c.Roles()
	at := time.Now()
	master.KillPostgres() // not its keeper's child
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	for _, k := range c.Keepers {
		k.Stop()
		if pid := k.Postmaster(); pid != 0 {
			t.Errorf("postgres %d still runs after its keeper has stopped", pid)
		}
	}
}

// PostgreSQL outlives its keeper, and the next keeper has another address.
func TestAdoptedInstanceMovesToNewAddress(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Sentinels: 1, Proxies: 1, Spec: harness.FastSpec(nil)})
	k, client := c.Keepers[0], c.Proxies[0].SQL()
	for _, at := range []struct{ address, port string }{
		{"127.0.0.1", strconv.Itoa(servers.Port(t))}, {"127.0.0.2", k.Port},
	} {
		client.AwaitQuery(waitTimeout, "select 1", "1")
		k.Kill()
		k.Flags = []string{"--pg-listen-address=" + at.address, "--pg-port=" + at.port}
		k.Start()
		client.AwaitQuery(waitTimeout, "select inet_server_addr(), inet_server_port()", at.address+"|"+at.port)
	}
}
