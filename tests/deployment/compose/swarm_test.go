//go:build integration

package compose

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// TestSwarmExample deploys examples/swarm on a swarm of this machine alone, with
// the images that the test of docker-compose has left, and leaves the swarm again.
func TestSwarmExample(t *testing.T) {
	if testing.Short() {
		// Job compose runs this.
		t.Skip("not with -short")
	}
	e := &example{t: t}
	if state := e.docker("info", "-f", "{{.Swarm.LocalNodeState}}"); state != "inactive" {
		// Job compose runs this.
		t.Skipf("this engine is in a swarm already: %s", state)
	}
	tag := "test"
	if set := os.Getenv("STOLON_TAG"); set != "" {
		tag = set
	}
	e.docker("image", "inspect", "-f", "{{.Id}}", "stolon:"+tag, "stolon-keeper:"+tag)
	const stack = "stolontest"
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("docker", "stack", "ps", "--no-trunc", stack).CombinedOutput()
			t.Logf("%s", out)
		}
		_ = exec.Command("docker", "stack", "rm", stack).Run()
		_ = exec.Command("docker", "swarm", "leave", "--force").Run()
		// The engine removes the containers when it has left.
		harness.Await(t, waitTimeout, "its volumes can be removed", func() (string, bool) {
			volumes, _ := exec.Command("docker", "volume", "ls", "-q", "--filter",
				"label=com.docker.stack.namespace="+stack).Output()
			if len(volumes) == 0 {
				return "", true
			}
			out, _ := exec.Command(
				"docker",
				append([]string{"volume", "rm"}, strings.Fields(string(volumes))...)...).CombinedOutput()
			return string(out), false
		})
		// The engine made it for the swarm, and leaves it.
		_ = exec.Command("docker", "network", "rm", "docker_gwbridge").Run()
	})
	e.docker("swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1")
	node := e.docker("info", "-f", "{{.Swarm.NodeID}}")
	for _, part := range []string{"etcd1", "etcd2", "etcd3", "keeper1", "keeper2", "keeper3"} {
		e.docker("node", "update", "--label-add", part+"=yes", node)
	}
	for _, name := range []string{"stolon_superuser", "stolon_replication"} {
		cmd := exec.Command("docker", "secret", "create", name, "-")
		cmd.Stdin = strings.NewReader("secret of " + name + "\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("docker secret create: %v\n%s", err, out)
		}
	}
	e.certs = filepath.Join(t.TempDir(), "store")
	if out, err := exec.Command("../../../examples/etcd/certificates", e.certs).CombinedOutput(); err != nil {
		t.Fatalf("certificates: %v\n%s", err, out)
	}
	files, err := os.ReadDir(e.certs)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		e.docker("secret", "create", "stolon_store_"+file.Name(), filepath.Join(e.certs, file.Name()))
	}
	port := servers.Port(t)
	deploy := exec.Command("docker", "stack", "deploy", "--resolve-image", "never", "-c",
		"../../../examples/swarm/stack.yaml", stack)
	deploy.Env = append(os.Environ(), "STOLON_TAG="+tag, fmt.Sprint("STOLON_PORT=", port))
	if out, err := deploy.CombinedOutput(); err != nil {
		t.Fatalf("docker stack deploy: %v\n%s", err, out)
	}
	p := harness.ServerAt(t, port, "postgres").As("postgres", "secret of stolon_superuser")
	p.AwaitQuery(5*waitTimeout,
		"select count(*) from pg_stat_replication where state = 'streaming' and sync_state in ('sync', 'async')", "2")

	etcd := e.docker("ps", "-q", "--no-trunc", "--filter", "name="+stack+"_etcd1")
	roles := exec.Command("../../../examples/etcd/roles", "--enable-auth", "stolon/cluster/main",
		"docker", "exec", "-i", "-e", "ETCDCTL_USER", etcd, "etcdctl")
	if out, err := roles.CombinedOutput(); err != nil {
		t.Fatalf("roles: %v\n%s", err, out)
	}
	// The host can't reach the overlay network, but each container is in this one too.
	address := e.docker("network", "inspect", "-f", `{{(index .Containers "`+etcd+`").IPv4Address}}`, "docker_gwbridge")
	ip, _, _ := strings.Cut(address, "/")
	e.wantCertificateRequired(ip)
	e.wantProxyReadOnly(e.docker("ps", "-q", "--filter", "name="+stack+"_proxy"))

	// Acknowledged by a synchronous standby, which may only just have been listed.
	if _, err := p.Try(waitTimeout, "create table t ()"); err != nil {
		t.Errorf("create table: %v", err)
	}
}
