//go:build integration

package hostfaults

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// staleReaders read from one instance in every way, and count the results that lack a row which had been acknowledged
// before the read began.
type staleReaders struct {
	stop func()

	mu           sync.Mutex
	fresh, stale map[string]int
}

func startStaleReaders(t *testing.T, w *harness.Writer, reads map[string]harness.Read, s harness.Server) *staleReaders {
	ctx, cancel := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	r := &staleReaders{fresh: map[string]int{}, stale: map[string]int{}, stop: func() { cancel(); readers.Wait() }}
	t.Cleanup(r.stop)

	for name, read := range reads {
		conn := s.Open()
		readers.Go(func() {
			for {
				acknowledged, _ := w.Acknowledgements()
				value, err := read(ctx, conn)
				if err != nil {
					return
				}
				n, _ := strconv.Atoi(value)
				r.count(name, n < slices.Max(acknowledged))
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	harness.Await(t, waitTimeout, "every reader has a row", func() (string, bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		return strconv.Itoa(len(r.fresh)), len(r.fresh) == len(reads)
	})
	return r
}

func (r *staleReaders) count(name string, isStale bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if isStale {
		r.stale[name]++
	} else {
		r.fresh[name]++
	}
}

// With directClients, a master that has been replaced returns no stale row, whatever has become of its keeper.
func TestReplacedMasterReturnsNoStaleRow(t *testing.T) {
	t.Parallel()
	type fault func(*testing.T, *harness.Cluster, *network.Network, *harness.Keeper) (afterFailover func())
	deadKeeper := func(_ *testing.T, c *harness.Cluster, net *network.Network, master *harness.Keeper) func() {
		master.Kill()
		isolate(c, net, master.UID)
		return func() {}
	}
	tests := []struct {
		name        string
		isProtected bool
		inject      fault
	}{
		{"control", false, deadKeeper},
		{"dead keeper", true, deadKeeper},
		{"suspended machine", true, suspendMachine},
		{"fast failover", true, feignDeath}, // the election comes long before the end of the lease
		{"control of fast failover", false, feignDeath},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "directClients": tt.isProtected})
			c, net := start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
			c.AwaitSynchronous(waitTimeout)
			old, _ := c.Roles()
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.Throttle(20 * time.Millisecond)
			w.AwaitRows(t, waitTimeout, 5)
			if tt.isProtected {
				c.AwaitDirectClients(waitTimeout)
			}
			reads := harness.Reads(old.SQL())
			readers := startStaleReaders(t, w, reads, old.SQL().Application())

			faultAt := time.Now()
			afterFailover := tt.inject(t, c, net, old)
			master := c.AwaitNewMaster(waitTimeout, old)
			w.AwaitRows(t, waitTimeout, 5)
			afterFailover()
			w.AwaitRows(t, waitTimeout, 50)
			readers.stop()

			t.Logf("no commit for %s; stale reads: %v", w.Gap(faultAt).Round(time.Millisecond), readers.stale)
			if tt.isProtected && len(readers.stale) > 0 || !tt.isProtected && len(readers.stale) < len(reads) {
				t.Errorf("stale reads: %v", readers.stale)
			}
			w.WantAll(t, master.SQL())
		})
	}
}

// suspendMachine lets PostgreSQL resume before its keeper.
func suspendMachine(_ *testing.T, _ *harness.Cluster, _ *network.Network, master *harness.Keeper) func() {
	master.Freeze()
	return master.ResumePostgres
}

// feignDeath leaves only the readers' sessions, so that the master looks killed to everybody else.
func feignDeath(_ *testing.T, _ *harness.Cluster, net *network.Network, master *harness.Keeper) func() {
	master.AwaitProbed(waitTimeout, 2)
	run := master.SQL().Session()
	run("select 1")
	master.Kill()
	net.Host(master.UID).Reject(master.Port, network.Reset)
	run("select pg_terminate_backend(pid) from pg_stat_activity " +
		"where client_addr is not null and usename <> 'app' and pid <> pg_backend_pid()")
	return func() {}
}
