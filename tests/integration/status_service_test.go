//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/status/live"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

// All processes are alive and connected in these faults, and yet clients fail.
func TestStatusAgreesWithClients(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, failInterval string) (*harness.Cluster, *harness.Keeper, *harness.Keeper) {
		t.Parallel()
		parameters := harness.Parameters(map[string]string{"max_connections": "12"})
		c := harness.Start(t, harness.Options{
			Keepers: 2, Proxies: 1,
			Spec: harness.FastSpec(harness.Spec{"pgParameters": parameters, "failInterval": failInterval}),
		})
		master, standbys := c.Roles()
		return c, master, standbys[0]
	}

	t.Run("a full server is reported and stays the master", func(t *testing.T) {
		c, master, standby := start(t, "5s")
		postmaster := master.Postmaster()
		w := harness.StartWriter(c.Proxies[0].SQL())
		w.AwaitRows(t, waitTimeout, 5)

		freeFirst := master.SQL().StallLogins()
		awaitProblem(t, c, "New clients can't log in", "too many clients")

		// The next keeper process gets no session at all.
		c.Sentinels[0].Stop() // StallLogins may take longer than failInterval
		master.Kill()
		standby.Process.Freeze() // a probe occupies a slot only briefly, and would leave it to the next process
		// The keeper's sessions may free their slots only after a round of stalled logins.
		frees := []func(){freeFirst}
		refusals := 0
		harness.Await(t, waitTimeout, "the server stays full", func() (string, bool) {
			err := master.SQL().Connect(5 * time.Second)
			if err == nil {
				refusals = 0
				frees = append(frees, master.SQL().StallLogins())
			} else {
				refusals++
			}
			return fmt.Sprint(err), refusals == 10
		})
		master.Start()
		c.Sentinels[0].Start()
		awaitStatus(t, c, waitTimeout, "no login", func(s status) bool { return s.state(master) == "no login" })
		standby.Process.Resume()
		harness.WantSameMaster(t, c, 7*time.Second) // longer than failInterval
		w.AwaitRows(t, waitTimeout, 5)

		for _, free := range frees {
			free()
		}
		awaitHealthyStatus(t, c)
		if master.Postmaster() != postmaster || w.Connections() > 0 {
			t.Errorf("the postmaster is %d, want %d; the writer lost %d connections",
				master.Postmaster(), postmaster, w.Connections())
		}
	})

	t.Run("broken logins cause a restart, and bad settings don't", func(t *testing.T) {
		c, master, standby := start(t, "20s") // for the restart on a loaded machine
		if harness.MajorVersion(t) >= 15 {
			postmaster := master.Postmaster() // in earlier versions a login needs no dynamic shared memory
			master.DeleteSharedMemory()
			if err := master.SQL().Connect(waitTimeout); err == nil {
				t.Fatal("a login works without the shared memory")
			}
			c.Proxies[0].SQL().AwaitQuery(waitTimeout, "show port", master.Port)
			c.AwaitHistory(waitTimeout, "every login failed")
			if master.Postmaster() == postmaster {
				t.Error("the master was not restarted")
			}
			awaitHealthyStatus(t, c)
		}

		postmaster := master.Postmaster()
		standby.SQL().Query("select pg_wal_replay_pause()")
		awaitProblem(t, c, standby.UID+" has replayed no WAL", "replay is paused")
		cert, key := certs.New(t, t.TempDir(), "authority").SignUntil("server", time.Now().Add(-time.Hour))
		c.Patch(fmt.Sprintf(`{"pgParameters": {"ssl": "on", "ssl_cert_file": %q, "ssl_key_file": %q}}`, cert, key))
		awaitProblem(t, c, "The certificate in ssl_cert_file", "expired")
		c.Patch(`{"pgParameters": {"session_preload_libraries": "absent"}}`)
		awaitProblem(t, c, "New clients can't log in to PostgreSQL on keeper "+master.UID, `"absent"`)
		if master.Postmaster() != postmaster {
			t.Error("the master was restarted for a missing library")
		}
	})
}

// The condition says whether clients are served, and the prediction is what the leader then does.
func TestConditionAgreesWithClients(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, keepers int, spec harness.Spec) (*harness.Cluster, *harness.Keeper, []*harness.Keeper) {
		t.Parallel()
		c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: harness.FastSpec(spec)})
		awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool {
			return s.Condition == "healthy" && s.Failover.Successor != ""
		})
		master, standbys := c.Roles()
		return c, master, standbys
	}
	awaitCondition := func(t *testing.T, c *harness.Cluster, condition, outage, verdicts string) {
		t.Helper()
		awaitStatus(t, c, waitTimeout, condition+" "+outage, func(s status) bool {
			return s.Condition == condition && s.Outage == outage && s.Verdicts == verdicts
		})
	}

	t.Run("the master is kept without its keeper until commits wait", func(t *testing.T) {
		c, master, standbys := start(t, 2, harness.Spec{"synchronousReplication": true, "minSynchronousStandbys": 0})
		c.AwaitSynchronous(waitTimeout)
		w := harness.StartWriter(c.Proxies[0].SQL())
		w.AwaitRows(t, waitTimeout, 5)

		master.Kill()
		awaitStatus(t, c, waitTimeout, "the leader keeps the master", func(s status) bool {
			isKept := strings.Contains(s.Failover.Text, "kept while clients commit")
			return s.Condition == "impaired" && isKept && s.Failover.Waiting != ""
		})
		c.Ctl("pause")
		c.Ctl("resume") // it needs no --yes
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)

		standbys[0].KillBoth()
		awaitCondition(t, c, "down", "commitsWait", "current")
		master.Start()
		standbys[0].Start()
		awaitHealthyStatus(t, c)
	})

	t.Run("a preparation interrupts nothing, unlike a lack of standbys or proxies", func(t *testing.T) {
		c, master, standbys := start(t, 2, harness.Spec{"synchronousReplication": true})
		if len(master.SignalServer("checkpointer", unix.SIGSTOP)) == 0 {
			t.Fatal("the master has no checkpointer")
		}
		switchover := c.StartCtl("switchover", "--yes")
		awaitStatus(t, c, waitTimeout, "clients are served during the preparation", func(s status) bool {
			return s.Switchover == "preparing" && (s.Condition == "healthy" || s.Condition == "impaired")
		})
		master.SignalServer("checkpointer", unix.SIGCONT)
		if code := switchover.AwaitExit(waitTimeout); code != 0 {
			t.Fatalf("the switchover exits with %d: %s", code, switchover.Log())
		}
		c.AwaitSynchronous(waitTimeout)
		awaitHealthyStatus(t, c)

		master.KillBoth() // it is the standby now
		awaitCondition(t, c, "down", "commitsWait", "current")
		c.Sentinels[0].Stop()
		awaitCondition(t, c, "down", "commitsWait", "missing")
		c.Sentinels[0].Start()
		c.Proxies[0].Kill()
		awaitCondition(t, c, "down", "noProxy", "current")
		if got := readStatus(t, c).Master; got != standbys[0].UID {
			t.Errorf("the master is %s, want %s", got, standbys[0].UID)
		}
	})

	t.Run("logins that may not read the files fail for every role", func(t *testing.T) {
		c, master, _ := start(t, 2, nil)
		base := filepath.Join(master.PGDir(), "base")
		if err := os.Chmod(base, 0); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = os.Chmod(base, 0o700) }() // the test's directory can't be removed otherwise

		awaitCondition(t, c, "down", "loginsFail", "current")
		c.AwaitRemedy(waitTimeout, "status", "stolonctl failkeeper")
	})

	t.Run("the command that status offers moves a master that rejects all logins", func(t *testing.T) {
		c, master, standbys := start(t, 2, nil)
		master.SQL().Query("create table kept as select 1 as n")

		// Sessions load a library that only the standby's machine has. The path is relative to the data directory.
		library := master.SQL().Query("select setting || '/plpgsql.so' from pg_config where name = 'PKGLIBDIR'")
		if err := os.Symlink(library, filepath.Join(standbys[0].PGDir(), "global", "preloaded.so")); err != nil {
			t.Fatal(err)
		}
		c.Patch(`{"pgParameters": {"session_preload_libraries": "global/preloaded.so"}}`)
		awaitCondition(t, c, "down", "loginsFail", "current")

		table := c.Ctl("status", "-f", "table")
		command := regexp.MustCompile(`stolonctl (failkeeper|switchover).*`).FindString(table)
		if command == "" {
			t.Fatalf("no command moves the master:\n%s", table)
		}
		c.Ctl(strings.Fields(command)[1:]...)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select current_setting('port') from kept", standbys[0].Port)
	})
}

func TestStandbyClusterReportsWhyItReceivesNoWAL(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	parameters := harness.Parameters(map[string]string{"archive_mode": "off"})
	c := standbyCluster(t, primary, 1, streaming(primary), harness.Spec{"pgParameters": parameters})
	awaitHealthyStatus(t, c)
	if out := c.Ctl("status", "-f", "json-v2"); !strings.Contains(out, "This is a standby cluster") {
		t.Errorf("the status doesn't say that it is a standby cluster: %s", out)
	}

	primary.SQL().Query("alter role " + harness.Replication + " nologin")
	primary.SQL().Query("select pg_terminate_backend(pid) from pg_stat_replication")
	awaitProblem(t, c, "has received no WAL from its primary for", "is not permitted to log in")
	if _, stderr, code := c.RunCtl("", "promote", "-y"); code != 0 || !strings.Contains(stderr, "has received no WAL") {
		t.Errorf("promote exits with %d and prints %q, want a warning", code, stderr)
	}
}

func awaitHealthyStatus(t *testing.T, c *harness.Cluster) {
	t.Helper()
	awaitStatus(t, c, waitTimeout, "healthy", func(s status) bool { return s.Condition == "healthy" })
}

// The heartbeat with which a proxy takes a new route still counts the clients that it has held for that route.
func TestNewMasterIsNotShownAsUnreachable(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.Spec{"initMode": "new"}})
	c.AwaitSynchronous(waitTimeout)
	writer := harness.StartWriter(c.Proxies[0].SQL())
	defer writer.Stop()

	follow := func(next *harness.Keeper) {
		harness.AwaitEvery(t, time.Millisecond, waitTimeout, next.UID+" serves clients", func() (string, bool) {
			state, err := c.Store.State(t.Context())
			if err != nil {
				return err.Error(), false
			}
			snapshot, err := live.Load(t.Context(), c.Store, state, live.LoadOptions{Now: time.Now()})
			if err != nil {
				return err.Error(), false
			}

			st, proxy := snapshot.Status, state.Proxies[c.Proxies[0].UID()]
			if st.Master == next.UID && st.Outage == cluster.OutageUnreachable {
				t.Fatalf("the status says %q; the proxy reports %+v", st.Summary, proxy)
			}
			return st.Summary, st.Master == next.UID && st.Outage == cluster.NoOutage &&
				proxy.Clients > 0 && proxy.Probe.DB == c.DB(next).UID
		})
	}

	first, second := pair(c)
	writer.AwaitRows(t, waitTimeout, 5)
	c.StartCtl("switchover", "--yes")
	follow(second)

	c.AwaitSynchronous(waitTimeout)
	writer.AwaitRows(t, waitTimeout, 5)
	second.KillBoth()
	follow(first)
}

// New data would only delay a standby that needs long for its recovery.
func TestRecoveringStandbyIsNotOfferedAReinit(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"failInterval": "1m"})})
	master, standby := pair(c)
	master.SQL().Load("create table filler as select generate_series(1, 1000000)") // exceeds shared_buffers
	c.AwaitCaughtUp(waitTimeout, master, standby)

	standby.KillBoth()
	standby.Start()
	harness.AwaitEvery(t, time.Millisecond, waitTimeout, "the recovery is suspended", func() (string, bool) {
		return standby.ProcessTitles(), len(standby.SignalServer("startup recovering", unix.SIGSTOP)) > 0
	})
	defer standby.SignalServer("startup", unix.SIGCONT)

	problem, _ := c.AwaitProblem(waitTimeout, "status", "PostgreSQL on keeper "+standby.UID+" is not ready")
	if strings.Contains(problem.String(), "reinit") {
		t.Errorf("the status advises new data: %s", problem)
	}
}
