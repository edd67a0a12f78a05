package main

import (
	"maps"
	"slices"
	"sync"
	"time"

	"stolon/tests/harness"
	"stolon/tests/servers"
)

// A fault injects a failure and returns a function that repairs it.
type fault struct {
	do func(*harness.Script, *harness.Cluster) (undo func())
	// watch is how long clients are observed after writes resume, to catch the effects of a session that
	// expires later.
	watch       time.Duration
	keeperFlags []string
}

var faults = map[string]fault{
	// kill -9 of the master's keeper and postmaster.
	"kill": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		m.KillBoth()
		return m.Start
	}},
	// kill -9 of the keeper and postmaster of a standby, with -sync a listed one.
	"standby-kill": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		s := c.SyncStandby()
		s.KillBoth()
		return s.Start
	}},
	// SIGTERM to its keeper.
	"standby-stop": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		s := c.SyncStandby()
		s.Stop()
		return s.Start
	}},
	// kill -9 of the postmaster alone.
	"killpg": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		m.KillPostgres()
		return func() {}
	}},
	"failkeeper": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		c.Ctl("failkeeper", m.UID)
		return func() {}
	}},
	"switchover": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		c.Ctl("switchover", "--yes")
		return func() {}
	}},
	// SIGTERM to the master's keeper.
	"stop": {do: stop},
	// The same with --switchover-on-stop.
	"handover": {do: stop, keeperFlags: []string{"--switchover-on-stop=true"}},
	// SIGSTOP of the master's keeper and PostgreSQL, until the failover.
	"freeze": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		m.Freeze()
		return m.Resume
	}},
	// kill -9 of the etcd member that leads.
	"store-leader": {watch: 8 * time.Second, do: func(t *harness.Script, c *harness.Cluster) func() {
		m := servers.EtcdLeader(t, c.Members)
		m.Kill()
		return m.Restart
	}},
	// kill -9 of the sentinel that leads.
	"leading-sentinel": {watch: 8 * time.Second, do: func(_ *harness.Script, c *harness.Cluster) func() {
		s := c.Leader()
		s.Kill()
		return s.Start
	}},
	// kill -9 of the master's keeper and postmaster, the leading sentinel and
	// one proxy at once.
	"machine": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		s, p := c.Leader(), c.Proxies[0]
		var all sync.WaitGroup
		all.Go(m.KillBoth)
		all.Go(s.Kill)
		all.Go(p.Kill)
		all.Wait()
		return func() { p.Start(); s.Start(); m.Start() }
	}},
	// The same with the etcd leader, as when each of three machines runs one process of each kind.
	"machine-store": {do: func(t *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		s, p, member := c.Leader(), c.Proxies[0], servers.EtcdLeader(t, c.Members)
		var all sync.WaitGroup
		all.Go(member.Kill)
		all.Go(m.KillBoth)
		all.Go(s.Kill)
		all.Go(p.Kill)
		all.Wait()
		return func() { member.Restart(); p.Start(); s.Start(); m.Start() }
	}},
	// Like "machine", but the processes are frozen, as in a network partition: no connection is refused or
	// reset.
	"machine-silent": {do: func(_ *harness.Script, c *harness.Cluster) func() {
		m, _ := c.Roles()
		s, p := c.Leader(), c.Proxies[0]
		m.Freeze()
		s.Freeze()
		p.Freeze()
		return func() { p.Resume(); s.Resume(); m.Resume() }
	}},
}

func names() []string { return slices.Sorted(maps.Keys(faults)) }

func stop(_ *harness.Script, c *harness.Cluster) func() {
	m, _ := c.Roles()
	m.Stop()
	return m.Start
}
