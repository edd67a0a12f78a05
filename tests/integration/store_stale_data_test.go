//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
)

// contradicted is a cluster with a row, whose store is about to be tampered with.
func contradicted(t *testing.T) (c *harness.Cluster, master *harness.Keeper) {
	c = harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, _ = c.Roles()
	master.SQL().Query("create table rows (n int)")
	master.SQL().Query(insert(1))
	return c, master
}

// withoutInitialSpec is contradicted with a sentinel that creates no cluster in an empty store.
func withoutInitialSpec(t *testing.T) (c *harness.Cluster, master *harness.Keeper) {
	c, master = contradicted(t)
	c.Sentinels[0].Stop()
	c.Sentinels[0].InitialSpec = ""
	c.Sentinels[0].Start()
	c.Leader()
	return c, master
}

// awaitProblem waits until "stolonctl status" reports the problem.
func awaitProblem(t *testing.T, c *harness.Cluster, texts ...string) {
	t.Helper()
	harness.Await(t, waitTimeout, "status tells: "+strings.Join(texts, ", "), func() (string, bool) {
		out, stderr, _ := c.RunCtl("", "status")
		_, problems, _ := strings.Cut(out, "=== Problems ===")
		for _, text := range texts {
			if !strings.Contains(problems, text) {
				return out + stderr, false
			}
		}
		return out, true
	})
}

// write overwrites the cluster data.
func write(t *testing.T, c *harness.Cluster, data string) {
	t.Helper()
	if _, stderr, code := c.RunCtl(data, "clusterdata", "write", "--yes"); code != 0 {
		t.Fatal(stderr)
	}
}

// untouched fails the test if a keeper's data was set aside or is gone.
func untouched(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, k := range c.Keepers {
		if _, err := os.Stat(filepath.Join(k.PGDir(), "PG_VERSION")); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(k.PGDir() + ".aside"); err == nil {
			t.Errorf("the data of %s was set aside", k.UID)
		}
	}
}

// kept lists what the keepers have set aside.
func kept(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	var out []string
	for _, k := range c.Keepers {
		dirs, err := filepath.Glob(k.PGDir() + ".aside*")
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, dirs...)
	}
	return strings.Join(out, " ")
}

// awaitRecovered waits until the cluster serves the rows and reports no problem.
func awaitRecovered(t *testing.T, c *harness.Cluster, rows string) {
	t.Helper()
	c.AwaitHealthy(2*waitTimeout, 2)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select string_agg(n::text, ',' order by n) from rows", rows)
	harness.Await(t, waitTimeout, "status tells of no problem", func() (string, bool) {
		out := c.Ctl("status")
		return out, !strings.Contains(out, "Problems")
	})
}

// Cluster data from before a failover is restored. The current master is untouched and clients are not
// routed to another instance. Restoring the newest cluster data, or initialising from that master's
// data, recovers the cluster.
func TestStaleClusterDataIsRestored(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(c *harness.Cluster, newest string, master *harness.Keeper){
		"restored": func(c *harness.Cluster, newest string, _ *harness.Keeper) { write(t, c, newest) },
		"adopted": func(c *harness.Cluster, _ string, master *harness.Keeper) {
			c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{
				"initMode": "existing", "existingConfig": map[string]string{"keeperUID": master.UID},
			})))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			beforeAFailover(t, goOn)
		})
	}
}

const olderThanDatabases = "the cluster data is older than the databases"

// Yesterday's copy is restored as in the runbook, which restarts the keepers. The advice must not name a standby.
func TestAdviceForStaleClusterDataNamesOnlyTheLastMaster(t *testing.T) {
	t.Parallel()
	for name, isMasterUp := range map[string]bool{"the last master runs": true, "the last master is down": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1})
			c.AwaitSynchronous(waitTimeout)
			old := c.Ctl("clusterdata", "read")
			c.Ctl("switchover", "--yes")
			c.AwaitHealthy(2*waitTimeout, 3)
			last, standbys := c.Roles()
			last.SQL().Query("create table rows (n int); " + insert(1))

			running := c.Keepers
			c.Sentinels[0].Stop()
			if !isMasterUp {
				running = standbys
				last.KillBoth()
			}
			for _, k := range running {
				k.Kill()
			}
			write(t, c, old)
			for _, k := range running {
				k.Start()
			}
			c.Sentinels[0].Start()

			hasOneProblem := func() (string, bool) {
				out, _, _ := c.RunCtl("", "status", "--format", "json-v2")
				var status struct{ Problems []event.Problem }
				must(t, json.Unmarshal([]byte(out), &status))
				if len(status.Problems) != 1 || !strings.Contains(status.Problems[0].Text, olderThanDatabases) {
					return out, false
				}
				namesLast := strings.Count(out, `keeperUID\":\"`+last.UID)
				return out, strings.Count(out, "stolonctl init") == namesLast
			}
			awaitAdvice := func() {
				harness.Await(t, waitTimeout, "status has one problem, and names a last master that runs", func() (string, bool) {
					out, ok := hasOneProblem()
					return out, ok && (!isMasterUp || strings.Contains(out, "stolonctl init"))
				})
			}
			awaitAdvice()
			harness.Consistently(t, 8*time.Second, "status has one problem, also after failInterval", hasOneProblem)

			for _, k := range running {
				k.Stop()
			}
			for _, k := range running {
				k.Start()
			}
			awaitAdvice()
			untouched(t, c)
		})
	}
}

func beforeAFailover(t *testing.T, goOn func(c *harness.Cluster, newest string, master *harness.Keeper)) {
	c, first := contradicted(t)
	old := c.Ctl("clusterdata", "read")
	first.Stop()
	second := c.Keepers[0]
	if second == first {
		second = c.Keepers[1]
	}
	c.AwaitMaster(waitTimeout, second)
	second.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", "1")
	second.SQL().Query(insert(2))
	first.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	newest := c.Ctl("clusterdata", "read")
	pid := second.Postmaster()

	write(t, c, old)
	awaitProblem(t, c, olderThanDatabases, "stolonctl clusterdata write", event.AdoptCommand(second.UID))
	c.Sentinels[0].WantLog("store and data contradict each other")
	harness.Consistently(
		t,
		12*time.Second,
		"the newer master runs untouched and nobody else is elected",
		func() (string, bool) {
			cd := c.Data()
			return harness.Summary(
					cd,
				), second.Postmaster() == pid && cd.Proxy.Spec.MasterDBUID == "" &&
					cd.DBOf(first.UID).UID == cd.Cluster.Status.Master
		},
	)
	second.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery(), count(*) from rows", "false|2")
	untouched(t, c)

	goOn(c, newest, second)
	awaitRecovered(t, c, "1,2")
}

// The store is wiped and a sentinel initialises a new cluster. No database is created while keepers
// have data.
func TestWipedStore(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(t *testing.T, c *harness.Cluster, data string){
		"restored": func(t *testing.T, c *harness.Cluster, data string) {
			write(t, c, data)
			awaitRecovered(t, c, "1")
		},
		"given up": func(t *testing.T, c *harness.Cluster, _ string) {
			c.Ctl("init", "-y", "--replace", "-f", c.WriteSpec(harness.FastSpec(nil)))
			c.AwaitHealthy(2*waitTimeout, 2)
			c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select to_regclass('rows') is null", "true")
			for _, k := range c.Keepers {
				if _, err := os.Stat(filepath.Join(k.PGDir()+".aside", "PG_VERSION")); err != nil {
					t.Errorf("the old data is not kept: %v", err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := contradicted(t)
			data := c.Ctl("clusterdata", "read")
			wipe(t, c)
			awaitProblem(
				t,
				c,
				"keepers hold data of another cluster",
				"an empty database: stolonctl init",
				"stolonctl init --patch '{",
				"stolonctl clusterdata write",
			)
			harness.Consistently(t, 10*time.Second, "nothing is made", func() (string, bool) {
				cd := c.Data()
				return harness.Summary(cd), cd.Cluster.Status.Phase == cluster.Initializing && len(cd.DBs) == 0
			})
			untouched(t, c)
			goOn(t, c, data)
		})
	}
}

// protocol.md K30. The store comes back empty, and a job runs "stolonctl init --yes", as those of 0.17's charts do.
func TestInitOnEmptiedStoreKeepsTheData(t *testing.T) {
	t.Parallel()
	c, master := withoutInitialSpec(t)
	spec := c.WriteSpec(harness.FastSpec(nil))

	wipe(t, c)
	// The permission of an init covers the data of the keepers that report.
	harness.Await(t, waitTimeout, "both keepers report to the empty store", func() (string, bool) {
		st, err := c.Store.State(t.Context())
		return fmt.Sprint(err), err == nil && len(st.Keepers) == 2
	})
	_, stderr, code := c.RunCtl("", "init", "--yes", "--file", spec)
	if code != 0 || !strings.Contains(stderr, "no keeper's data is discarded") {
		t.Errorf("init: exit code %d, %q", code, stderr)
	}
	awaitProblem(t, c, "keepers hold data of another cluster", "Keepers with data: "+c.Keepers[0].UID+" "+c.Keepers[1].UID,
		event.AdoptCommand(master.UID))

	// The job runs again, and an operator declines a second init, which would discard the data.
	uid := c.Data().Cluster.UID
	c.Ctl("init", "--yes", "--if-not-exists", "--file", spec)
	if _, stderr, _ := c.RunCtl("no\n", "init", "--replace"); !strings.Contains(stderr, uid) ||
		!strings.Contains(stderr, "hold data") {
		t.Errorf("a second init names neither cluster %s nor the keepers with data: %q", uid, stderr)
	}
	harness.Consistently(t, 3*time.Second, "no database is created", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), cd.Cluster.UID == uid && len(cd.DBs) == 0
	})
	untouched(t, c)

	advice := strings.Fields(strings.ReplaceAll(event.AdoptCommand(master.UID), "'", ""))
	if _, stderr, code := c.RunCtl("yes\n", advice[1:]...); code != 0 {
		t.Fatalf("%s: exit code %d, %q", advice, code, stderr)
	}
	awaitRecovered(t, c, "1")
}

// A new keeper is the only one that runs when a job initializes the emptied store, so it creates an empty database. The
// others keep their data, and status shows how to return to it.
func TestKeepersThatMissTheInitKeepTheirData(t *testing.T) {
	t.Parallel()
	c, _ := withoutInitialSpec(t)
	master, standby := pair(c)
	master.KillBoth()
	standby.KillBoth()
	wipe(t, c)

	empty := c.AddKeeper()
	empty.Start()
	c.Ctl("init", "--yes", "--if-not-exists", "--file", c.WriteSpec(harness.FastSpec(nil)))
	c.AwaitMaster(waitTimeout, empty)

	master.Start()
	standby.Start()
	adopt := c.AwaitRemedy(waitTimeout, "status", event.AdoptCommand(master.UID))
	untouched(t, c)
	c.Paste(waitTimeout, adopt)
	c.AwaitHealthy(2*waitTimeout, 3)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, allRows, "1")
}

// The store is wiped and no cluster is initialised. Clients are disconnected, PostgreSQL keeps
// running, and restoring the cluster data recovers the cluster.
func TestWipedStoreWithoutInitialSpec(t *testing.T) {
	t.Parallel()
	c, master := withoutInitialSpec(t)
	data := c.Ctl("clusterdata", "read")
	pids := map[*harness.Keeper]int{}
	for _, k := range c.Keepers {
		pids[k] = k.Postmaster()
	}
	wipe(t, c)
	c.Sentinels[0].AwaitLog(waitTimeout, 0, "no cluster data")
	harness.Await(t, waitTimeout, "the proxy leads nowhere", func() (string, bool) {
		got, err := c.Proxies[0].SQL().Try(time.Second, "select 1")
		return got, err != nil
	})
	_, stderr, code := c.RunCtl("", "status")
	if code == 0 || !strings.Contains(stderr, "has no cluster data in this store") {
		t.Errorf("status: %d: %s", code, stderr)
	}
	harness.Consistently(t, 10*time.Second, "PostgreSQL runs on", func() (string, bool) {
		for k, pid := range pids {
			if k.Postmaster() != pid {
				return k.UID, false
			}
		}
		got, err := master.SQL().Try(5*time.Second, "select pg_is_in_recovery()")
		return got, err == nil && got == "false"
	})
	untouched(t, c)
	write(t, c, data)
	awaitRecovered(t, c, "1")
}

// wipe removes everything from the store.
func wipe(t *testing.T, c *harness.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	st, err := c.Store.State(ctx)
	if err != nil {
		t.Fatal(err)
	}
	ops := []kv.Op{{Key: c.Store.Raw().ClusterDataKey(), Delete: true}}
	for uid := range st.Keepers {
		ops = append(ops, kv.Op{Key: c.Store.Raw().KeeperKey(uid), Delete: true})
	}
	for name := range c.Store.Dump(st) {
		if record, ok := strings.CutPrefix(name, "ext/"); ok {
			ops = append(ops, kv.Op{Key: c.Store.Raw().ExtKey(record), Delete: true})
		}
	}
	if _, err := c.Store.Raw().Commit(ctx, nil, ops); err != nil {
		t.Fatal(err)
	}
}

// The store is replaced by that of another cluster with the same keeper uids. No instance is started,
// resynced or removed.
func TestStoreOfAnotherCluster(t *testing.T) {
	t.Parallel()
	c, _ := contradicted(t)
	own := c.Ctl("clusterdata", "read")
	other := strings.ReplaceAll(own, c.Data().Cluster.UID, "0ther123")
	for uid := range c.Data().DBs {
		other = strings.ReplaceAll(other, uid, "d"+uid[1:7]+"f")
	}
	for uid := range c.Data().DBs {
		other = strings.ReplaceAll(other, c.Data().DBs[uid].Status.SystemID, "7000000000000000000")
	}
	write(t, c, other)
	for _, k := range c.Keepers {
		awaitProblem(
			t,
			c,
			"keeper "+k.UID+": the data directory belongs to db",
			"was the store swapped?",
			event.AdoptCommand(k.UID),
		)
	}
	harness.Consistently(t, 12*time.Second, "nobody is elected or added", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), len(cd.DBs) == 2 && !strings.Contains(own, cd.Cluster.Status.Master)
	})
	untouched(t, c)
	write(t, c, own)
	awaitRecovered(t, c, "1")
}

// Cluster data from just after "stolonctl init" is restored, twice. The cluster's data is neither set
// aside nor overwritten, and is served again when the newest cluster data is restored.
func TestInitialClusterDataIsRestored(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	old := c.Data().Cluster.UID
	c.Ctl("init", "-y", "--replace", "-f", c.WriteSpec(harness.FastSpec(nil)))
	awaitNormal(c, old)
	c.AwaitHealthy(2*waitTimeout, 2)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select 1", "1")
	c.Proxies[0].SQL().Query("create table rows (n int)")
	c.Proxies[0].SQL().Query(insert(1))
	keptBefore := kept(t, c)

	newest := c.Ctl("clusterdata", "read")
	text, err := json.Marshal(cluster.New(c.Data().Cluster.UID, c.Data().Cluster.Spec, time.Now()))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		write(t, c, string(text))
		// A keeper that has not reported since may be chosen; then it refuses.
		awaitProblem(t, c, "the store wiped or swapped?", "stolonctl clusterdata write")
		harness.Consistently(t, 5*time.Second, "nothing is made or set aside", func() (string, bool) {
			cd, now := c.Data(), kept(t, c)
			return harness.Summary(cd) + now, cd.Cluster.Status.Phase == cluster.Initializing && now == keptBefore
		})
	}
	write(t, c, newest)
	awaitRecovered(t, c, "1")
}
