// Command availability measures what faults in which no process dies cost the clients of a cluster.
//
//	go run ./tests/bench/availability -n 10 -sync -fault host,receiver
//
// It starts three hosts in network namespaces, each with a keeper, a sentinel, a proxy and an etcd
// member, with default settings. One client per proxy commits a row every 10 ms. The result of a run
// is the longest time in which none of them got an acknowledgement, so it doesn't depend on the
// clients' TCP timeouts. faults.go lists the faults.
//
// It needs root, or a kernel that lets ordinary users create namespaces. Package tests/harness
// describes the variables that select other binaries.
package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/harness"
	"stolon/tests/network"
	"stolon/tests/servers"
)

const (
	hostCount = 3
	// timeout bounds every wait for a healthy cluster.
	timeout = 3 * time.Minute
	// rowsPerWriter separates the row numbers of the writers.
	rowsPerWriter = 100_000_000
)

var (
	runs        = flag.Int("n", 10, "number of runs of each fault")
	synchronous = flag.Bool("sync", false, "use synchronous replication")
	duration    = flag.Duration("duration", 100*time.Second, "how long a fault lasts, unless the cluster recovers earlier")
	selected    = flag.String(
		"fault",
		"host",
		"comma-separated list of "+strings.Join(slices.Sorted(maps.Keys(faults)), ", "),
	)
)

func main() {
	flag.Parse()
	names := strings.Split(*selected, ",")
	if *runs < 1 || slices.ContainsFunc(names, func(name string) bool { return faults[name].inject == nil }) {
		flag.Usage()
		os.Exit(2)
	}

	os.Exit(harness.RunIsolated(func() int {
		status := 0
		for _, name := range names {
			status = max(status, harness.Run(func(t *harness.Script) { start(t).measure(name) }))
		}
		return status
	}))
}

// site is the cluster under test. Index i of hosts and writers, and of the cluster's members, keepers,
// sentinels and proxies, belongs to the same host.
type site struct {
	t       *harness.Script
	cluster *harness.Cluster
	network *network.Network
	hosts   []*network.Host
	writers []*harness.Writer
}

func start(t *harness.Script) *site {
	s := &site{t: t, network: network.New(t)}
	var places []servers.Place
	for i := range hostCount {
		s.hosts = append(s.hosts, s.network.Host(fmt.Sprint("host", i)))
		places = append(places, s.hosts[i].Place())
	}

	s.cluster = harness.Start(t, harness.Options{
		Store:     servers.StartEtcdClusterAt(t, places),
		Keepers:   hostCount,
		Sentinels: hostCount,
		Proxies:   hostCount,
		Spec:      harness.Spec{"initMode": "new", "synchronousReplication": *synchronous, "usePgrewind": true},
		Flags:     []string{},
		// Processes are named by their kind and a digit.
		Place: func(name string) servers.Place { return places[name[len(name)-1]-'0'] },
	})
	s.awaitHealthy()

	for i, p := range s.cluster.Proxies {
		s.writers = append(s.writers, harness.StartWriterFrom(i*rowsPerWriter, p.SQL()))
	}
	return s
}

func (s *site) awaitHealthy() {
	s.cluster.AwaitHealthy(timeout, hostCount)
	if *synchronous {
		s.cluster.AwaitSynchronous(timeout)
	}
	s.cluster.AwaitData(timeout, "all proxies are enabled", func(cd *cluster.ClusterData) bool {
		return len(cd.Proxy.Spec.EnabledProxies) == hostCount
	})
}

// colocateLeaders moves the master and etcd's leader to the host of the leading sentinel, and returns
// the index of that host.
func (s *site) colocateLeaders() int {
	c := s.cluster
	i := slices.Index(c.Sentinels, c.Leader())
	if master, _ := c.Roles(); master != c.Keepers[i] {
		c.Ctl("switchover", "--yes", "--to", c.Keepers[i].UID)
		s.awaitHealthy()
	}
	servers.MoveEtcdLeader(s.t, c.Members, c.Members[i])
	return i
}

// awaitRecovery waits until a commit is acknowledged after since, or the fault's duration is over.
func (s *site) awaitRecovery(since time.Time) {
	// Acknowledgements that were in flight when the fault began show no recovery.
	const inFlight = 200 * time.Millisecond
	recovered := func(w *harness.Writer) bool { return !w.FirstSince(since.Add(inFlight)).IsZero() }
	for time.Since(since) < *duration && !slices.ContainsFunc(s.writers, recovered) {
		time.Sleep(50 * time.Millisecond)
	}
}

func (s *site) disconnects() (n int) {
	for _, w := range s.writers {
		failed, _ := w.FailedConnects()
		n += w.Connections() - failed
	}
	return n
}

// measure prints one line for each run, and a summary.
func (s *site) measure(name string) {
	fault := faults[name]
	var gaps []time.Duration
	failovers := 0

	for run := range *runs {
		leader := s.colocateLeaders()
		for _, w := range s.writers {
			w.AwaitRows(s.t, timeout, 100)
		}
		time.Sleep(rand.N(5 * time.Second)) // randomize the phase relative to the heartbeats

		master, disconnects := s.cluster.Data().Cluster.Status.Master, s.disconnects()
		start := time.Now()
		repair := fault.inject(s, leader)
		if fault.lasting {
			time.Sleep(*duration)
		} else {
			s.awaitRecovery(time.Now())
		}
		repair()
		s.awaitHealthy()

		gap := harness.Gap(start, s.writers...).Round(time.Millisecond)
		gaps = append(gaps, gap)
		failedOver := s.cluster.Data().Cluster.Status.Master != master
		if failedOver {
			failovers++
		}
		fmt.Printf("%s %d: %s without a commit, %d sessions closed, failover: %t\n",
			name, run+1, gap, s.disconnects()-disconnects, failedOver)
	}

	lost := 0
	for _, w := range s.writers {
		w.Stop()
		lost += len(w.Lost(s.cluster.Proxies[0].SQL()))
	}
	slices.Sort(gaps)
	median := (gaps[(len(gaps)-1)/2] + gaps[len(gaps)/2]) / 2
	fmt.Printf("%s, sync %t: n %d, median %s, maximum %s, %d failovers, %d acknowledged rows lost\n",
		name, *synchronous, *runs, median, gaps[len(gaps)-1], failovers, lost)
	if *synchronous && lost > 0 {
		s.t.Errorf("synchronous replication lost %d acknowledged rows", lost)
	}
}
