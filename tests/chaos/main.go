// Command chaos repeatedly injects faults into a cluster with two synchronous standbys. It fails if an
// acknowledged row is lost, or if the cluster does not recover.
//
//	go run ./tests/chaos -n 50
//
// It starts an etcd, 3 keepers, 3 sentinels and 2 proxies on loopback, and clients that write through
// the proxies continuously. Each round injects a fault into one or two processes that the seed
// selects, waits up to -away, repairs it, waits until all three instances are healthy and in sync, and
// reads back every acknowledged row.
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
	rounds  = flag.Int("n", 50, "number of rounds, one after the other")
	seed    = flag.Uint64("seed", uint64(time.Now().UnixNano()), "what the faults are drawn from")
	least   = flag.Int("min", 1, "minSynchronousStandbys: with 2 a commit always waits for both standbys")
	writers = flag.Int("writers", 4, "clients that write")
	away    = flag.Duration("away", 12*time.Second, "how long a fault lasts at most")
)

// timeout bounds every wait.
const timeout = 3 * time.Minute

// block is the size of each writer's range of row numbers.
const block = 10_000_000

// A fault is a failure and its repair.
type fault struct {
	name string
	do   func()
	undo func()
}

// A target is a process and the faults that apply to it.
type target struct {
	name   string
	faults []fault
}

// An injection is one fault applied to one target.
type injection struct {
	fault
	target string
}

func main() {
	flag.Parse()
	if *rounds < 1 || *writers < 1 || *away <= 0 || *least < 0 || *least > 2 {
		flag.Usage()
		os.Exit(2)
	}
	os.Exit(harness.RunUnprivileged(func() int { return harness.Run(inject) }))
}

func inject(t *harness.Script) {
	fmt.Printf("seed %d\n", *seed)
	draw := rand.New(rand.NewPCG(*seed, 1))
	c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 3, Proxies: 2, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": *least, "maxSynchronousStandbys": 2,
	})})
	awaitHealthy(c)
	var clients []*harness.Writer
	for n := range *writers {
		a, b := c.Proxies[n%2].SQL(), c.Proxies[1-n%2].SQL()
		clients = append(clients, harness.StartWriterFrom(n*block, a, b))
	}
	harms := map[string]int{}
	for n := range *rounds {
		at := time.Now()
		for _, w := range clients {
			w.AwaitRows(t, timeout, 10)
		}
		chosen := pick(c, draw)
		var names []string
		for _, f := range chosen {
			names = append(names, f.name+" of "+f.target)
			harms[f.name]++
			f.do()
		}
		time.Sleep(time.Duration(draw.Int64N(int64(*away))))
		for _, f := range chosen {
			f.undo()
		}
		awaitHealthy(c)
		acked, lost := 0, []int(nil)
		for _, w := range clients {
			w.AwaitRows(t, timeout, 1)
			acked += w.Acked()
			lost = append(lost, w.Lost(c.Proxies[draw.IntN(2)].SQL())...)
		}
		master, _ := c.Roles()
		fmt.Printf("round %d: %s: whole again after %s, master %s, of %d acknowledged rows %d are lost\n",
			n+1, strings.Join(names, " and "), time.Since(at).Round(100*time.Millisecond), master.UID, acked, len(lost))
		if len(lost) > 0 {
			t.Fatalf("lost rows %v", lost)
		}
	}
	fmt.Printf("%d rounds with %v: no acknowledged row is lost\n", *rounds, harms)
}

// awaitHealthy waits until all three instances are healthy and both standbys are synchronous.
func awaitHealthy(c *harness.Cluster) {
	c.AwaitHealthy(timeout, 3)
	c.AwaitData(timeout, "both standbys are known in sync", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return m != nil && len(m.Spec.SynchronousStandbys) == 2 &&
			slices.Equal(m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys)
	})
}

// pick selects one fault, or two with different targets.
func pick(c *harness.Cluster, draw *rand.Rand) []injection {
	all := targets(c)
	draw.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	n := 1 + draw.IntN(2)
	var out []injection
	for _, v := range all {
		if len(out) < n && !slices.ContainsFunc(out, func(h injection) bool { return h.target == v.name }) {
			out = append(out, injection{v.faults[draw.IntN(len(v.faults))], v.name})
		}
	}
	return out
}

func targets(c *harness.Cluster) []target {
	master, standbys := c.Roles()
	leader := c.Leader()
	out := []target{{"the store", []fault{
		{"kill", c.Server.Kill, c.Server.Restart},
		{"freeze", c.Server.Freeze, c.Server.Resume},
	}}}
	for _, k := range append(standbys, master) {
		v := target{"standby " + k.UID, []fault{
			{"kill", k.KillBoth, k.Start},
			{"kill of PostgreSQL", k.KillPostgres, func() {}},
			{"kill of the keeper alone", k.Kill, k.Start},
			{"freeze", k.Freeze, k.Resume},
			{"freeze of the keeper alone", k.Process.Freeze, k.Process.Resume},
			{"stop", k.Stop, k.Start},
		}}
		if k == master {
			v.name = "master " + k.UID
			v.faults = append(
				v.faults,
				fault{"failkeeper", func() { c.RunCtl("", "failkeeper", k.UID) }, func() {}},
			) // it fails without a store
			// Keepers are only three of ten targets. Without this, most rounds would not affect the master.
			out = append(out, v, v)
		}
		out = append(out, v)
	}
	for _, s := range c.Sentinels {
		v := target{"sentinel " + s.Name, []fault{{"kill", s.Kill, s.Start}, {"freeze", s.Freeze, s.Resume}}}
		if s == leader {
			v.name = "leading " + v.name
			out = append(out, v)
		}
	}
	for _, p := range c.Proxies {
		out = append(out, target{"proxy " + p.Name, []fault{{"kill", p.Kill, p.Start}, {"freeze", p.Freeze, p.Resume}}})
	}
	return out
}
