// Package world is the simulated environment: a network, a store, disks and PostgreSQL
// instances in memory, on which the real keepers, sentinels and proxies run, with clients and an
// operator. It must run inside a testing/synctest bubble, which makes time virtual.
//
// The world injects no faults and checks nothing. It offers the means to break things, and
// reports what happens to an [Observer]. Start with [New] and [World.Start]; daemons.go shows
// how the programs under test are wired up.
package world

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/pgtest"
	"stolon/tests/sim/rng"
)

// The ports of every instance and every proxy.
const (
	PostgresPort = "5432"
	ProxyPort    = "25432"
)

// Options are the optional parts of a World.
type Options struct {
	// RunLegacy runs a process as stolon 0.17. It is required if the Config has such processes.
	RunLegacy func(*Process)
	// InjectBug may replace the dependencies of each process before it starts.
	InjectBug func(*Process, *Dependencies)
	// Print receives the trace and the logs of all processes as they are written.
	Print func(line string)
	// PrintCalls also prints each call to the store and to an instance.
	PrintCalls bool
}

// A World is the environment of one run.
type World struct {
	Config   *Config
	Trace    *Trace
	Network  *Network
	Store    *Store
	Postgres *pgtest.World
	Operator *Operator
	Events   *Events

	opts     Options
	observer Observer
	rng      rng.Source
	hosts    []*Host // by keeper
	external *pgtest.Instance
	writable chan struct{} // closed once the cluster is not a standby cluster

	clientCount atomic.Int64

	ctx    context.Context // the lifetime of the run
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu        sync.Mutex
	processes map[string]*Process // the latest incarnation, by name
	legacy    map[string]bool     // the versions that PinVersion has fixed, by name
}

// New returns a world in which nothing runs yet.
func New(config *Config, opts Options) *World {
	w := &World{
		Config:    config,
		Trace:     newTrace(opts),
		Events:    &Events{},
		opts:      opts,
		rng:       rng.Source(config.Seed).Derive("world"),
		writable:  make(chan struct{}),
		processes: map[string]*Process{},
		legacy:    map[string]bool{},
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.Network = newNetwork(w)
	w.Store = newStore(w)
	w.Operator = &Operator{w: w}
	return w
}

// Start starts all processes and clients. The caller must call Close, even after an error.
func (w *World) Start(observer Observer) error {
	c := w.Config
	w.observer = observer
	w.Postgres = pgtest.NewWorld(pgtest.Options{
		Seed:                    uint64(w.RNG("postgres")),
		Reachable:               w.Network.reachable,
		Changed:                 w.Network.changes,
		Delay:                   w.Network.replicationDelay,
		Host:                    hostNamed,
		Watcher:                 observer,
		PartialRecords:          c.PartialRecords,
		DivergedStandbysConfirm: !c.MixedVersions && c.Profile != Upgrade,
	})
	for n := 1; n <= c.Keepers; n++ {
		w.hosts = append(w.hosts, newHost(w, n))
	}
	w.Go(w.Store.watch)

	if !c.StandbyCluster {
		close(w.writable)
	} else if err := w.startExternalPrimary(); err != nil {
		return fmt.Errorf("start the external primary: %w", err)
	}

	r := w.RNG("startup")
	for _, group := range []struct {
		kind  Kind
		count int
	}{{Sentinel, c.Sentinels}, {Keeper, c.Keepers}, {Proxy, c.Proxies}} {
		for n := 1; n <= group.count; n++ {
			w.Sleep(r.Duration(time.Millisecond, 100*time.Millisecond))
			w.startProcess(group.kind, n)
		}
	}
	w.startClients()
	return nil
}

// Close ends everything that runs, and waits for it.
func (w *World) Close() {
	w.cancel()
	for _, p := range w.Processes(Keeper, Proxy, Sentinel) {
		p.Kill()
	}
	w.Postgres.Close()
	w.wg.Wait()
}

// RNG returns the source of random numbers with that name.
func (w *World) RNG(name string) rng.Source { return w.rng.Derive(name) }

// Context returns a context that ends with the run.
func (w *World) Context() context.Context { return w.ctx }

// Go runs f in a goroutine that Close waits for.
func (w *World) Go(f func()) { w.wg.Go(f) }

// Sleep waits for d, or until the run ends.
func (w *World) Sleep(d time.Duration) { _ = Sleep(w.ctx, d) }

// Process returns the latest incarnation of the named process, which may be dead.
func (w *World) Process(name string) *Process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.processes[name]
}

// Processes returns the latest incarnation of all processes of those kinds, in a fixed order.
func (w *World) Processes(kinds ...Kind) []*Process {
	w.mu.Lock()
	defer w.mu.Unlock()

	var found []*Process
	for _, kind := range kinds {
		for _, name := range cluster.SortedKeys(w.processes) {
			if p := w.processes[name]; p.Kind == kind {
				found = append(found, p)
			}
		}
	}
	return found
}

// Hosts returns the hosts of all keepers.
func (w *World) Hosts() []*Host { return w.hosts }

// Host returns the host with that keeper or that node name, or nil.
func (w *World) Host(name string) *Host {
	for _, h := range w.hosts {
		if h.Keeper == name || h.Node == name {
			return h
		}
	}
	return nil
}

// ClusterData returns the cluster data that the store holds now, or nil. It must not be modified.
func (w *World) ClusterData() *cluster.ClusterData { return w.Store.data.Load() }

// MasterKeeper returns the name of the elected master's keeper, or "" if there is none.
func (w *World) MasterKeeper() string {
	cd := w.ClusterData()
	if cd == nil || cd.Master() == nil {
		return ""
	}
	return cd.Master().Spec.KeeperUID
}

// Master returns the process of the elected master's keeper, or nil if there is none.
func (w *World) Master() *Process { return w.Process(w.MasterKeeper()) }

// InSync returns the standbys that are both listed as synchronous and known to be in sync.
func InSync(master *cluster.DB) []string {
	return cluster.Intersect(master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys)
}

// Sleep waits for d. It returns the context's error if that ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
