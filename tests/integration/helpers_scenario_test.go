//go:build integration

package integration

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// waitTimeout bounds the wait for a change, for which the scenarios allow 20 or 30 s.
const waitTimeout = 45 * time.Second

// pair is the master and the standby of a cluster of two.
func pair(c *harness.Cluster) (master, standby *harness.Keeper) {
	master, standbys := c.Roles()
	return master, standbys[0]
}

// variant is a configuration in which a scenario runs.
type variant struct {
	name string
	spec harness.Spec
}

func (v variant) sync() bool { return v.spec["synchronousReplication"] != false }

// mayWriteAlone reports whether the master accepts writes without any standby.
func (v variant) mayWriteAlone() bool { return v.spec["synchronousReplication"] != true }

// with returns the default test spec, merged with the variant's and with more.
func (v variant) with(more harness.Spec) harness.Spec {
	s := harness.FastSpec(v.spec)
	maps.Copy(s, more)
	return s
}

var (
	byDefault   = variant{"default", nil} // synchronous, with a minimum of 0, or of 1 for three keepers
	asyncOnly   = variant{"async", harness.Spec{"synchronousReplication": false}}
	syncOnly    = variant{"sync", harness.Spec{"synchronousReplication": true}} // with a minimum of 1
	asyncRewind = variant{"async rewind", harness.Spec{"synchronousReplication": false, "usePgrewind": true}}
	syncRewind  = variant{"sync rewind", harness.Spec{"synchronousReplication": true, "usePgrewind": true}}

	eachMode  = []variant{byDefault, asyncOnly, syncOnly}
	rejoining = []variant{byDefault, asyncOnly, syncOnly, asyncRewind, syncRewind}
)

// scenario is a cluster with a table of rows, and clients that use its first proxy.
type scenario struct {
	*harness.Cluster
	t *testing.T
}

// forEachVariant runs a scenario in each variant, with the given number of keepers and one proxy.
func forEachVariant(t *testing.T, variants []variant, keepers int, more harness.Spec, f func(c scenario, v variant)) {
	t.Parallel()
	for _, v := range variants {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			c := scenario{harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: v.with(more)}), t}
			c.sql(makeTable)
			f(c, v)
		})
	}
}

// forEachShape runs a scenario in the default variant with two keepers and with three, and asynchronously.
func forEachShape(t *testing.T, f func(t *testing.T, v variant, keepers int)) {
	t.Parallel()
	for _, shape := range []struct {
		variant
		keepers int
	}{{byDefault, 2}, {byDefault, 3}, {asyncOnly, 3}} {
		t.Run(fmt.Sprintf("%s, %d keepers", shape.name, shape.keepers), func(t *testing.T) {
			t.Parallel()
			f(t, shape.variant, shape.keepers)
		})
	}
}

// sql runs a statement through the proxy, once that routes to a master.
func (c scenario) sql(statement string) string {
	c.t.Helper()
	var out string
	harness.Await(c.t, 2*waitTimeout, "the proxy's clients can run "+statement, func() (string, bool) {
		var err error
		out, err = c.Proxies[0].SQL().Try(waitTimeout, statement)
		return fmt.Sprint(err), err == nil
	})
	return out
}

func (c scenario) insert(n int) { c.t.Helper(); c.sql(insert(n)) }

const (
	makeTable  = "create table if not exists rows (n int primary key)"
	selectRows = "select string_agg(n::text, ' ' order by n) from rows"
	// sleepInterval is the one that the harness sets.
	sleepInterval = 2 * time.Second
)

func insert(n int) string { return fmt.Sprintf("insert into rows values (%d)", n) }

// insertLocally is like insert, but the commit waits for no standby.
func insertLocally(n int) string { return "set synchronous_commit = local; " + insert(n) }

// awaitRows waits until the keeper's instance has these rows.
func (c scenario) awaitRows(k *harness.Keeper, want string) {
	c.t.Helper()
	k.SQL().AwaitQuery(2*waitTimeout, selectRows, want)
}

// neverElected checks that a keeper does not become master, although its DB is healthy and the
// sentinel has had time for several decisions.
func (c scenario) neverElected(k *harness.Keeper) {
	c.t.Helper()
	c.AwaitData(waitTimeout, "the db of "+k.UID+" is in health", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(k.UID)
		return db != nil && db.Status.Healthy && cd.Keepers[k.UID].Status.Healthy
	})
	harness.Consistently(c.t, 4*sleepInterval, k.UID+" is not elected", func() (string, bool) {
		cd := c.Data()
		m := cd.Master()
		return harness.Summary(cd), m == nil || m.Spec.KeeperUID != k.UID
	})
}
