//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster/clustertest"
	"stolon/internal/store"
	"stolon/tests/harness"
)

// mutations are how many keys are broken, one after the other.
const mutations = 200

// Keys of a running cluster are broken, each for a moment, by changes that leave
// valid JSON which no process can work with: no process ends, no instance is
// stopped, promoted or replaced, and a client keeps its connection.
func TestBrokenKeysChangeNothing(t *testing.T) {
	t.Parallel()
	// Who publishes does so on condition that the cluster data is still the same. It
	// changes all the time here, so on a slow machine reports and promises are late.
	spec := harness.Quick(harness.Spec{"failInterval": "1h", "proxyTimeout": "1h"})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	c.Proxies[0].SQL().Hold("set application_name = 'held'")
	before := lives(c)
	broken := 0
	for n := 0; broken < mutations; n++ {
		if n == 100*mutations {
			t.Fatalf("only %d of %d changes break something", broken, n)
		}
		if breakKey(t, c, n) {
			broken++
		}
	}
	c.AwaitHealthy(3*soon, 2)
	if after := lives(c); after != before {
		t.Errorf("after %d broken keys the cluster is\n%s\nand was\n%s", broken, after, before)
	}
	c.Keepers[0].WantLog("cluster data can't be used")
}

// lives tells which processes run and what they run as: postmasters by their
// number, instances by their dbs, timelines and clients.
func lives(c *harness.Cluster) string {
	var out strings.Builder
	fmt.Fprintf(&out, "master %s, sentinel %t, proxy %t", c.Data().Cluster.Status.Master, c.Sentinels[0].Running(), c.Proxies[0].Running())
	for _, k := range c.Keepers {
		fmt.Fprintf(&out, "; %s %t, db %s, postmaster %d, timeline %s", k.UID, k.Running(), c.DB(k).UID, k.Postmaster(),
			k.SQL().Query("select timeline_id, pg_is_in_recovery(), (select count(*) from pg_stat_activity where application_name = 'held') from pg_control_checkpoint()"))
	}
	return out.String()
}

// breakKey makes the n-th change and undoes it. It reports false when the result
// would be something that can be meant, or the key was written meanwhile.
func breakKey(t *testing.T, c *harness.Cluster, n int) bool {
	t.Helper()
	snap, err := c.Store.List(t.Context(), c.Store.Base())
	if err != nil {
		t.Fatal(err)
	}
	i := n % len(snap.KVs)
	was := snap.KVs[i]
	m, ok := clustertest.Mutate(was.Value, n/len(snap.KVs)*5, n, n*7)
	if !ok {
		return false
	}
	snap.KVs[i].Value = m.JSON
	st := c.Store.Decode(snap)
	dataBroken := was.Key == c.Store.ClusterDataKey() && (st.DataErr != nil || st.Data.Validate() != nil)
	if !dataBroken && st.Undecodable[was.Key] == nil {
		return false
	}
	revision, err := c.Store.Commit(t.Context(), []store.Condition{{Key: was.Key, Revision: was.Revision}}, []store.Op{{Key: was.Key, Value: m.JSON}})
	if err != nil {
		return false
	}
	for until := time.Now().Add(25 * time.Millisecond); time.Now().Before(until); { // for everyone to act on it
		time.Sleep(5 * time.Millisecond)
	}
	// A process may have written its own info again.
	_, err = c.Store.Commit(t.Context(), []store.Condition{{Key: was.Key, Revision: revision}}, []store.Op{{Key: was.Key, Value: was.Value}})
	if err != nil && dataBroken {
		t.Fatalf("%s: cluster data that can't be used was written over: %v", m.Path, err)
	}
	return true
}
