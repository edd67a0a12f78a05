package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/patroni"
	"stolon/tests/lib/servers"
)

// A manager is an HA manager that runs on the hosts of a site.
type manager interface {
	// proxies returns the address for clients on each host.
	proxies() []harness.Server
	// instances returns the address of PostgreSQL on each host.
	instances() []harness.Server
	// awaitHealthy waits until all standbys stream and all proxies serve.
	awaitHealthy()
	// masterHost returns the index of the master's host.
	masterHost() int
	// syncStandbyHost returns that of a synchronous standby, or with asynchronous replication that of any standby.
	syncStandbyHost() int
	// walReceivers returns the process ID of the WAL receiver on a host, if there is one.
	walReceivers(host int) []int
	// colocateLeaders brings the master, the store's leader and the manager's own leader together on one host.
	colocateLeaders()
	// kill kills PostgreSQL and the process that manages it on a host.
	kill(host int) (repair func())
	// killPostgres kills only the postmaster.
	killPostgres(host int)
	// startAll starts the manager's processes and the proxies after a power cut of all hosts.
	startAll()
	switchover()
}

type system struct {
	store string
	// period is the interval of the manager's periodic work. The cost of a fault depends on its moment in that interval.
	period time.Duration
	start  func(*site, harness.Spec) manager
}

var systems = map[string]system{
	"stolon":        {store: servers.Etcd, period: 5 * time.Second, start: startStolon},
	"stolon-consul": {store: servers.Consul, period: 5 * time.Second, start: startStolon},
	"patroni": {store: servers.Etcd, period: 10 * time.Second, start: func(s *site, spec harness.Spec) manager {
		return startPatroni(s, nil, pgParameters(spec), patroni.DefaultChecks)
	}},
	// The smallest values that Patroni's documentation allows, and standbys that reconnect as often as stolon's.
	"patroni-fastest": {store: servers.Etcd, period: time.Second, start: func(s *site, spec harness.Spec) manager {
		dcs := map[string]any{"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "failsafe_mode": true}
		parameters := map[string]string{"wal_retrieve_retry_interval": "2s"}
		maps.Copy(parameters, pgParameters(spec))
		return startPatroni(s, dcs, parameters, "inter 500ms fall 3 rise 1")
	}},
	"patroni-quorum": {store: servers.Etcd, period: 10 * time.Second, start: func(s *site, spec harness.Spec) manager {
		if !*synchronous {
			s.t.Fatal("patroni-quorum requires -sync")
		}
		return startPatroni(s, map[string]any{"synchronous_mode": "quorum"}, pgParameters(spec), patroni.DefaultChecks)
	}},
}

// pgParameters returns that field of the spec, or nil.
func pgParameters(spec harness.Spec) map[string]string {
	parameters, _ := spec["pgParameters"].(map[string]string)
	return parameters
}

func isPatroni() bool { return strings.HasPrefix(*systemName, "patroni") }

// stolonManager is a keeper, a sentinel and a proxy on each host, with default settings.
type stolonManager struct {
	*harness.Cluster
	t           testing.TB
	synchronous bool
}

func startStolon(s *site, spec harness.Spec) manager {
	given := spec
	spec = harness.Spec{"initMode": "new", "usePgrewind": true}
	maps.Copy(spec, given)
	if err := json.Unmarshal([]byte(*extraSpec), &spec); err != nil {
		s.t.Fatalf("-spec: %v", err)
	}
	c := harness.Start(s.t, harness.Options{ // with the first sentinel
		Store:   s.members,
		Spec:    spec,
		Flags:   []string{},
		NoWait:  true,
		Metrics: true,
		// Processes are named by their kind and a number.
		Place: func(name string) servers.Place { return s.places[int(name[len(name)-1]-'0')%len(s.places)] },
	})
	s.Cluster = c

	for i := range s.hosts {
		var flags []string
		if s.agents != nil {
			flags = []string{"--store-endpoints=" + s.agents[i].Endpoint}
		}
		if i < s.keeperCount {
			keeper := c.AddKeeper()
			keeper.Flags = flags
			s.prepareKeeper(keeper)
			keeper.Start()
		}
		if i >= hostCount {
			continue
		}

		if i > 0 {
			sentinel := c.AddSentinel("")
			sentinel.Flags = flags
			sentinel.Start()
		}
		proxy := c.AddProxy()
		proxy.Flags = flags
		proxy.Start()
	}
	for len(c.Proxies) < *proxyCount {
		c.AddProxy().Start()
	}
	synchronous := spec["synchronousReplication"] != false && spec["role"] != "standby"
	return stolonManager{Cluster: c, t: s.t, synchronous: synchronous}
}

func (m stolonManager) proxies() (all []harness.Server) {
	for _, p := range m.Proxies[:hostCount] {
		all = append(all, p.SQL())
	}
	return all
}

func (m stolonManager) instances() (all []harness.Server) {
	for _, k := range m.Keepers {
		all = append(all, k.SQL())
	}
	return all
}

func (m stolonManager) awaitHealthy() {
	m.AwaitHealthy(timeout, len(m.Keepers))
	if m.synchronous {
		m.AwaitSynchronous(timeout)
	}
	m.AwaitData(timeout, "all proxies are enabled", func(cd *cluster.ClusterData) bool {
		return len(cd.Proxy.Spec.EnabledProxies) == len(m.Proxies)
	})
}

func (m stolonManager) masterHost() int {
	master, _ := m.Roles()
	return slices.Index(m.Keepers, master)
}

func (m stolonManager) syncStandbyHost() int { return slices.Index(m.Keepers, m.SyncStandby()) }

func (m stolonManager) walReceivers(host int) []int {
	return m.Keepers[host].ServerProcesses("walreceiver")
}

func (m stolonManager) kill(host int) func() { return kill(m.Keepers[host]) }

func (m stolonManager) killPostgres(host int) { m.Keepers[host].KillPostgres() }

func (m stolonManager) startAll() {
	for i := range hostCount {
		m.Keepers[i].Start()
		m.Sentinels[i].Start()
	}
	for _, p := range m.Proxies {
		p.Start()
	}
}

func (m stolonManager) switchover() { m.t.Log(m.Ctl("switchover", "--yes")) }

func (m stolonManager) colocateLeaders() {
	i := slices.Index(m.Sentinels, m.Leader())
	if m.Server.Backend == servers.Consul {
		i = slices.Index(m.Members, servers.ConsulLeader(m.t, m.Members)) // it can't be moved
		m.moveLeadingSentinel(m.Sentinels[i])
	} else {
		servers.MoveEtcdLeader(m.t, m.Members, m.Members[i])
	}

	if master, _ := m.Roles(); master != m.Keepers[i] {
		m.Ctl("switchover", "--yes", "--to", m.Keepers[i].UID)
		m.awaitHealthy()
	}
}

// moveLeadingSentinel restarts the other sentinels, so that target is elected.
func (m stolonManager) moveLeadingSentinel(target *harness.Sentinel) {
	if m.Leader() == target {
		return
	}
	others := slices.DeleteFunc(slices.Clone(m.Sentinels), func(s *harness.Sentinel) bool { return s == target })
	for _, s := range others {
		s.Stop()
	}
	harness.Await(m.t, timeout, target.Name+" leads", func() (string, bool) {
		leader := m.Leader()
		return leader.Name, leader == target
	})
	for _, s := range others {
		s.Start()
	}
	time.Sleep(m.Data().Cluster.Spec.Settings().SleepInterval.Duration) // until they have seen a heartbeat of each process
}

// patroniManager is Patroni and HAProxy on each host.
type patroniManager struct {
	site     *site
	cluster  *patroni.Cluster
	fronts   []harness.Server
	standbys patroniStandbys
}

// patroniStandbys describes the standbys that can be promoted in a healthy cluster.
type patroniStandbys struct {
	count     int
	role      string // in "patronictl list"
	syncState string // in pg_stat_replication
}

func startPatroni(s *site, settings map[string]any, parameters map[string]string, checks string) manager {
	dcs := map[string]any{"synchronous_mode": *synchronous, "synchronous_mode_strict": *synchronous}
	maps.Copy(dcs, settings)
	if *inUse {
		// With Patroni's default of 128 MB, the new leader removes WAL that the killed one needs, which then never rejoins.
		parameters = maps.Clone(parameters)
		parameters["wal_keep_size"] = "4GB"
	}
	options := patroni.Options{Places: s.places, Etcd: s.members, DCS: dcs, Parameters: parameters}
	m := patroniManager{site: s, cluster: patroni.Start(s.t, options)}
	switch dcs["synchronous_mode"] {
	case "quorum":
		m.standbys = patroniStandbys{count: 2, role: "Quorum Standby", syncState: "quorum"}
	case true:
		m.standbys = patroniStandbys{count: 1, role: "Sync Standby", syncState: "sync"}
	default:
		m.standbys = patroniStandbys{count: 2, role: "Replica", syncState: "async"}
	}

	for _, at := range s.places {
		m.fronts = append(m.fronts, m.cluster.StartHAProxy(at, checks))
	}
	return m
}

func (m patroniManager) proxies() []harness.Server { return m.fronts }

func (m patroniManager) instances() []harness.Server { return m.cluster.Instances() }

// rejoinInUseTimeout bounds the wait for the killed master of a cluster in use, which is not part of any result. That
// instance may replay more than 1 GB of WAL twice: in its crash recovery, and again after pg_rewind.
const rejoinInUseTimeout = 10 * time.Minute

func (m patroniManager) awaitHealthy() {
	limit := timeout
	if *inUse {
		limit = rejoinInUseTimeout
	}
	m.cluster.AwaitHealthy(limit)
	for _, front := range m.fronts {
		// HAProxy balances over all nodes until their first checks have failed.
		front.AwaitQuery(timeout, "select count(*) from pg_stat_replication", "2")
		front.AwaitQuery(timeout, "select count(*) from pg_stat_replication where sync_state = '"+m.standbys.syncState+"'",
			strconv.Itoa(m.standbys.count))
	}
	harness.Await(m.site.t, timeout, "Patroni has recorded each "+m.standbys.role, func() (string, bool) {
		count := len(m.cluster.WithRole(m.standbys.role))
		return fmt.Sprint(count), count == m.standbys.count
	})
}

func (m patroniManager) masterHost() int { return slices.Index(m.cluster.Nodes, m.cluster.Leader()) }

func (m patroniManager) syncStandbyHost() int {
	standbys := m.cluster.WithRole(m.standbys.role)
	if len(standbys) == 0 {
		m.site.t.Fatalf("Patroni has no %s", m.standbys.role)
	}
	return slices.Index(m.cluster.Nodes, standbys[0])
}

func (m patroniManager) walReceivers(host int) []int {
	pid, err := strconv.Atoi(m.cluster.Nodes[host].SQL.Query("select pid from pg_stat_wal_receiver"))
	if err != nil {
		return nil
	}
	return []int{pid}
}

func (m patroniManager) kill(host int) func() {
	node := m.cluster.Nodes[host]
	node.Kill()
	m.killPostgres(host)
	return node.Restart
}

func (m patroniManager) killPostgres(host int) {
	if node := m.cluster.Nodes[host]; !harness.KillPostmaster(node.DataDir) {
		m.site.t.Fatalf("%s has no postmaster to kill", node.Name)
	}
}

func (m patroniManager) startAll() {
	for i, node := range m.cluster.Nodes {
		node.Restart()
		m.cluster.HAProxies[i].Restart()
	}
}

func (m patroniManager) switchover() {
	m.cluster.Ctl("switchover", patroni.Scope, "--leader", m.cluster.Leader().Name, "--force")
}

func (m patroniManager) colocateLeaders() {
	servers.MoveEtcdLeader(m.site.t, m.site.members, m.site.members[m.masterHost()])
}
