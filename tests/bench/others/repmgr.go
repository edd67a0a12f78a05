package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"stolon/tests/harness"
	"stolon/tests/servers"
)

// repmgr is repmgr with its daemon on each node. Its clients list all instances as hosts.
type repmgr struct {
	t     testing.TB
	nodes []*repmgrNode
}

type repmgrNode struct {
	dir, config string
	options     string // of the postmaster: pg_rewind brings another node's port along
	server      harness.Server
	daemon      *process
}

func startRepmgr(t testing.TB) system {
	r := &repmgr{t: t}
	dir := t.TempDir()
	for i := range instances {
		port := servers.Port(t)
		n := &repmgrNode{dir: mkdir(t, dir, fmt.Sprintf("node%d", i)), server: harness.ServerAt(t, port, "repmgr")}
		n.options = fmt.Sprintf("-p %d -k %s", port, n.dir)
		data, dsn := n.dir+"/data", fmt.Sprintf("host=127.0.0.1 port=%d user=repmgr dbname=postgres connect_timeout=2", port)
		config := fmt.Sprintf(repmgrConfig, i+1, dsn, data, harness.PGBin(), n.dir, n.options)
		n.config = servers.WriteFile(t, n.dir+".conf", config)
		if i == 0 {
			run(t, nil, harness.PGBin()+"/initdb", "-D", data, "-U", "repmgr", "-A", "trust")
			servers.WriteFile(
				t,
				data+"/postgresql.auto.conf",
				"listen_addresses = '127.0.0.1'\nwal_log_hints = on\nshared_preload_libraries = 'repmgr'\n",
			)
			n.startPostgres(t)
			n.command(t, "primary", "register")
		} else {
			first := r.nodes[0].server
			n.command(t, "-h", first.Host, "-p", first.Port, "-U", first.User, "-d", "postgres", "standby", "clone")
			n.startPostgres(t)
			n.command(t, "standby", "register", "--wait-sync=60")
		}
		r.nodes = append(r.nodes, n)
	}
	for _, n := range r.nodes {
		t.Cleanup(func() { harness.KillPostmaster(n.dir + "/data") })
		n.daemon = launch(t, n.dir, nil, harness.PGBin()+"/repmgrd", "-f", n.config, "--daemonize=false")
	}
	return r
}

// All other settings are defaults: an unreachable primary is retried 6 times, 10 s apart.
const repmgrConfig = `
node_id=%[1]d
node_name='node%[1]d'
conninfo='%[2]s'
data_directory='%[3]s'
pg_bindir='%[4]s'
pg_ctl_options='-o "%[6]s"'
repmgrd_pid_file='%[5]s.pid'
failover=automatic
promote_command='%[4]s/repmgr standby promote -f %[5]s.conf --log-to-file'
follow_command='%[4]s/repmgr standby follow -f %[5]s.conf --log-to-file --upstream-node-id=%%n'
`

func (n *repmgrNode) command(t testing.TB, args ...string) {
	t.Helper()
	run(t, nil, harness.PGBin()+"/repmgr", append([]string{"-f", n.config}, args...)...)
}

func (n *repmgrNode) startPostgres(t testing.TB) {
	t.Helper()
	run(t, nil, harness.PGBin()+"/pg_ctl", "-D", n.dir+"/data", "-w", "-l", n.dir+"/pg.log", "-o", n.options, "start")
}

func (r *repmgr) servers() []harness.Server {
	var all []harness.Server
	for _, n := range r.nodes {
		all = append(all, n.server)
	}
	return all
}

func (r *repmgr) healthy() (string, bool) { return harness.HasStandbys(instances-1, r.servers()...) }

// master returns the node that is not in recovery.
func (r *repmgr) master() *repmgrNode {
	for _, n := range r.nodes {
		if in, err := n.server.Try(10*time.Second, "select pg_is_in_recovery()"); err == nil && in == "false" {
			return n
		}
	}
	r.t.Fatal("repmgr has no primary")
	return nil
}

// kill returns the step that repmgr leaves to the operator: rejoining the old primary.
func (r *repmgr) kill() func() {
	old := r.master()
	old.daemon.kill()
	harness.KillPostmaster(old.dir + "/data")
	return func() {
		port := r.master().server.Port
		// It is refused until the new primary has been registered as such.
		harness.Await(r.t, timeout, "the old primary follows the new one", func() (string, bool) {
			out, err := exec.Command(harness.PGBin()+"/repmgr", "-f", old.config, "-h", "127.0.0.1", "-p", port, "-U",
				"repmgr", "-d", "postgres", "node", "rejoin", "--force-rewind").CombinedOutput()
			return string(out), err == nil || strings.Contains(string(out), "on a running node") // by the attempt before
		})
		old.daemon.start(old.dir, harness.PGBin()+"/repmgrd", "-f", old.config, "--daemonize=false")
	}
}

func (r *repmgr) switchover() {
	r.t.Fatal("repmgr's switchover needs ssh between hosts, which this doesn't set up")
}
