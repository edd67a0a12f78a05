package main

import (
	"encoding/json"
	"maps"
	"slices"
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
	// awaitHealthy waits until all standbys stream and all proxies serve.
	awaitHealthy()
	// masterHost returns the index of the master's host.
	masterHost() int
	// colocateLeaders brings the master, the store's leader and the manager's own leader together on one host.
	colocateLeaders()
	// kill kills PostgreSQL and the process that manages it on a host.
	kill(host int) (repair func())
	switchover()
}

type system struct {
	store string
	start func(*site, harness.Spec) manager
}

var systems = map[string]system{
	"stolon":        {store: servers.Etcd, start: startStolon},
	"stolon-consul": {store: servers.Consul, start: startStolon},
	"patroni": {store: servers.Etcd, start: func(s *site, spec harness.Spec) manager {
		return startPatroni(s, spec, map[string]any{}, patroni.DefaultChecks)
	}},
	// The smallest values that Patroni's documentation allows.
	"patroni-fastest": {store: servers.Etcd, start: func(s *site, spec harness.Spec) manager {
		dcs := map[string]any{"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "failsafe_mode": true}
		return startPatroni(s, spec, dcs, "inter 500ms fall 3 rise 1")
	}},
}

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
	synchronous := spec["synchronousReplication"] == true && spec["role"] != "standby"
	return stolonManager{Cluster: c, t: s.t, synchronous: synchronous}
}

func (m stolonManager) proxies() (all []harness.Server) {
	for _, p := range m.Proxies[:hostCount] {
		all = append(all, p.SQL())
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

func (m stolonManager) kill(host int) func() { return kill(m.Keepers[host]) }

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
	site    *site
	cluster *patroni.Cluster
	fronts  []harness.Server
}

func startPatroni(s *site, spec harness.Spec, dcs map[string]any, checks string) manager {
	dcs["synchronous_mode"] = spec["synchronousReplication"]
	dcs["synchronous_mode_strict"] = spec["synchronousReplication"]
	m := patroniManager{site: s, cluster: patroni.Start(s.t, patroni.Options{Places: s.places, Etcd: s.members, DCS: dcs})}
	for _, at := range s.places {
		m.fronts = append(m.fronts, m.cluster.StartHAProxy(at, checks))
	}
	return m
}

func (m patroniManager) proxies() []harness.Server { return m.fronts }

func (m patroniManager) awaitHealthy() {
	m.cluster.AwaitHealthy(timeout)
	for _, front := range m.fronts {
		// HAProxy balances over all nodes until their first checks have failed.
		front.AwaitQuery(timeout, "select count(*) from pg_stat_replication", "2")
		if *synchronous {
			front.AwaitQuery(timeout, "select count(*) from pg_stat_replication where sync_state = 'sync'", "1")
		}
	}
}

func (m patroniManager) masterHost() int { return slices.Index(m.cluster.Nodes, m.cluster.Leader()) }

func (m patroniManager) kill(host int) func() {
	node := m.cluster.Nodes[host]
	node.Kill()
	harness.KillPostmaster(node.DataDir)
	return node.Restart
}

func (m patroniManager) switchover() {
	m.cluster.Ctl("switchover", patroni.Scope, "--leader", m.cluster.Leader().Name, "--force")
}

func (m patroniManager) colocateLeaders() {
	servers.MoveEtcdLeader(m.site.t, m.site.members, m.site.members[m.masterHost()])
	if *synchronous {
		harness.Await(m.site.t, timeout, "Patroni has recorded its synchronous standby", func() (string, bool) {
			list := m.cluster.Ctl("list")
			return list, strings.Contains(list, "Sync Standby")
		})
	}
}
