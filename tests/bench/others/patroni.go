package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"stolon/tests/harness"
	"stolon/tests/servers"
)

// patroni is Patroni with three etcd members, and HAProxy in front as its
// documentation sets it up.
type patroni struct {
	t     testing.TB
	nodes map[string]*patroniNode
	front harness.Server
}

type patroniNode struct {
	config, dir string
	manager     *process
}

func startPatroni(t testing.TB) system {
	var hosts []string
	for _, m := range servers.StartEtcdCluster(t, 3) {
		hosts = append(hosts, strings.TrimPrefix(m.Endpoint, "http://"))
	}
	p := &patroni{t: t, nodes: map[string]*patroniNode{}}
	dir := t.TempDir()
	var backends string
	for i := range instances {
		name := fmt.Sprintf("node%d", i)
		node := &patroniNode{dir: mkdir(t, dir, name)}
		pg, rest := servers.Port(t), servers.Port(t)
		node.config = write(
			t,
			node.dir+".yml",
			fmt.Sprintf(patroniConfig, name, rest, strings.Join(hosts, ","), pg, node.dir, harness.PGBin()),
		)
		node.manager = launch(t, node.dir, nil, "patroni", node.config)
		p.nodes[name] = node
		backends += fmt.Sprintf("    server %s 127.0.0.1:%d maxconn 100 check port %d\n", name, pg, rest)
	}
	port := servers.Port(t)
	front := mkdir(t, dir, "haproxy")
	launch(
		t,
		front,
		nil,
		"/usr/sbin/haproxy",
		"-db",
		"-f",
		write(t, front+".cfg", fmt.Sprintf(haproxyConfig, port, backends)),
	)
	p.front = harness.ServerAt(t, port, "postgres")
	return p
}

// The values below dcs are the defaults of Patroni.
const patroniConfig = `
scope: bench
name: %[1]s
restapi: {listen: '127.0.0.1:%[2]d', connect_address: '127.0.0.1:%[2]d'}
etcd3: {hosts: '%[3]s'}
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    maximum_lag_on_failover: 1048576
    postgresql: {use_pg_rewind: true}
  initdb: [encoding: UTF8]
postgresql:
  listen: '127.0.0.1:%[4]d'
  connect_address: '127.0.0.1:%[4]d'
  data_dir: '%[5]s/data'
  bin_dir: '%[6]s'
  pgpass: '%[5]s/pgpass'
  authentication:
    superuser: {username: postgres, password: super}
    replication: {username: replicator, password: repl}
  parameters: {unix_socket_directories: '%[5]s'}
  pg_hba: ['local all all trust', 'host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust']
`

// This is the template of Patroni's documentation.
const haproxyConfig = `
global
    maxconn 100
defaults
    log global
    mode tcp
    retries 2
    timeout client 30m
    timeout connect 4s
    timeout server 30m
    timeout check 5s
listen postgres
    bind 127.0.0.1:%d
    option httpchk
    http-check expect status 200
    default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
%s`

func (p *patroni) servers() []harness.Server { return []harness.Server{p.front} }

func (p *patroni) healthy() (string, bool) { return following(p.servers()) }

// members lists the nodes and finds the master.
func (p *patroni) master() (name string) {
	var members []struct{ Member, Role string }
	if err := json.Unmarshal(
		[]byte(run(p.t, nil, "patronictl", "-c", p.nodes["node0"].config, "list", "-f", "json")),
		&members,
	); err != nil {
		p.t.Fatal(err)
	}
	for _, m := range members {
		if m.Role == "Leader" {
			return m.Member
		}
	}
	p.t.Fatalf("Patroni has no leader: %v", members)
	return ""
}

func (p *patroni) kill() func() {
	node := p.nodes[p.master()]
	node.manager.kill()
	killPostmaster(node.dir + "/data")
	return func() { node.manager.start(node.dir, "patroni", node.config) }
}

func (p *patroni) switchover() {
	run(p.t, nil, "patronictl", "-c", p.nodes["node0"].config, "switchover", "bench", "--master", p.master(), "--force")
}
