//go:build integration

package integration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

// "stolonctl init" on a running cluster disconnects clients and moves all keepers to the new cluster.
// The old data is set aside or, with initMode existing, adopted.
func TestInitOnRunningCluster(t *testing.T) {
	t.Parallel()
	for name, keeps := range map[string]bool{"new": false, "existing": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 2, Proxies: 2})
			master, _ := c.Roles()
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			old := c.Data()

			spec := harness.Spec{"initMode": name, "maxStandbys": 5}
			if keeps {
				spec["existingConfig"] = harness.Spec{"keeperUID": master.UID}
			}
			file := c.WriteSpec(harness.FastSpec(spec))
			initAfterDeclining(t, c, file)
			awaitNormal(c, old.Cluster.UID)
			c.AwaitHealthy(2*waitTimeout, 3)
			harness.Await(t, waitTimeout, "the previous clients are disconnected", func() (string, bool) {
				return "", w.Connections() > 0
			})
			w.Stop()

			cd := c.Data()
			if *cd.Cluster.Spec.MaxStandbys != 5 {
				t.Error("the new cluster has another spec")
			}
			same := cd.Master().Status.SystemID == old.Master().Status.SystemID
			if same != keeps {
				t.Errorf("the system identifier was %s and is %s", old.Master().Status.SystemID, cd.Master().Status.SystemID)
			}
			for uid := range old.DBs {
				if cd.DBs[uid] != nil {
					t.Errorf("db %s is of both clusters", uid)
				}
			}
			if keeps {
				lost := w.Lost(c.Proxies[1].SQL())
				if now, _ := c.Roles(); now != master || len(lost) > 0 {
					t.Errorf("%s is master instead of %s, rows %v are lost", now.UID, master.UID, lost)
				}
				return
			}
			c.Proxies[1].SQL().AwaitQuery(waitTimeout, "select to_regclass('written') is null", "true")
			wantDataSetAside(t, c)
		})
	}
}

// initAfterDeclining runs "stolonctl init" twice: first it answers no, then yes.
func initAfterDeclining(t *testing.T, c *harness.Cluster, specFile string) {
	t.Helper()
	uid := c.Data().Cluster.UID

	out, _, code := c.RunCtl("no\n", "init", "--replace", "-f", specFile)
	if code != 0 || !strings.Contains(out, "exiting") || c.Data().Cluster.UID != uid {
		t.Fatalf("declined init: status %d, cluster %s: %s", code, c.Data().Cluster.UID, out)
	}

	const warnings = "WARNING: The current cluster data will be removed\n" +
		"WARNING: The databases managed by the keepers will be overwritten"
	out, _, code = c.RunCtl("yes\n", "init", "--replace", "-f", specFile)
	if code != 0 || !strings.Contains(out, warnings) {
		t.Fatalf("init: status %d: %s", code, out)
	}
}

func wantDataSetAside(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, k := range c.Keepers {
		if _, err := os.Stat(filepath.Join(k.PGDir()+".aside", "PG_VERSION")); err != nil {
			t.Errorf("the old data is not kept: %v", err)
		}
	}
}

// The procedure in doc/operations/runbook.md for undoing an accidental "stolonctl init".
func TestAccidentalInitIsUndone(t *testing.T) {
	t.Parallel()
	c, master := contradicted(t)
	newest := c.Ctl("clusterdata", "read")
	c.Ctl("init", "-y", "--replace", "-f", c.WriteSpec(harness.FastSpec(nil)))
	c.Proxies[0].SQL().AwaitQuery(4*waitTimeout, "select to_regclass('rows') is null", "true")
	c.AwaitHealthy(2*waitTimeout, 2)

	for _, k := range c.Keepers {
		k.Stop()
	}
	rename(t, master.DataDir, "postgres", "postgres.mistake")
	rename(t, master.DataDir, "postgres.aside", "postgres")
	var before struct{ Cluster struct{ Spec map[string]any } }
	if err := json.Unmarshal([]byte(newest), &before); err != nil {
		t.Fatal(err)
	}
	spec := before.Cluster.Spec
	spec["initMode"], spec["existingConfig"] = "existing", map[string]string{"keeperUID": master.UID}
	text, err := json.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	if _, stderr, code := c.RunCtl(string(text), "init", "--yes", "--file", "-"); code != 0 {
		t.Fatal(stderr)
	}
	for _, k := range c.Keepers {
		k.Start()
	}
	awaitRecovered(t, c, "1")
}

func rename(t *testing.T, dir, from, to string) {
	t.Helper()
	if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
		t.Fatal(err)
	}
}
