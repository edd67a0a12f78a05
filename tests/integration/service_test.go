//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/tests/certs"
	"stolon/tests/harness"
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
		if master.SQL().Query("select current_setting('server_version_num')::int >= 150000") == "true" {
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
