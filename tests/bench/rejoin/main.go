// Command rejoin counts how old masters rejoin: unchanged, by pg_rewind, or by a base backup. It fails
// if any needed a base backup despite usePgrewind.
//
//	go run ./tests/bench/rejoin -n 30
//
// It starts an etcd, 3 keepers, 2 sentinels and 2 proxies on loopback, with usePgrewind and continuous
// writes. It then injects a fault into the master, waits for the failover, and restarts the old master
// after up to -away. The seed selects the fault of each round:
//
//	kill    kill -9 of the keeper and its postmaster
//	killpg  kill -9 of the postmaster, with the keeper frozen, so that another is elected
//	freeze  SIGSTOP of the keeper and PostgreSQL, SIGCONT once another is elected
//	stop    SIGTERM to the keeper
//
// With -size it instead times new standbys, and -n failovers, rejoins and switchovers, with a database
// of that size. That needs pgBackRest, and about four times as much disk space.
//
//	STOLON_TEST_SCRATCH=/var/tmp go run ./tests/bench/rejoin -size 10240 -sync -n 3
//
// As root it re-executes itself as an ordinary user. Package tests/lib/harness describes that, and the
// variables that select other binaries.
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"stolon/tests/lib/harness"
)

var (
	runs    = flag.Int("n", 30, "number of faults, one after the other")
	seed    = flag.Uint64("seed", uint64(time.Now().UnixNano()), "what the faults are drawn from")
	keepers = flag.Int("keepers", 3, "number of keepers; with 2 and -sync, commits wait for the old master")
	kills   = flag.Bool("kills", false, "inject only the fault \"kill\"")
	plain   = flag.Bool("plain", false, "without usePgrewind: an old master may need a base backup")
	sync    = flag.Bool("sync", false, "synchronous replication")
	load    = flag.Int("load", 1, "megabytes that a second client writes every 50 ms, or with -size every second")
	size    = flag.Int("size", 0, "megabytes of data with which to time each operation, instead of counting")
	away    = flag.Duration("away", 10*time.Second, "how long an old master stays away at most after another is elected")
)

// timeout bounds every wait.
const timeout = 3 * time.Minute

// methods are the ways to rejoin, identified by the keeper's log.
var methods = []struct{ name, log string }{
	{"as it is", "rejoined with the existing data"},
	{"by a rewind", "pg_rewind succeeded"},
	{"by a full copy", "pg_basebackup"},
}

const copied = 2 // by index in methods

var faults = []struct {
	name string
	do   func(*harness.Keeper) (undo func())
}{
	{"kill", func(m *harness.Keeper) func() {
		m.KillBoth()
		return m.Start
	}},
	{"killpg", func(m *harness.Keeper) func() {
		m.Process.Freeze()
		m.KillPostgres()
		return m.Process.Resume
	}},
	{"freeze", func(m *harness.Keeper) func() {
		m.Freeze()
		return m.Resume
	}},
	{"stop", func(m *harness.Keeper) func() {
		m.Stop()
		return m.Start
	}},
}

func main() {
	flag.Parse()
	if *runs < 1 || *keepers < 2 || *away < 0 {
		flag.Usage()
		os.Exit(2)
	}
	script := measure
	if *size > 0 {
		script = measureSize
	}
	os.Exit(harness.RunUnprivileged(func() int { return harness.Run(script) }))
}

func measure(t *harness.Script) {
	draw := rand.New(rand.NewPCG(*seed, 1))
	fmt.Printf("seed %d\n", *seed)
	c := harness.Start(t, harness.Options{
		Keepers:   *keepers,
		Sentinels: 2,
		Proxies:   2,
		Spec: harness.FastSpec(harness.Spec{
			"usePgrewind":            !*plain,
			"pgParameters":           harness.Parameters(map[string]string{"max_wal_size": "64MB"}),
			"synchronousReplication": *sync,
		}),
	})
	w := harness.StartWriter(c.Proxies[0].SQL(), c.Proxies[1].SQL())
	stop := startLoad(c, 50*time.Millisecond) // its checkpoints remove old WAL
	defer stop()
	var rejoins, outages []time.Duration
	count := map[int]int{}
	for n := range *runs {
		w.AwaitRows(t, timeout, 50)
		fault := faults[draw.IntN(len(faults))]
		if *kills {
			fault = faults[0]
		}
		master, _ := c.Roles()
		mark, at := master.Mark(), time.Now()
		undo := fault.do(master)
		c.AwaitMaster(timeout, c.AwaitNewMaster(timeout, master))
		if !*sync || *keepers > 2 {
			w.AwaitRowsSince(t, timeout, at, 20)
		}
		time.Sleep(time.Duration(draw.Int64N(int64(*away) + 1)))
		back := time.Now()
		undo()
		c.AwaitHealthy(timeout, *keepers)
		if *sync {
			c.AwaitSynchronous(timeout)
		}
		rejoins = append(rejoins, time.Since(back).Round(time.Millisecond))
		w.AwaitRowsSince(t, timeout, back, 20)
		outages = append(outages, w.Gap(at).Round(time.Millisecond))

		way := rejoinMethod(master, mark)
		count[way]++
		fmt.Printf("run %d: %s of %s: it rejoined %s, whole again after %s, no commit for %s\n",
			n+1, fault.name, master.UID, name(way), rejoins[n], outages[n])
	}
	w.Stop()
	fmt.Printf("median: whole again after %s, no commit for %s\n", harness.Median(rejoins), harness.Median(outages))
	fmt.Printf("of %d old masters rejoined", *runs)
	for way := range methods {
		fmt.Printf(" %s %d,", name(way), count[way])
	}
	fmt.Printf(" %s %d\n", name(-1), count[-1])
	if *sync {
		if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
			t.Errorf("lost acknowledged rows %v", lost)
		}
	}
	if count[copied] > 0 && !*plain {
		t.Errorf("%d needed a full copy", count[copied])
	}
}

// startLoad writes -load megabytes to the current master after each interval, until the returned function is called.
func startLoad(c *harness.Cluster, interval time.Duration) (stop func()) {
	end, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for *load > 0 {
			select {
			case <-end:
				return
			case <-time.After(interval):
			}
			// It fails while there is no master.
			_, _ = c.Proxies[0].SQL().Try(5*time.Second, fmt.Sprintf("create table if not exists poured (b text); "+
				"truncate poured; insert into poured select repeat('x', 1000) from generate_series(1, %d)", *load*1000))
		}
	}()
	return func() { close(end); <-done }
}

// rejoinMethod returns the index of the method that the keeper logged after mark, or -1 if its DB was
// not replaced.
func rejoinMethod(k *harness.Keeper, mark int) int {
	way := -1
	for n, w := range methods {
		if strings.Contains(k.Log()[mark:], w.log) {
			way = n
		}
	}
	return way
}

func name(way int) string {
	if way < 0 {
		return "as the same db"
	}
	return methods[way].name
}
