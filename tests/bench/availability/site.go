package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/mono"
	"stolon/tests/harness"
	"stolon/tests/network"
	"stolon/tests/servers"
)

const (
	hostCount = 3
	// rowsPerWriter separates the row numbers of the writers.
	rowsPerWriter = 100_000_000
)

// A manager is an HA manager that runs on the hosts of a site.
type manager interface {
	// proxies returns the address for clients on each host.
	proxies() []harness.Server
	// awaitHealthy waits until all standbys stream and all proxies serve.
	awaitHealthy()
	// colocateLeaders brings the master, the store's leader and the manager's own leader together on one
	// host, and returns its index.
	colocateLeaders() int
}

// site is the cluster under test. Index i of each slice belongs to the same host.
type site struct {
	t       *harness.Script
	network *network.Network
	hosts   []*network.Host
	places  []servers.Place
	members []*servers.Store
	manager manager

	writers      []*harness.Writer
	failedLogins atomic.Int64
}

func newSite(t *harness.Script) *site {
	s := &site{t: t, network: network.New(t)}
	for i := range hostCount {
		s.hosts = append(s.hosts, s.network.Host(fmt.Sprint("host", i)))
		s.places = append(s.places, s.hosts[i].Place())
	}

	system := systems[*systemName]
	if system.store == servers.Consul {
		s.members = servers.StartConsulClusterAt(t, s.places)
	} else {
		s.members = servers.StartEtcdClusterAt(t, s.places)
	}
	s.manager = system.start(s)
	s.manager.awaitHealthy()

	for i, proxy := range s.manager.proxies() {
		s.writers = append(s.writers, harness.StartWriterFrom(i*rowsPerWriter, proxy))
	}
	t.Cleanup(repeat(500*time.Millisecond, func() {
		if err := s.manager.proxies()[0].Connect(5 * time.Second); err != nil {
			s.failedLogins.Add(1)
		}
	}))
	return s
}

// repeat calls f in a goroutine, with a delay between the calls, until stop is called.
func repeat(delay time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			f()
			mono.Sleep(ctx, delay)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// awaitCommit waits until a commit is acknowledged, or the duration of the fault that began at start is
// over.
func (s *site) awaitCommit(start time.Time) {
	// Acknowledgements that were in flight when the fault began show no recovery.
	const inFlight = 500 * time.Millisecond
	recovered := func(w *harness.Writer) bool { return !w.FirstSince(start.Add(inFlight)).IsZero() }
	for time.Since(start) < *duration && !slices.ContainsFunc(s.writers, recovered) {
		time.Sleep(50 * time.Millisecond)
	}
}

// awaitStore waits until member accepts a write, and returns the time since start.
func (s *site) awaitStore(start time.Time, member *servers.Store) time.Duration {
	for time.Since(start) < *duration && !member.AcceptsWrite(100*time.Millisecond) {
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(start)
}

// timeline returns the master's timeline, which changes with every promotion.
func (s *site) timeline() (timeline string) {
	harness.Await(s.t, timeout, "the master answers", func() (string, bool) {
		var err error
		timeline, err = s.manager.proxies()[0].Try(5*time.Second, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)")
		return fmt.Sprint(err), err == nil
	})
	return timeline
}

// disconnects returns how many of the writers' sessions have ended.
func (s *site) disconnects() (n int) {
	for _, w := range s.writers {
		failed, _ := w.FailedConnects()
		n += w.Connections() - failed
	}
	return n
}

// lostRows stops the writers, and returns how many of their acknowledged rows the master lacks.
func (s *site) lostRows() (n int) {
	for _, w := range s.writers {
		w.Stop()
		n += len(w.Lost(s.manager.proxies()[0]))
	}
	return n
}
