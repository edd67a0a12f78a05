//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster/clustertest"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
)

// mutations is the number of keys that are corrupted, one at a time.
const mutations = 200

// Keys of a running cluster are briefly replaced by well-formed but invalid JSON. No process exits, no
// instance is stopped, promoted or replaced, and a client keeps its connection.
func TestCorruptKeysChangeNothing(t *testing.T) {
	t.Parallel()
	// Heartbeats are conditional on unchanged cluster data. It changes constantly here, so they are late
	// on a slow machine.
	spec := harness.FastSpec(harness.Spec{"failInterval": "1h", "proxyTimeout": "1h"})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	c.Proxies[0].SQL().Hold("set application_name = 'held'")
	before := identities(c)
	broken := 0
	for n := 0; broken < mutations; n++ {
		if n == 100*mutations {
			t.Fatalf("only %d of %d changes break something", broken, n)
		}
		if corruptKey(t, c, n) {
			broken++
		}
	}
	c.AwaitHealthy(3*waitTimeout, 2)
	if after := identities(c); after != before {
		t.Errorf("after %d broken keys the cluster is\n%s\nand was\n%s", broken, after, before)
	}
	c.Keepers[0].WantLog("cluster data can't be used")
}

// identities describes what must not change: the processes, the postmasters' pids, and the instances'
// DBs, timelines and clients.
func identities(c *harness.Cluster) string {
	var out strings.Builder
	fmt.Fprintf(&out, "master %s, sentinel %t, proxy %t", c.Data().Cluster.Status.Master, c.Sentinels[0].Running(),
		c.Proxies[0].Running())
	for _, k := range c.Keepers {
		fmt.Fprintf(
			&out,
			"; %s %t, db %s, postmaster %d, timeline %s",
			k.UID,
			k.Running(),
			c.DB(k).UID,
			k.Postmaster(),
			k.SQL().Query(
				"select timeline_id, pg_is_in_recovery(), (select count(*) from pg_stat_activity where application_name "+
					"= 'held') from pg_control_checkpoint()",
			),
		)
	}
	return out.String()
}

// corruptKey applies the n-th change and reverts it. It returns false if the result would be valid, or
// if the key was written meanwhile.
func corruptKey(t *testing.T, c *harness.Cluster, n int) bool {
	t.Helper()
	snap, err := c.Store.Raw().List(t.Context(), c.Store.Raw().Base())
	if err != nil {
		t.Fatal(err)
	}
	i := n % len(snap.Pairs)
	was := snap.Pairs[i]
	m, ok := clustertest.Mutate(was.Value, n/len(snap.Pairs)*5, n, n*7)
	if !ok {
		return false
	}
	snap.Pairs[i].Value = m.JSON
	st := c.Store.Raw().Decode(snap)
	dataBroken := was.Key == c.Store.Raw().ClusterDataKey() && (st.DataErr != nil || st.Data.Validate() != nil)
	if !dataBroken && st.Undecodable[was.Key] == nil {
		return false
	}
	revision, err := c.Store.Raw().Commit(
		t.Context(),
		[]kv.Condition{{Key: was.Key, Revision: was.Revision}},
		[]kv.Op{{Key: was.Key, Value: m.JSON}},
	)
	if err != nil {
		return false
	}
	for until := time.Now().Add(25 * time.Millisecond); time.Now().Before(until); { // for everyone to act on it
		time.Sleep(5 * time.Millisecond)
	}
	// A process may have written its own info again.
	_, err = c.Store.Raw().Commit(
		t.Context(),
		[]kv.Condition{{Key: was.Key, Revision: revision}},
		[]kv.Op{{Key: was.Key, Value: was.Value}},
	)
	if err != nil && dataBroken {
		t.Fatalf("%s: cluster data that can't be used was written over: %v", m.Path, err)
	}
	return true
}
