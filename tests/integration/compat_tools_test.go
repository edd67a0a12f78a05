//go:build integration

package integration

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conninfo"
	"stolon/tests/lib/harness"
)

// The tests in this file read what tools that were written for 0.17 read, in the way in which they read it.

// wantUpstreamInFile checks the first primary_conninfo of postgresql.conf. Those tools read no included file, and don't
// undo the doubling of quotes.
func wantUpstreamInFile(t *testing.T, standby, upstream *harness.Keeper) {
	t.Helper()
	line := regexp.MustCompile(`(?m)^\s*primary_conninfo\s*=\s*'(.*)'$`)
	match := line.FindSubmatch(readBytes(t, standby.PGDir(), "postgresql.conf"))
	if match == nil {
		t.Fatalf("postgresql.conf of %s has no primary_conninfo", standby.UID)
	}

	text := string(match[1])
	settings, err := conninfo.Parse(text)
	if strings.Contains(text, "'") || err != nil || settings["host"] != "127.0.0.1" || settings["port"] != upstream.Port {
		t.Errorf("%s has primary_conninfo %s (%v), want port %s and no quote", standby.UID, text, err, upstream.Port)
	}
}

func TestToolsOf017ReadTheUpstream(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	master, standby := pair(standbyCluster(t, primary, 2, streaming(primary), nil))
	wantUpstreamInFile(t, master, primary)
	wantUpstreamInFile(t, standby, master)
}

func TestToolsOf017ReadTheParametersAndTheVersion(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"work_mem": "5120kB"})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"pgParameters": parameters})})
	master, standby := pair(c)

	for _, k := range c.Keepers {
		want := map[string]string{"listen_addresses": "127.0.0.1", "port": k.Port, "work_mem": "5120"}
		if k == master {
			want["synchronous_standby_names"] = "stolon_" + c.DB(standby).UID
		}
		for name, value := range want {
			k.SQL().AwaitQuery(waitTimeout,
				"select setting from pg_settings where source = 'configuration file' and name = '"+name+"'", value)
		}

		major := strconv.Itoa(harness.MajorVersion(t))
		if got := string(readBytes(t, k.PGDir(), "PG_VERSION")); got != major+"\n" {
			t.Errorf("PG_VERSION of %s = %q, want %s", k.UID, got, major)
		}
	}
}

// HA-16. A master that waits for no standby admits users from its first connection on. Its keeper is frozen meanwhile,
// so no reload can be what admits them.
func TestRestartedMasterWithAnEmptyListAdmitsUsersAtOnce(t *testing.T) {
	variants := []variant{byDefault, asyncOnly}
	forEachVariant(t, variants, 2, harness.Spec{"failInterval": "1m"}, func(c scenario, _ variant) {
		master, standby := pair(c.Cluster)
		c.sql("create role app login password 'app'")
		standby.Stop()
		c.AwaitData(waitTimeout, "no standby is listed", func(cd *cluster.ClusterData) bool {
			return len(cd.Master().Spec.SynchronousStandbys) == 0
		})
		master.Stop()

		master.Start()
		harness.AwaitEvery(c.t, time.Millisecond, waitTimeout, "the postmaster runs", func() (string, bool) {
			return "", master.Postmaster() != 0
		})
		master.Process.Freeze()
		defer master.Process.Resume()
		master.SQL().AwaitQuery(waitTimeout, "show synchronous_standby_names", "")
		if _, err := master.SQL().As("app", "app").Try(waitTimeout, "select 1"); err != nil {
			c.t.Errorf("the first login of a user: %v", err)
		}
	})
}

// The commands get a pipe as their standard input, and a spec that omits synchronousReplication.
func TestCommandsOf017NeedNoTerminal(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(nil)))
	c.AddSentinel("").Start()
	for range 2 {
		c.AddKeeper().Start()
	}
	c.AwaitHealthy(2*waitTimeout, 2)
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)

	c.Ctl("update", "--patch", `{"pgParameters": {"work_mem": "5MB"}}`)
	master.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	c.Ctl("failkeeper", master.UID)
	c.AwaitMaster(waitTimeout, standby)
	master.Stop()
	c.Ctl("removekeeper", master.UID)
	c.AwaitHealthy(waitTimeout, 1)
	standby.SQL().Query(makeTable)
}
