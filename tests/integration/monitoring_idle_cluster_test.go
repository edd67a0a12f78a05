//go:build integration

package integration

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// ourLine is a line of a daemon's own log, at info or above.
var ourLine = regexp.MustCompile(`(?m)^\S+\t(INFO|WARN|ERROR)\t.*$`)

// postgresLine is a line of PostgreSQL's log, which is part of the keeper's: its level
// and its text.
var postgresLine = regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\d .* \[\d+\] (LOG|WARNING|ERROR|FATAL|PANIC):  (.*)$`)

// canceledQuery matches what PostgreSQL logs about the keeper's queries on a loaded machine: the
// keeper cancels a slow one, a shutdown interrupts one, or its connection arrives just after the
// shutdown began. PostgreSQL reports a shutdown during a login as an authentication timeout.
var canceledQuery = regexp.MustCompile(
	`^(connection to client lost|terminating connection due to administrator command|the database system is ` +
		`shutting down|canceling authentication due to timeout)$`,
)

// wantQuietPostgres checks what an instance has logged since its first start, and since mark, when the
// cluster became idle.
func wantQuietPostgres(t *testing.T, k *harness.Keeper, mark int) {
	t.Helper()
	for _, line := range postgresLine.FindAllStringSubmatch(k.Log(), -1) {
		if line[1] != "LOG" && !canceledQuery.MatchString(line[2]) {
			t.Errorf("%s: PostgreSQL has logged %s", k.UID, line[0])
		}
	}
	for _, line := range postgresLine.FindAllStringSubmatch(k.Log()[mark:], -1) {
		if !strings.Contains(line[2], "checkpoint") && !strings.Contains(line[2], "restart") {
			t.Errorf("%s: PostgreSQL has logged while idle: %s", k.UID, line[0])
		}
	}
}

// A healthy idle cluster logs nothing and writes only heartbeats, which the leading sentinel omits. It
// makes at most a tenth of 0.17's store reads, and no more writes than 0.17.
//
// It doesn't run in parallel with other tests: on a saturated machine, slow requests are repeated and logged.
func TestIdleClusterIsQuiet(t *testing.T) {
	for name, sync := range map[string]bool{"async": false, "sync": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Keepers:   3,
				Sentinels: 3,
				Proxies:   2,
				Spec:      harness.FastSpec(harness.Spec{"synchronousReplication": sync}),
			})
			c.AwaitData(waitTimeout, "two proxies are enabled", func(cd *cluster.ClusterData) bool {
				return len(cd.Proxy.Spec.EnabledProxies) == 2
			})
			if sync {
				c.AwaitData(waitTimeout, "a standby is known in sync", func(cd *cluster.ClusterData) bool {
					return len(cd.Master().Status.SynchronousStandbys) == 1
				})
			}
			// The background writer logs one more WAL record after the last change: within 15 s, plus up
			// to 10 s of hibernation. Reporting and recording that position take a sleepInterval each,
			// and then every process reads the cluster data once.
			time.Sleep(32 * time.Second)
			all := daemonsOf(c)
			marks := map[*harness.Process]int{}
			for _, p := range all {
				marks[p] = p.Mark()
			}
			const period = 15 * time.Second
			before := c.Data()
			counted := counter(t, c)
			writes := watchWrites(c, period)
			reads, commits := counted()
			// What 0.17 does in an interval: a keeper reads and writes once, a
			// sentinel reads three times and writes once, the leading one twice,
			// a proxy reads and writes once. (And each of these writes but the
			// leader's second grants a lease, which isn't counted here.)
			const sleeps, checks = int(period / (2 * time.Second)), int(period / time.Second)
			if most := (sleeps*(3*1+3*3) + checks*2*1) / 10; reads > most {
				t.Errorf("%d reads in %s, more than a tenth of 0.17's, %d", reads, period, most)
			}
			if most := sleeps*(3+3+1) + checks*2; commits > most {
				t.Errorf("%d writes in %s, more than 0.17's %d", commits, period, most)
			}
			t.Logf("%d reads and %d writes in %s", reads, commits, period)
			for _, p := range all {
				if lines := ourLine.FindAllString(p.Log()[marks[p]:], -1); len(lines) > 0 {
					t.Errorf("%s has logged while idle:\n%s", p.Name, strings.Join(lines, "\n"))
				}
			}
			for _, k := range c.Keepers {
				wantQuietPostgres(t, k, marks[k.Process])
			}
			wantOnlyHeartbeats(t, c, writes, period)
			if after := c.Data(); after.Proxy.Generation != before.Proxy.Generation ||
				after.Cluster.Status.Master != before.Cluster.Status.Master {
				t.Errorf("the cluster was not idle: %s, then %s", harness.Summary(before), harness.Summary(after))
			}
		})
	}
}

// counter returns a function that reports the store's own counts of reads and writes since this call.
// Consul has no such counters.
func counter(t *testing.T, c *harness.Cluster) func() (reads, writes int) {
	t.Helper()
	if c.Server.Backend != servers.Etcd {
		return func() (int, int) { return 0, 0 }
	}
	count := func() servers.Counts {
		counts, err := c.Server.Counts()
		if err != nil {
			t.Fatal(err)
		}
		return counts
	}
	before := count()
	return func() (reads, writes int) {
		since := count().Since(before)
		return int(since.Reads()) - 1, int(since.Writes()) // our own watch's
	}
}

// watchWrites counts the writes to each key of the cluster.
func watchWrites(c *harness.Cluster, d time.Duration) map[string]int {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	writes := map[string]int{}
	for ch := range c.Store.Raw().Watch(ctx, c.Store.Raw().Base()) {
		if ch.Reset {
			continue
		}
		for _, kv := range ch.Puts {
			writes[kv.Key]++
		}
		for _, key := range ch.Deletes {
			writes[key]++
		}
	}
	return writes
}

func daemonsOf(c *harness.Cluster) []*harness.Process {
	var all []*harness.Process
	for _, p := range c.Keepers {
		all = append(all, p.Process)
	}
	for _, p := range c.Sentinels {
		all = append(all, p.Process)
	}
	for _, p := range c.Proxies {
		all = append(all, p.Process)
	}
	return all
}

// wantOnlyHeartbeats checks the number of writes to each key during the idle period.
func wantOnlyHeartbeats(t *testing.T, c *harness.Cluster, writes map[string]int, period time.Duration) {
	t.Helper()
	for key, n := range writes {
		name := strings.TrimPrefix(key, c.Store.Raw().Base())
		kind, _, _ := strings.Cut(name, "/")
		most, ok := map[string]int{
			"keepers":   int(period/(2*time.Second)) + 2,
			"sentinels": int(period/(2*time.Second)) + 2,
			"proxies":   int(period/time.Second) + 2,
		}[kind]
		switch {
		case !ok:
			t.Errorf("%s was written %d times while idle", name, n)
		case n > most:
			t.Errorf("%s was written %d times in %s, more than its heartbeat", name, n, period)
		}
	}
	if len(writes) < 7 { // all but the leader
		t.Errorf("only %d keys were written: %v", len(writes), writes)
	}
}
