//go:build integration

package integration

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

// probeSessions counts the sessions that the standbys' keepers have on an instance.
const probeSessions = "select count(*) " + fromProbeSessions

const fromProbeSessions = "from pg_stat_activity " +
	"where application_name = 'stolon keeper' and client_addr is not null and datname = 'postgres'"

// awaitConfirmed calls fault, and returns the first suspicion that is confirmed afterwards.
func awaitConfirmed(t *testing.T, c *harness.Cluster, fault func()) cluster.Suspicion {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	changes := c.Store.WatchSuspicions(ctx)

	start := time.Now()
	fault()
	for suspicions := range changes {
		for _, s := range suspicions {
			t.Logf("suspicion %d (%s) after %s", s.Value.Count, s.Value.Cause, time.Since(start).Round(time.Millisecond))
			if s.Value.Count == cluster.ConfirmedCount {
				return s.Value
			}
		}
	}
	t.Fatal("no suspicion was confirmed")
	return cluster.Suspicion{}
}

func awaitNoSuspicion(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.Await(t, waitTimeout, "no suspicion is stored", func() (string, bool) {
		st, err := c.Store.State(t.Context())
		if err != nil {
			return err.Error(), false
		}
		return fmt.Sprint(st.Suspicions), len(st.Suspicions) == 0
	})
}

// The detector works with TLS and strict access, leaves nothing in the master's log, and tells silence from a crash.
func TestStandbySuspectsOnlyMasterThatHasFailed(t *testing.T) {
	t.Parallel()
	cert, key := certs.New(t, t.TempDir(), "authority").Sign("server")
	c := harness.Start(t, harness.Options{
		Keepers: 2,
		Spec: harness.FastSpec(harness.Spec{
			"defaultSUReplAccessMode": "strict",
			"silenceTimeout":          "3s",
			"pgParameters": harness.Parameters(map[string]string{
				"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key,
			}),
		}),
		Keeper: func(k *harness.Keeper) { k.Flags = []string{"--pg-sslmode=require"} },
	})
	master, standbys := c.Roles()
	server := master.SQL().TLS()
	server.AwaitQuery(waitTimeout, probeSessions, "1")
	server.Query("create database other")
	server.Query("drop database other")

	// Until it has logged in again, the keeper probes with new connections. On a loaded machine a slow probe may
	// cause a suspicion, but not each time.
	masterMark := master.Mark()
	harness.Await(t, waitTimeout, "a terminated session causes no suspicion", func() (string, bool) {
		terminated, standbyMark := master.Mark(), standbys[0].Mark()
		server.Query("select pg_terminate_backend(pid) " + fromProbeSessions)
		master.AwaitLog(waitTimeout, terminated, "terminating connection due to administrator command")
		server.AwaitQuery(waitTimeout, probeSessions, "1")
		return "a suspicion", !standbys[0].Logged(standbyMark, "suspecting the master")
	})
	noise := regexp.MustCompile(`.*(could not|GSSAPI|SSL|startup packet|pg_hba).*`)
	if line := noise.FindString(master.Log()[masterMark:]); line != "" {
		t.Errorf("the master has logged a probe: %s", line)
	}

	c.Sentinels[0].Stop() // so that the master stays the same
	if got := awaitConfirmed(t, c, master.Freeze).Cause; got != cluster.CauseSilent {
		t.Errorf("cause = %q for a frozen machine, want %q", got, cluster.CauseSilent)
	}
	master.Resume()
	awaitNoSuspicion(t, c)

	server.AwaitQuery(waitTimeout, probeSessions, "1")
	if got := awaitConfirmed(t, c, master.KillBoth).Cause; got != cluster.CauseExited {
		t.Errorf("cause = %q for killed processes, want %q", got, cluster.CauseExited)
	}
}

// A master that has no connection slot left answers, so it isn't suspected even while its keeper can't refute.
func TestMasterWithTooManyClientsIsNotSuspected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: defaults(harness.Spec{
		"silenceTimeout": "3s",
		"failInterval":   "10m", // longer than the keeper is frozen
		"pgParameters":   harness.Parameters(map[string]string{"max_connections": "12"}),
	})})
	master, standbys := c.Roles()
	standby := standbys[0]
	standby.Kill()
	master.SQL().AwaitQuery(waitTimeout, probeSessions, "0")
	master.Process.Freeze() // first, because its test login would free a slot
	defer master.Process.Resume()
	defer master.SQL().ExhaustConnections()()

	mark := standby.Mark()
	standby.Flags = []string{"--log-level=debug"}
	standby.Start()
	standby.AwaitLog(waitTimeout, mark, "cannot log in to the master")
	// On a loaded machine a slow probe may cause a first suspicion, which its answer withdraws.
	harness.Consistently(t, 5*time.Second, "no suspicion is confirmed", func() (string, bool) {
		st, err := c.Store.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(st.Suspicions), st.Suspicions[standby.UID].Count < cluster.ConfirmedCount
	})
}
