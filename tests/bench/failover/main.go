// Command failover measures what a fault costs a client: the longest time
// without an acknowledged commit, the connections that could not be made, and
// how many acknowledged rows are lost.
//
//	go run ./tests/bench/failover -n 10 -sync -fault kill,killpg
//
// It starts 3 etcd members, keepers and sentinels and 2 proxies on loopback, with the default spec. A
// client commits a numbered row through the proxies every 10 ms, and reconnects immediately. With
// -load bulk, other clients insert unthrottled. faults.go lists the faults; phases.go breaks a
// failover down into phases.
//
// It also counts the faults after which the elected standby had to fetch WAL from
// another one, and fails if a surviving standby was rewound or copied:
//
//	go run ./tests/bench/failover -n 100 -sync -load inserts -rewind -pause 0 -members 1 -sentinels 1 -proxies 1
//
// As root it re-executes itself as an ordinary user. Package tests/harness describes that, and the
// variables that select other binaries.
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/harness"
)

var (
	runs      = flag.Int("n", 10, "number of faults of each kind, one after the other")
	inSync    = flag.Bool("sync", false, "synchronous replication")
	kinds     = flag.String("fault", "kill", "faults, separated by commas, or all: "+strings.Join(names(), ", "))
	load      = flag.String("load", "rows", "a row each 10 ms (rows), also wide rows (bulk) or pgbench (inserts)")
	pause     = flag.Duration("pause", 5*time.Second, "longest random pause before a fault, in addition to 3.5 s")
	members   = flag.Int("members", 3, "number of etcd members")
	sentinels = flag.Int("sentinels", 3, "number of sentinels")
	awaits    = flag.Int("max", 1, "maxSynchronousStandbys")
	keepers   = flag.Int("keepers", 3, "number of keepers")
	proxies   = flag.Int("proxies", 2, "number of proxies")
	rewind    = flag.Bool("rewind", false, "usePgrewind, so that the old master needs no copy")
	fsync     = flag.Bool("fsync", true, "let PostgreSQL write through to the disk")
)

// timeout bounds every wait.
const timeout = 3 * time.Minute

func main() {
	flag.Parse()
	wanted := strings.Split(*kinds, ",")
	if *kinds == "all" {
		wanted = names()
	}
	if slices.ContainsFunc(wanted, func(k string) bool { return faults[k].do == nil }) || loads[*load] == nil ||
		*runs < 1 {
		flag.Usage()
		os.Exit(2)
	}
	status := 0
	os.Exit(harness.RunUnprivileged(func() int {
		for _, kind := range wanted {
			status = max(status, harness.Run(func(t *harness.Script) { measure(t, kind) }))
		}
		return status
	}))
}

// measure prints one line for each run and a summary.
func measure(t *harness.Script, kind string) {
	fault := faults[kind]
	spec := harness.Spec{"initMode": "new", "synchronousReplication": *inSync, "maxSynchronousStandbys": *awaits}
	spec["usePgrewind"] = *rewind
	if !*fsync {
		spec["pgParameters"] = map[string]string{"fsync": "off"}
	}
	c := harness.Start(t, harness.Options{
		Members: *members, Keepers: *keepers, Sentinels: *sentinels, Proxies: *proxies, Spec: spec, Flags: []string{},
		Keeper: func(k *harness.Keeper) { k.Flags = fault.keeperFlags },
	})
	settle(t, c)
	var servers []harness.Server
	for _, p := range c.Proxies {
		servers = append(servers, p.SQL())
	}
	w := harness.StartWriter(servers...)
	loads[*load](t, servers)
	w.AwaitRows(t, timeout, 100)
	h := record(t, c)
	var gaps, postgresTimes []time.Duration
	var phases [][]time.Duration
	before, _ := w.FailedConnects()
	var standbys survivors
	for i := range *runs {
		// A standby that has just joined isn't promoted (doc/protocol.md L6). The rest randomizes the phase relative
		// to the heartbeats.
		time.Sleep(cluster.GrantWait + rand.N(*pause+1))
		master := c.Data().Cluster.Status.Master
		standbys.beforeFault(c)
		old, _ := c.Roles()
		marks := logMarks(c)
		start := time.Now()
		undo := fault.do(t, c)
		w.AwaitRowsSince(t, timeout, start, 50)
		next, _ := c.Roles()
		postgresTimes = append(postgresTimes, postgresTime(old, next, marks))
		time.Sleep(fault.watch)
		undo()
		settle(t, c) // invisible to clients
		gap, parts := w.Gap(start), h.phases(start, master, w)
		gaps, phases = append(gaps, gap), append(phases, parts)
		outcome := standbys.afterFault(c)
		fmt.Printf("%s %d: %s without a commit, %s of it PostgreSQL's: %s%s\n",
			kind, i+1, gap.Round(time.Millisecond), postgresTimes[i], formatPhases(parts), outcome)
	}
	w.Stop()
	settle(t, c)
	lost := w.Lost(servers[0])
	failed, why := w.FailedConnects()
	if failed > before {
		fmt.Printf("%s: the last failed connect: %v\n", kind, why)
	}
	slices.Sort(gaps)
	fmt.Printf(
		"%s, sync %t, load %s: n %d, median %s, longest %s, %d failed connects, %d of %d acknowledged rows lost; "+
			"medians: %s\n",
		kind,
		*inSync,
		*load,
		*runs,
		harness.Median(gaps).Round(time.Millisecond),
		gaps[len(gaps)-1].Round(time.Millisecond),
		failed-before,
		len(lost),
		w.Acked(),
		formatPhases(medians(phases)),
	)
	fmt.Printf("%s: median of PostgreSQL's own shutdown and promotion %s\n", kind, harness.Median(postgresTimes))
	fmt.Printf("%s: another standby was ahead in %d of %d runs; %d standbys were rewound or copied\n",
		kind, standbys.fetches, *runs, standbys.replaced)
	if standbys.replaced > 0 {
		t.Errorf("%d surviving standbys were rewound or copied, want none", standbys.replaced)
	}
	if *inSync && len(lost) > 0 {
		t.Errorf("synchronous replication has lost rows %v", lost)
	}
}

// settle waits until the cluster is healthy again.
func settle(t *harness.Script, c *harness.Cluster) {
	t.Helper()
	c.AwaitHealthy(timeout, *keepers)
	if *inSync {
		c.AwaitSynchronous(timeout)
	}
	c.Leader()
	// A dead proxy is awaited until its last lease expires, even by sentinels that started after its
	// death.
	c.AwaitData(timeout, "only the proxies that run are enabled", func(cd *cluster.ClusterData) bool {
		return len(cd.Proxy.Spec.EnabledProxies) == *proxies
	})
}
