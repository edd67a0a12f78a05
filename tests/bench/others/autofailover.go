package main

import (
	"encoding/json"
	"fmt"
	"testing"

	"stolon/tests/harness"
	"stolon/tests/servers"
)

// autoFailover is pg_auto_failover with one monitor. Its clients list all instances as hosts.
type autoFailover struct {
	t       testing.TB
	monitor string // its data directory
	env     []string
	nodes   map[string]*autoNode
	all     []harness.Server
}

type autoNode struct {
	dir     string
	manager *process
}

func startAutoFailover(t testing.TB) system {
	dir := t.TempDir()
	a := &autoFailover{t: t, monitor: dir + "/monitor/data", nodes: map[string]*autoNode{}}
	// It stores its own files in these directories.
	a.env = []string{
		"XDG_CONFIG_HOME=" + mkdir(t, dir, "config"),
		"XDG_DATA_HOME=" + mkdir(t, dir, "share"),
		"XDG_RUNTIME_DIR=" + mkdir(t, dir, "run"),
		"PATH=" + harness.PGBin() + ":/usr/bin:/bin",
		"PG_CONFIG=" + harness.PGBin() + "/pg_config",
	}
	port := servers.Port(t)
	launch(
		t,
		mkdir(t, dir, "monitor"),
		a.env,
		"pg_autoctl",
		"create",
		"monitor",
		"--pgdata",
		a.monitor,
		"--pgport",
		fmt.Sprint(port),
		"--hostname",
		"127.0.0.1",
		"--auth",
		"trust",
		"--no-ssl",
		"--run",
	)
	monitor := harness.ServerAt(t, port, "autoctl_node")
	harness.Await(t, timeout, "the monitor serves", func() (string, bool) {
		_, err := monitor.Try(timeout, "select 1")
		return fmt.Sprint(err), err == nil
	})
	for i := range instances {
		name := fmt.Sprintf("node%d", i)
		node := &autoNode{dir: mkdir(t, dir, name)}
		pg := servers.Port(t)
		node.manager = launch(
			t,
			node.dir,
			a.env,
			"pg_autoctl",
			"create",
			"postgres",
			"--pgdata",
			node.dir+"/data",
			"--pgport",
			fmt.Sprint(pg),
			"--name",
			name,
			"--hostname",
			"127.0.0.1",
			"--auth",
			"trust",
			"--no-ssl",
			"--username",
			"postgres",
			"--pg-hba-lan",
			"--monitor",
			fmt.Sprintf("postgres://autoctl_node@127.0.0.1:%d/pg_auto_failover", port),
			"--run",
		)
		a.nodes[name] = node
		a.all = append(a.all, harness.ServerAt(t, pg, "postgres"))
		if i == 0 {
			harness.Await(t, timeout, "the first instance serves", func() (string, bool) {
				_, err := a.all[0].Try(timeout, "select 1")
				return fmt.Sprint(err), err == nil
			})
		}
	}
	return a
}

func (a *autoFailover) servers() []harness.Server { return a.all }

func (a *autoFailover) states() (states []struct {
	Name     string `json:"nodename"`
	Current  string `json:"current_group_state"`
	Assigned string `json:"assigned_group_state"`
}) {
	if err := json.Unmarshal(
		[]byte(run(a.t, a.env, "pg_autoctl", "show", "state", "--pgdata", a.monitor, "--json")),
		&states,
	); err != nil {
		a.t.Fatal(err)
	}
	return states
}

func (a *autoFailover) healthy() (string, bool) {
	saw := fmt.Sprint(a.states())
	for _, s := range a.states() {
		if s.Current != s.Assigned || s.Current != "primary" && s.Current != "secondary" {
			return saw, false
		}
	}
	return harness.HasStandbys(instances-1, a.all...)
}

func (a *autoFailover) kill() func() {
	for _, s := range a.states() {
		if s.Current == "primary" {
			node := a.nodes[s.Name]
			node.manager.kill()
			harness.KillPostmaster(node.dir + "/data")
			return func() { node.manager.start(node.dir, "pg_autoctl", "run", "--pgdata", node.dir+"/data") }
		}
	}
	a.t.Fatal("pg_auto_failover has no primary")
	return nil
}

func (a *autoFailover) switchover() {
	run(a.t, a.env, "pg_autoctl", "perform", "switchover", "--pgdata", a.monitor)
}
