//go:build integration

package compose

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const kubernetesImage = "stolon-kubernetes:test"

// applyFSGroup does to the volume what the kubelet does whenever it mounts one for a pod with fsGroup 4000.
const applyFSGroup = `chgrp -R 4000 /stolon-data && chmod -R g+rwX /stolon-data && ` +
	`find /stolon-data -type d -exec chmod g+s {} +`

// writeSecrets fills /secrets as the kubelet fills the volume of a Secret.
const writeSecrets = `cd /secrets && printf secret >password && ` +
	`openssl req -x509 -newkey ed25519 -nodes -subj /CN=stolon -keyout tls.key -out tls.crt && ` +
	`chgrp 4000 * && chmod 0440 *`

// TestKubernetesImageKeepsDataAcrossRestarts runs the keeper as the pods of 0.17 and of the chart do.
func TestKubernetesImageKeepsDataAcrossRestarts(t *testing.T) {
	if testing.Short() {
		// Job compose runs this.
		t.Skip("it builds another image")
	}
	build(t, "kubernetes", kubernetesImage, "18")

	t.Run("manifests of 0.17", func(t *testing.T) {
		c := startImageCluster(t, `{"initMode": "new"}`)
		c.asRoot(writeSecrets + " && chmod 0644 password")
		keeper := c.start("keeper", "--hostname=stolon-keeper-0", kubernetesImage, "/bin/bash", "-ec",
			`name=$(hostname); chown stolon:stolon /stolon-data; exec gosu stolon stolon-keeper --uid "keeper${name##*-}"`)

		// The volumes of 0.17 belong to user 1000.
		c.restartKeeper(keeper, "chown -R 1000:1000 /stolon-data")
		c.client.AwaitQuery(waitTimeout, "select datcollate from pg_database where datname = 'postgres'", "en_US.utf8")
	})

	t.Run("restricted pod with any user id", func(t *testing.T) {
		c := startImageCluster(t, `{"initMode": "new", "pgParameters":
			{"ssl": "on", "ssl_cert_file": "/secrets/tls.crt", "ssl_key_file": "/secrets/tls.key"}}`)
		c.asRoot(writeSecrets + " && " + applyFSGroup)
		keeper := c.start("keeper", "--user=123456:0", "--group-add=4000", "--read-only", "--tmpfs=/tmp",
			"--cap-drop=ALL", "--security-opt=no-new-privileges", kubernetesImage, "stolon-keeper", "--uid=keeper0")

		c.restartKeeper(keeper, applyFSGroup)
		c.client.AwaitQuery(waitTimeout, "show ssl", "on")
		if log := c.docker("logs", keeper); strings.Contains(log, "too open") {
			t.Errorf("the keeper warns of the permissions of a mounted Secret:\n%s", log)
		}
	})
}

// imageCluster is a cluster of one container per daemon, all with the same environment and volumes.
type imageCluster struct {
	*example
	options  []string // of "docker run"
	sentinel string   // id of the container
	client   harness.Server
}

// startImageCluster starts everything but the keeper.
func startImageCluster(t *testing.T, spec string) *imageCluster {
	t.Helper()
	port := servers.Port(t)
	name := fmt.Sprint("stolontest-image-", port)
	c := &imageCluster{
		example: &example{t: t},
		options: []string{"--network", name, "-v", name + "-data:/stolon-data", "-v", name + "-secrets:/secrets"},
		client:  harness.ServerAt(t, port, "postgres").As("postgres", "secret"),
	}
	for _, variable := range []string{
		"STOLON_CLUSTER_NAME=main", "STOLON_STORE_BACKEND=etcdv3", "STOLON_STORE_ENDPOINTS=http://etcd:2379",
		"STKEEPER_DATA_DIR=/stolon-data", "STKEEPER_PG_LISTEN_ADDRESS=0.0.0.0", "STKEEPER_PG_ADVERTISE_ADDRESS=keeper",
		"STKEEPER_PG_SU_USERNAME=postgres", "STKEEPER_PG_SU_PASSWORDFILE=/secrets/password",
		"STKEEPER_PG_REPL_USERNAME=replication", "STKEEPER_PG_REPL_PASSWORDFILE=/secrets/password",
	} {
		c.options = append(c.options, "-e", variable)
	}
	c.docker("network", "create", name)
	t.Cleanup(func() {
		_ = exec.Command("docker", "network", "rm", name).Run()
		_ = exec.Command("docker", "volume", "rm", name+"-data", name+"-secrets").Run()
	})

	c.start("etcd", c.docker("image", "ls", "-q", "quay.io/coreos/etcd"), "etcd",
		"--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379")
	c.sentinel = c.start("sentinel", "-e", "SPEC="+spec, kubernetesImage, "/bin/bash", "-ec",
		`echo "$SPEC" >/tmp/spec.json; exec gosu stolon stolon-sentinel --initial-cluster-spec=/tmp/spec.json`)
	c.start("proxy", "-p", fmt.Sprintf("127.0.0.1:%d:5432", port), kubernetesImage, "/bin/bash", "-ec",
		"exec gosu stolon stolon-proxy --listen-address=0.0.0.0")
	return c
}

// start starts a container that has the DNS name alias, and returns its id.
func (c *imageCluster) start(alias string, args ...string) string {
	c.t.Helper()
	id := c.docker(slices.Concat([]string{"run", "-d", "--network-alias", alias}, c.options, args)...)
	c.t.Cleanup(func() {
		if c.t.Failed() {
			out, _ := exec.Command("docker", "logs", "--tail", "30", id).CombinedOutput()
			c.t.Logf("log of %s\n%s", alias, out)
		}
		_ = exec.Command("docker", "rm", "-f", id).Run()
	})
	return id
}

func (c *imageCluster) asRoot(script string) {
	c.t.Helper()
	c.docker(slices.Concat([]string{"run", "--rm"}, c.options, []string{kubernetesImage, "bash", "-c", script})...)
}

// restartKeeper writes a row, stops the keeper, runs script on its volume, starts it, and reads the row.
func (c *imageCluster) restartKeeper(id, script string) {
	c.t.Helper()
	c.client.AwaitQuery(waitTimeout, "select 1", "1")
	c.client.Query("create table written as select 1 as n")

	c.docker("stop", "-t", "120", id)
	harness.Await(c.t, waitTimeout, "the status reports the stopped keeper", func() (string, bool) {
		status := c.docker("exec", c.sentinel, "stolonctl", "status", "-f", "json-v2")
		return status, strings.Contains(status, string(event.MasterGone))
	})
	c.asRoot(script)

	c.docker("start", id)
	c.client.AwaitQuery(waitTimeout, "select n from written", "1")
}
