// Package patroni runs a cluster of Debian's Patroni, with HAProxy in front of it, for benchmarks.
// It needs the packages patroni, python3-etcd and haproxy.
//
// Begin with Start. The test of the migration guide, in tests/deployment/patroni, uses containers instead.
package patroni

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The roles that Patroni creates.
const (
	Superuser           = "postgres"
	SuperuserPassword   = "super"
	ReplicationUser     = "replicator"
	ReplicationPassword = "repl"
)

// Scope is the name of the cluster.
const Scope = "bench"

// Options configures a cluster.
type Options struct {
	// Places has one entry for each node.
	Places []servers.Place
	// Etcd lists the members of the store.
	Etcd []*servers.Store
	// DCS overrides the defaults of Patroni's dynamic configuration, except for its section "postgresql".
	DCS map[string]any
	// Parameters are those of PostgreSQL. They become part of the dynamic configuration, because Patroni accepts some
	// of them, such as max_connections, only there.
	Parameters map[string]string
}

// A Cluster is a set of Patroni nodes.
type Cluster struct {
	Nodes     []*Node
	HAProxies []*servers.Program

	t testing.TB
}

// A Node is one Patroni process and its PostgreSQL.
type Node struct {
	*servers.Program

	Name    string
	Config  string // the path of its configuration file
	DataDir string
	SQL     harness.Server

	restPort int
}

// Start starts the nodes, and doesn't wait for them. They are killed when the test ends.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	for i, at := range o.Places {
		dir := t.TempDir()
		n := &Node{
			Name:     fmt.Sprint("node", i),
			Config:   filepath.Join(dir, "patroni.yml"),
			DataDir:  filepath.Join(cmp.Or(at.Volume, dir), "data"),
			SQL:      superuserAt(t, at, servers.Port(t)),
			restPort: servers.Port(t),
		}
		config, err := json.Marshal(n.config(o)) // JSON is a subset of YAML
		if err != nil {
			t.Fatal(err)
		}
		servers.WriteFile(t, n.Config, string(config))

		t.Cleanup(func() { harness.KillPostmaster(n.DataDir) })
		n.Program = servers.StartProgramAt(t, at, "patroni", n.Config)
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

func (n *Node) config(o Options) map[string]any {
	type object = map[string]any
	postgresql := object{"use_pg_rewind": true}
	if len(o.Parameters) > 0 {
		postgresql["parameters"] = o.Parameters
	}
	dcs := object{}
	maps.Copy(dcs, o.DCS)
	dcs["postgresql"] = postgresql

	dir := filepath.Dir(n.Config)
	rest := fmt.Sprintf("%s:%d", n.SQL.Host, n.restPort)
	postgres := n.SQL.Host + ":" + n.SQL.Port
	return object{
		"scope":     Scope,
		"name":      n.Name,
		"restapi":   object{"listen": rest, "connect_address": rest},
		"etcd3":     object{"hosts": strings.ReplaceAll(servers.Endpoints(o.Etcd), "http://", "")},
		"bootstrap": object{"dcs": dcs, "initdb": []any{object{"encoding": "UTF8"}}},
		"postgresql": object{
			"listen":          postgres,
			"connect_address": postgres,
			"data_dir":        n.DataDir,
			"bin_dir":         harness.PGBin(),
			"pgpass":          filepath.Join(dir, "pgpass"),
			"authentication": object{
				"superuser":   object{"username": Superuser, "password": SuperuserPassword},
				"replication": object{"username": ReplicationUser, "password": ReplicationPassword},
			},
			"parameters": object{"unix_socket_directories": "/tmp"},
			"pg_hba":     []string{"local all all trust", "host all all all md5", "host replication all all md5"},
		},
	}
}

// DefaultChecks are the health check settings in the HAProxy template of Patroni's documentation.
const DefaultChecks = "inter 3s fall 3 rise 2"

// haproxyConfig follows that template, except that its limit of 100 connections is too low for a cluster in use.
const haproxyConfig = `
global
    maxconn 1000
defaults
    mode tcp
    retries 2
    timeout client 30m
    timeout connect 4s
    timeout server 30m
    timeout check 5s
listen postgres
    bind %s:%s
    option httpchk
    http-check expect status 200
    default-server %s on-marked-down shutdown-sessions
`

// StartHAProxy starts an HAProxy that forwards clients to the leader, and returns its address. checks
// has the form of DefaultChecks.
func (c *Cluster) StartHAProxy(at servers.Place, checks string) harness.Server {
	c.t.Helper()
	front := superuserAt(c.t, at, servers.Port(c.t))
	config := fmt.Sprintf(haproxyConfig, front.Host, front.Port, checks)
	for _, n := range c.Nodes {
		config += fmt.Sprintf("    server %s %s:%s check port %d\n", n.Name, n.SQL.Host, n.SQL.Port, n.restPort)
	}

	path := filepath.Join(c.t.TempDir(), "haproxy.cfg")
	servers.WriteFile(c.t, path, config)
	c.HAProxies = append(c.HAProxies, servers.StartProgramAt(c.t, at, "/usr/sbin/haproxy", "-db", "-f", path))
	return front
}

// Ctl runs patronictl, which must succeed, and returns its standard output.
func (c *Cluster) Ctl(args ...string) string {
	c.t.Helper()
	var stderr strings.Builder
	cmd := exec.Command("patronictl", append([]string{"-c", c.Nodes[0].Config}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("patronictl %s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// WithRole returns the nodes that "patronictl list" shows with that role, such as "Sync Standby".
func (c *Cluster) WithRole(role string) (nodes []*Node) {
	c.t.Helper()
	var members []struct{ Member, Role string }
	if err := json.Unmarshal([]byte(c.Ctl("list", "-f", "json")), &members); err != nil {
		c.t.Fatal(err)
	}
	for _, m := range members {
		if m.Role == role {
			nodes = append(nodes, c.Nodes[slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Name == m.Member })])
		}
	}
	return nodes
}

// Leader returns the node that holds the leader lock.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	leaders := c.WithRole("Leader")
	if len(leaders) == 0 {
		c.t.Fatalf("Patroni has no leader:\n%s", c.Ctl("list"))
	}
	return leaders[0]
}

// Instances returns a client of each node's PostgreSQL.
func (c *Cluster) Instances() (all []harness.Server) {
	for _, n := range c.Nodes {
		all = append(all, n.SQL)
	}
	return all
}

// AwaitHealthy waits until all other nodes stream from one primary.
func (c *Cluster) AwaitHealthy(timeout time.Duration) {
	c.t.Helper()
	all := c.Instances()
	harness.Await(c.t, timeout, "all of Patroni's standbys stream", func() (string, bool) {
		return harness.HasStandbys(len(all)-1, all...)
	})
}

func superuserAt(t testing.TB, at servers.Place, port int) harness.Server {
	s := harness.ServerAt(t, port, Superuser).As(Superuser, SuperuserPassword)
	s.Host = at.Address
	return s
}
