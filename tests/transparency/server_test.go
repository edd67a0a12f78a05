//go:build integration

package transparency

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A server is a cluster, or PostgreSQL alone.
type server struct {
	conninfo string
	// cluster and master are nil for PostgreSQL alone.
	cluster *harness.Cluster
	master  *harness.Keeper
}

// parameters returns those of all servers.
func parameters() map[string]string {
	return harness.Parameters(map[string]string{
		// Each flush takes 10 ms, so that many interruptions fall into a commit.
		"fsync": "on", "commit_delay": "10000", "commit_siblings": "0",
		// PostgreSQL checks for interrupts when it logs, and so between a commit and its acknowledgement.
		"log_duration":              "on",
		"max_prepared_transactions": "50",
	})
}

func startAlone(t *testing.T) server {
	dir, port := filepath.Join(t.TempDir(), "data"), strconv.Itoa(servers.Port(t))
	pgCtl := func(args ...string) {
		output, err := exec.Command(filepath.Join(harness.PGBin(), "pg_ctl"), append(args, "-D", dir)...).CombinedOutput()
		if err != nil {
			t.Fatalf("pg_ctl %s: %v: %s", args[0], err, output)
		}
	}

	var options strings.Builder
	for name, value := range parameters() {
		fmt.Fprintf(&options, " -c %s=%s", name, value)
	}
	pgCtl("init", "-o", "--no-sync --auth=trust --username="+harness.Superuser)
	pgCtl("start", "-l", dir+".log", "-o", "-k '' -h 127.0.0.1 -p "+port+options.String())
	t.Cleanup(func() { pgCtl("stop", "-m", "immediate") })
	return server{conninfo: "host=127.0.0.1 dbname=postgres sslmode=disable port=" + port + " user=" + harness.Superuser}
}

// startCluster starts a cluster with the default timeouts. A synchronous one has the default replication too.
func startCluster(t *testing.T, keepers int, synchronous bool) server {
	spec := harness.Spec{"initMode": "new", "pgParameters": parameters()}
	if !synchronous {
		spec["synchronousReplication"] = false
	}
	c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec, Flags: []string{}})
	master, _ := c.Roles()
	return server{conninfo: c.Proxies[0].SQL().ConnInfo(), cluster: c, master: master}
}

func (s server) hasStandbys() bool { return s.cluster != nil && len(s.cluster.Keepers) > 1 }

// isSynchronous reports whether commits wait for a standby.
func (s server) isSynchronous() bool {
	return s.hasStandbys() && s.cluster.Data().Master().Spec.SynchronousReplication
}

func (s server) signalSenders(signal unix.Signal) { s.master.SignalServer("walsender", signal) }
