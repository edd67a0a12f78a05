//go:build integration

package integration

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// defaults is a spec with 0.17's intervals: failInterval is 20 s.
func defaults(more harness.Spec) harness.Spec {
	s := harness.Spec{"initMode": "new", "pgParameters": harness.Parameters(nil)}
	maps.Copy(s, more)
	return s
}

// A master that is killed together with its keeper is replaced long before failInterval, because its
// standbys suspect it. With synchronous replication nothing is lost.
func TestFastFailoverOfKilledMaster(t *testing.T) {
	forEachShape(t, func(t *testing.T, v variant, keepers int) {
		c := harness.Start(t, harness.Options{Keepers: keepers, Sentinels: 2, Proxies: 2, Spec: defaults(v.spec)})
		w := harness.StartWriter(c.Proxies[0].SQL(), c.Proxies[1].SQL())
		w.AwaitRows(t, waitTimeout, 20)
		master, standbys := c.Roles()
		master.AwaitProbed(waitTimeout, len(standbys))

		at := time.Now()
		master.KillBoth()
		c.AwaitNewMaster(15*time.Second, master) // 0.7 s on an idle machine
		w.AwaitRowsSince(t, 15*time.Second, time.Now(), 20)
		t.Logf("%s without an acknowledgement", w.Gap(at).Round(time.Millisecond))
		wantLogged(t, c, "the master is dead") // the leader may have changed (protocol.md S23)

		master.Start()
		c.AwaitHealthy(2*waitTimeout, keepers)
		now, _ := c.Roles()
		wantFailoverLogged(t, c, master, now)
		loss := map[bool]string{false: "because replication was asynchronous", true: "No acknowledged commit."}[v.sync()]
		c.WantExplained(t, w, at, master, now, "the master is dead", "no process refuted its 3 suspicions",
			"from when other processes lost contact with "+master.UID, loss)
		if v.sync() {
			w.WantAll(t, c.Proxies[0].SQL())
		}
	})
}

// A standby detects the master's death even if there are no clients.
func TestFastFailoverWithoutClients(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(nil)})
	master, _ := c.Roles()
	master.AwaitProbed(waitTimeout, 1)
	at := time.Now()
	master.KillBoth()
	c.AwaitNewMaster(15*time.Second, master)
	t.Logf("another is routed after %s", time.Since(at).Round(time.Millisecond))
}

// startWithWriter starts a cluster and a client that writes.
func startWithWriter(t *testing.T, spec harness.Spec) (*harness.Cluster, *harness.Writer, *harness.Keeper) {
	t.Helper()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(spec)})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, _ := c.Roles()
	return c, w, master
}

// A master that may be alive is not replaced.
func TestLiveMasterIsNotReplaced(t *testing.T) {
	t.Parallel()
	const long = 5 * time.Second // many times what it takes to detect a crash, and below silenceTimeout
	t.Run("a frozen machine", func(t *testing.T) {
		t.Parallel()
		c, w, master := startWithWriter(t, asyncOnly.spec) // a synchronous one is replaced, which loses nothing
		master.Freeze()
		harness.WantSameMaster(t, c, long)
		master.Resume()
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	})
	t.Run("PostgreSQL frozen under a living keeper", func(t *testing.T) {
		t.Parallel()
		c, w, master := startWithWriter(t, nil)
		master.Freeze()
		master.Process.Resume()
		harness.WantSameMaster(t, c, long)
		master.Resume()
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	})
	t.Run("an operator restarts the keeper", func(t *testing.T) {
		t.Parallel()
		c, w, master := startWithWriter(t, nil)
		master.Stop()
		harness.WantSameMaster(t, c, long)
		master.Start()
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	})
	t.Run("fastFailover is off", func(t *testing.T) {
		t.Parallel()
		c, _, master := startWithWriter(t, harness.Spec{"fastFailover": false})
		master.KillBoth()
		harness.WantSameMaster(t, c, long)
		c.AwaitNewMaster(2*waitTimeout, master)
	})
	t.Run("the store is away", func(t *testing.T) {
		t.Parallel()
		c, w, master := startWithWriter(t, asyncOnly.spec) // a synchronous one is replaced for its crash
		was := c.Data().Cluster.Status.Master
		c.Server.Freeze()
		master.KillPostgres()
		harness.Await(t, waitTimeout, "a proxy is refused", func() (string, bool) {
			_, err := master.SQL().Try(time.Second, "select 1")
			return "", err != nil
		})
		harness.Await(t, waitTimeout, "the keeper has missed the store", func() (string, bool) {
			return "", master.Logged(0, "does not answer within")
		})
		c.Server.Resume()
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20) // restarted in place
		if now := c.Data().Cluster.Status.Master; now != was {
			t.Errorf("%s was replaced by %s", was, now)
		}
		harness.WantSameMaster(t, c, long)
	})
	for name, endsProbes := range map[string]bool{"established ones live": false, "the probes' session ends": true} {
		t.Run("new connections are rejected, "+name, func(t *testing.T) {
			t.Parallel()
			c, front := rejectable(t, byDefault)
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			master, _ := c.Roles()
			master.AwaitProbed(waitTimeout, 1)
			front.reject()
			if endsProbes {
				master.EndProbeSessions()
			}
			if _, err := c.Proxies[0].SQL().Try(time.Second, "select 1"); err == nil {
				t.Fatal("a new connection was made")
			}
			harness.WantSameMaster(t, c, 2*long) // a standby reports after 4.5 s that it can't reach the master
			if n := w.Connections(); n > 0 {
				t.Errorf("%d connections have ended", n)
			}
		})
	}
	t.Run("new connections are rejected and the keeper is silent", func(t *testing.T) {
		t.Parallel()
		c, front := rejectable(t, asyncOnly) // a synchronous master that nothing can connect to is replaced
		w := harness.StartWriter(c.Proxies[0].SQL())
		w.AwaitRows(t, waitTimeout, 20)
		master, _ := c.Roles()
		master.Process.Freeze() // its PostgreSQL keeps running
		front.reject()
		if _, err := c.Proxies[0].SQL().Try(time.Second, "select 1"); err == nil {
			t.Fatal("a new connection was made")
		}
		harness.WantSameMaster(t, c, long)
		if n := w.Connections(); n > 0 {
			t.Errorf("%d connections have ended", n)
		}
		master.Process.Resume()
	})
}

// rejectable is a cluster whose master is reached through a relay.
func rejectable(t *testing.T, v variant) (*harness.Cluster, relay) {
	t.Helper()
	relays := map[string]relay{}
	c := harness.Start(
		t,
		harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(v.spec), NoWait: true, Keeper: func(k *harness.Keeper) {
			relays[k.UID] = startRelay(t, k.Port, forwardAll)
			k.Flags = append(k.Flags, "--pg-advertise-address=127.0.0.1", "--pg-advertise-port="+relays[k.UID].port)
		}},
	)
	c.AwaitHealthy(2*waitTimeout, 2)
	master, _ := c.Roles()
	return c, relays[master.UID]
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
				"PostgreSQL could not be started",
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
