package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

const (
	hostCount = 3
	// longLived is the index of the host whose daemons the soak never kills, so that their leaks accumulate.
	longLived = 0
	// rowsPerWriter separates the row numbers of the writers.
	rowsPerWriter = 100_000_000
	// timeout bounds the waits for commits and for a healthy cluster.
	timeout = 3 * time.Minute
)

// A site is three hosts, each with a member of the store and the processes of an HA manager, and a client of each
// host's proxy. Index i of each slice belongs to the same host. In chaos the third host may lack its keeper, or a
// fourth one may have only a keeper and its Consul agent.
type site struct {
	*harness.Cluster // nil with Patroni

	t       testing.TB
	network *network.Network
	hosts   []*network.Host
	places  []servers.Place
	members []*servers.Store
	agents  []*servers.Store // of Consul, one on each host; nil with etcd
	manager manager
	archive harness.Archive // not in measurements
	writers []*harness.Writer

	// machines has the power supply and the volumes of each host, after addVolumes.
	machines []*powercut.Host
	// routes divides the writers of a measurement by how they find the master.
	routes []route

	keeperCount   int
	prepareKeeper func(*harness.Keeper) // is called before the first start of each keeper

	// The roles at the last call of recordRoles. Faults use these, because another fault may have stopped the store.
	masterHost      int
	syncStandbyHost int
	leader          *harness.Sentinel
	storeLeader     *servers.Store
}

// newHosts returns a site for that many keepers, on which nothing runs yet.
func newHosts(t testing.TB, keepers int) *site {
	s := &site{t: t, network: network.New(t), keeperCount: keepers, prepareKeeper: func(*harness.Keeper) {}}
	for i := range max(hostCount, keepers) {
		s.hosts = append(s.hosts, s.network.Host(fmt.Sprint("host", i)))
		s.places = append(s.places, s.hosts[i].Place())
	}
	return s
}

func (s *site) startStore(store string) {
	t := s.t
	if store == servers.Consul {
		s.members = servers.StartConsulClusterAt(t, s.places[:hostCount])
		s.agents = slices.Clone(s.members)
		for _, at := range s.places[hostCount:] {
			s.agents = append(s.agents, servers.StartConsulClientAt(t, at, s.members[0]))
		}
	} else {
		s.members = servers.StartEtcdClusterAt(t, s.places[:hostCount], "--auto-compaction-retention=5m")
	}
}

// startSystem starts the system that -system names, and waits until it is healthy. Of the spec, Patroni
// gets only pgParameters.
func (s *site) startSystem(spec harness.Spec) {
	system := systems[*systemName]
	s.startStore(system.store)
	s.manager = system.start(s, spec)
	s.manager.awaitHealthy()
}

// newSite returns a healthy site with a writer for each proxy.
func newSite(t testing.TB, spec harness.Spec) *site {
	s := newHosts(t, hostCount)
	s.startSystem(spec)
	for i, proxy := range s.manager.proxies() {
		s.writers = append(s.writers, harness.StartWriterFrom(i*rowsPerWriter, proxy))
	}
	return s
}

// recordRoles records which processes have which role in the healthy cluster.
func (s *site) recordRoles() {
	s.masterHost = s.manager.masterHost()
	s.syncStandbyHost = s.manager.syncStandbyHost()
	if s.Cluster == nil {
		return
	}

	s.leader = s.Leader()
	if s.Server.Backend == servers.Consul {
		s.storeLeader = servers.ConsulLeader(s.t, s.members)
	} else {
		s.storeLeader = servers.EtcdLeader(s.t, s.members)
	}
}

func (s *site) master() *harness.Keeper      { return s.Keepers[s.masterHost] }
func (s *site) syncStandby() *harness.Keeper { return s.Keepers[s.syncStandbyHost] }

// standbys returns the running keepers other than the master's.
func (s *site) standbys() []*harness.Keeper {
	return slices.DeleteFunc(slices.Clone(s.Keepers), func(k *harness.Keeper) bool {
		return k == s.master() || !k.Running()
	})
}

// spare returns a standby for which commits don't wait. If there is none, it returns a synchronous standby.
func (s *site) spare() *harness.Keeper {
	listed := s.DB(s.master()).Spec.SynchronousStandbys
	for _, k := range s.standbys() {
		if k != s.syncStandby() && !slices.Contains(listed, s.DB(k).UID) {
			return k
		}
	}
	return s.syncStandby()
}

// awaitHealthy waits until all standbys stream and all writers commit.
func (s *site) awaitHealthy() {
	s.manager.awaitHealthy()
	for _, w := range s.writers {
		w.AwaitRows(s.t, timeout, 10)
	}
}

// awaitReplay waits until both standbys have replayed the WAL that the master has now. A former master streams long
// before it has done so, and its replay would compete with the next run for the processors.
func (s *site) awaitReplay() {
	master := s.manager.proxies()[0]
	position := master.Query("select pg_current_wal_flush_lsn()")
	master.AwaitQuery(rejoinInUseTimeout,
		"select count(*) from pg_stat_replication where replay_lsn >= '"+position+"'", "2")
}

// lostRows returns how many acknowledged rows the master lacks.
func (s *site) lostRows() (n int) {
	for _, w := range s.writers {
		n += len(w.Lost(s.manager.proxies()[0]))
	}
	return n
}

// awaitCommits waits until any writer commits again.
func (s *site) awaitCommits() { s.awaitCommitsOf(s.writers) }

func (s *site) awaitCommitsOf(writers []*harness.Writer) {
	// Acknowledgements that were in flight when the fault began show no recovery.
	since := time.Now().Add(500 * time.Millisecond)
	harness.Await(s.t, timeout, "a commit is acknowledged", func() (string, bool) {
		return "none", slices.ContainsFunc(writers, func(w *harness.Writer) bool { return !w.FirstSince(since).IsZero() })
	})
}

// pauseWriters makes the writers wait, with their sessions open, or lets them continue.
func (s *site) pauseWriters(paused bool) {
	for _, w := range s.writers {
		w.SetPaused(paused)
	}
}

// A statusReport is the part of the output of "stolonctl status" that is checked.
type statusReport struct {
	Condition status.Condition // "" if the command has failed
	Summary   string
	Problems  []event.Problem
}

func (s *site) status() statusReport {
	stdout, stderr, _ := s.RunCtl("", "status", "--format", "json-v2")
	var r statusReport
	if err := json.Unmarshal([]byte(stdout), &r); err != nil {
		return statusReport{Summary: cmp.Or(stderr, err.Error())}
	}
	return r
}

func (s *site) awaitStatus(limit time.Duration, what string, ok func(statusReport) bool) {
	harness.Await(s.t, limit, "the status "+what, func() (string, bool) {
		r := s.status()
		if ok(r) {
			return "", true
		}
		time.Sleep(time.Second) // each poll starts a process
		return fmt.Sprintf("%+v", r), false
	})
}

// awaitProblem waits until the status has a problem with that code.
func (s *site) awaitProblem(limit time.Duration, code event.Code) {
	s.awaitStatus(limit, "has the problem "+string(code), func(r statusReport) bool {
		return r.Condition != status.Healthy && event.Contains(r.Problems, code)
	})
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
