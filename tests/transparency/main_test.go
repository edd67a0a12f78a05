//go:build integration

// Package transparency checks that a client which cancels, times out or terminates its statements gets from a cluster
// what it gets from PostgreSQL alone (doc/guarantees.md).
//
// The same seeded client runs against each server. A trial is one statement (statements_test.go) with one interruption
// at a random moment, and trial_test.go judges its outcome. Start with TestTransparency.
//
//	./test transparency                                   the short run of each commit
//	./test transparency 18 -seed 7 -rounds 500            another version of PostgreSQL, and a longer run
//	./test transparency -run Transparency/three_keepers   one server
package transparency

import (
	"flag"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

var (
	seed   = flag.Uint64("seed", 1, "seed of the statements and their interruptions")
	rounds = flag.Int("rounds", 40, "number of rounds, in each of which all sessions make a trial")
)

const (
	// sessions is the number of concurrent trials, so that some of them queue behind the commits of others.
	sessions = 6
	// maxDelay bounds the time from the beginning of a statement to its interruption. It is the length of a few commits.
	maxDelay = 40 * time.Millisecond
	// stallTime is how long the standbys get no WAL in some rounds. It is too short for them to be replaced.
	stallTime   = 200 * time.Millisecond
	waitTimeout = time.Minute
)

func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(4)
	os.Exit(harness.RunUnprivileged(m.Run))
}

func TestTransparency(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) server{
		"PostgreSQL alone": startAlone,
		"one keeper":       func(t *testing.T) server { return startCluster(t, 1, true) },
		"three keepers":    func(t *testing.T) server { return startCluster(t, 3, true) },
		"asynchronous":     func(t *testing.T) server { return startCluster(t, 2, false) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			c := newClient(t, s)
			rng := rand.New(rand.NewPCG(*seed, 0))

			for range *rounds {
				trials := drawTrials(rng, c.statements, sessions)
				stalls := rng.IntN(2) == 0
				c.runRound(trials, func() {
					if stalls && s.hasStandbys() {
						s.signalSenders(unix.SIGSTOP)
						time.AfterFunc(stallTime, func() { s.signalSenders(unix.SIGCONT) })
					}
				})
			}
			c.wantCoverage()

			if s.isSynchronous() {
				failOverDuringTrials(t, c, rng)
			}
		})
	}
}

// failOverDuringTrials cuts the master off from its standbys, interrupts a statement of each kind there, and kills the
// master. Its successor must have all that was acknowledged since the test began.
func failOverDuringTrials(t *testing.T, c *client, rng *rand.Rand) {
	var trials []trial
	for _, s := range c.statements {
		if s.committed != "" {
			trials = append(trials, trial{statement: s, interruption: cancelBackend, delay: maxDelay + drawDelay(rng)})
		}
	}

	cluster, master := c.server.cluster, c.server.master
	var killer sync.WaitGroup
	c.expectsCrash = true
	c.runRound(trials, func() {
		master.Process.Freeze() // or it would replace the standbys
		c.server.signalSenders(unix.SIGSTOP)
		killer.Go(func() {
			time.Sleep(5 * stallTime)
			master.KillAllOfPostgres()
		})
	})
	killer.Wait()
	master.Kill()

	cluster.AwaitRoute(waitTimeout, cluster.AwaitNewMaster(waitTimeout, master))
	c.expectsCrash = false
	successor := c.connect()
	for _, query := range c.acknowledged {
		if !c.holds(successor, query) {
			t.Errorf("a commit was acknowledged, and the failover has lost it: %s", query)
		}
	}
}
