//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// awaitGrants waits until every proxy has published a short lease that all keepers grant.
func awaitGrants(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.Await(t, waitTimeout, "all keepers grant the leases", func() (string, bool) {
		state, err := c.Store.State(t.Context())
		if err != nil {
			return err.Error(), false
		}
		for _, p := range c.Proxies {
			if info := state.Proxies[p.UID()]; info.LeaseMode != cluster.LeaseShort || len(info.Withheld) > 0 {
				return fmt.Sprintf("%s: %s, withheld by %v", p.Name, info.LeaseMode, info.Withheld), false
			}
		}
		return "", true
	})
}

// wantLogins requires that new clients are served for d.
func wantLogins(t *testing.T, d time.Duration, p *harness.Proxy) {
	t.Helper()
	harness.Consistently(t, d, "new clients are served", func() (string, bool) {
		_, err := p.SQL().Try(5*time.Second, "select 1")
		return fmt.Sprint(err), err == nil
	})
}

// Checks renew the lease, and the proxy identifies the master without its keeper (protocol.md P12).
func TestFrozenKeepersInterruptNoClient(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 1, Proxies: 1})
	before := c.Data()
	master, _ := c.Roles()
	awaitGrants(t, c)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	mark, frozen := master.Mark(), time.Now()
	for _, k := range c.Keepers {
		k.Process.Freeze()
	}
	wantLogins(t, 12*time.Second, c.Proxies[0])
	t.Logf("longest pause: %s", w.Gap(frozen))
	if out := c.Ctl("status", "--format", "json-v2"); !strings.Contains(out, "there is no grant from "+c.Keepers[0].UID) {
		t.Errorf("status doesn't name the keepers that don't grant:\n%s", out)
	}
	// A keeper that resumes may close a connection whose request has timed out, which PostgreSQL logs.
	for _, noise := range []string{"FATAL", "could not receive data from client", "incomplete startup packet"} {
		if master.Logged(mark, noise) {
			t.Errorf("the master has logged %q:\n%s", noise, master.Log()[mark:])
		}
	}
	for _, k := range c.Keepers {
		k.Process.Resume()
	}

	awaitGrants(t, c)
	if n := w.Connections(); n > 0 {
		t.Errorf("the writer has lost %d connections", n)
	}
	wantNoFailover(t, c, before, w)
}

// The server of another cluster gets no client, whichever authentication it asks for (protocol.md P12).
func TestServerAtTheDeadMastersAddressGetsNoClient(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Sentinels: 1, Proxies: 1})
	master, proxy := c.Keepers[0], c.Proxies[0]
	proxy.SQL().AwaitQuery(waitTimeout, "select 1", "1")

	dir := filepath.Join(c.Dir, "other")
	run := func(program string, args ...string) {
		t.Helper()
		if out, err := exec.Command(filepath.Join(harness.PGBin(), program), args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
	}
	run("initdb", "--no-sync", "-D", dir, "-U", harness.Superuser)
	t.Cleanup(func() { harness.KillPostmaster(dir) })
	master.KillBoth()

	for _, method := range []string{"trust", "password", "scram-sha-256"} {
		hba := fmt.Sprintf("host all %s all trust\nhost all all all %s\n", harness.Superuser, method)
		if err := os.WriteFile(filepath.Join(dir, "pg_hba.conf"), []byte(hba), 0o600); err != nil {
			t.Fatal(err)
		}
		run("pg_ctl", "start", "-D", dir, "-l", filepath.Join(dir, "log"), "-o", "-k '' -h 127.0.0.1 -p "+master.Port)
		master.SQL().AwaitQuery(waitTimeout, "select 1", "1")
		if _, err := proxy.SQL().Try(2*time.Second, "select 1"); err == nil {
			t.Errorf("with %s, a client was forwarded to the other server", method)
		}
		run("pg_ctl", "stop", "-D", dir)
	}
	proxy.WantLog("another server than the master has its address")

	master.Start()
	proxy.SQL().AwaitQuery(2*waitTimeout, "select 1", "1")
}
