package main

import (
	"slices"
	"testing"

	"stolon/tests/harness"
	"stolon/tests/patroni"
	"stolon/tests/servers"
)

// patroniSystem is Patroni with three etcd members, and HAProxy in front as its documentation sets it
// up.
type patroniSystem struct {
	cluster *patroni.Cluster
	front   harness.Server
}

func startPatroni(t testing.TB) system {
	c := patroni.Start(t, patroni.Options{
		Places: slices.Repeat([]servers.Place{servers.Here}, instances),
		Etcd:   servers.StartEtcdCluster(t, 3),
	})
	return patroniSystem{cluster: c, front: c.StartHAProxy(servers.Here, patroni.DefaultChecks)}
}

func (p patroniSystem) servers() []harness.Server { return []harness.Server{p.front} }

func (p patroniSystem) healthy() (string, bool) { return harness.HasStandbys(instances-1, p.front) }

func (p patroniSystem) kill() func() {
	node := p.cluster.Leader()
	node.Kill()
	harness.KillPostmaster(node.DataDir)
	return node.Restart
}

func (p patroniSystem) switchover() {
	p.cluster.Ctl("switchover", patroni.Scope, "--master", p.cluster.Leader().Name, "--force")
}
