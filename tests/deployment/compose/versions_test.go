//go:build integration

package compose

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// TestKeeperImageForEachPostgreSQLVersion builds the keeper's image for each version in $PGVERSIONS,
// which takes minutes each, and runs a cluster of one keeper with it. $DEBIAN overrides the Debian
// release. Versions that no reachable mirror has are skipped.
func TestKeeperImageForEachPostgreSQLVersion(t *testing.T) {
	versions := strings.Fields(os.Getenv("PGVERSIONS"))
	if len(versions) == 0 {
		// Manual: it builds images for minutes.
		t.Skip("PGVERSIONS names no version, such as \"13 17\"")
	}
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			e := &example{t: t}
			tag := "test-pg" + version
			build(t, "keeper", "stolon-keeper:"+tag, version)
			build(t, "stolon", "stolon:"+tag, version)
			e.serve(tag, version)
		})
	}
}

// sources returns the version of the working tree.
func sources(t *testing.T) string {
	t.Helper()
	out, err := exec.Command("../../../build", "version").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// build builds a target of the Dockerfile.
func build(t *testing.T, target, image, version string) {
	t.Helper()
	network := os.Getenv("BUILD_NETWORK")
	if network == "" {
		network = "default"
	}
	// Use the arguments of examples/docker-compose/run, to reuse its layers.
	args := []string{
		"build",
		"--network",
		network,
		"--target",
		target,
		"--build-arg",
		"PGVERSION=" + version,
		"--build-arg",
		"VERSION=" + sources(t),
		"-t",
		image,
	}
	if release := os.Getenv("DEBIAN"); release != "" {
		args = append(args, "--build-arg", "DEBIAN="+release)
	}
	out, err := exec.Command("docker", append(args, "../../..")...).CombinedOutput()
	inCI := os.Getenv("CI") != ""
	if why := regexp.MustCompile(`PostgreSQL \d+ can't be had: .*`).Find(out); err != nil && why != nil && !inCI {
		// Job compose runs this.
		t.Skipf("%s", why)
	}
	if err != nil {
		t.Fatalf("docker build: %v\n%s", err, out)
	}
}

// serve runs one container of each daemon and writes through the proxy.
func (e *example) serve(tag, version string) {
	e.t.Helper()
	port := servers.Port(e.t)
	net := "stolontest-" + tag
	e.docker("network", "create", net)
	e.t.Cleanup(func() { _ = exec.Command("docker", "network", "rm", net).Run() })
	start := func(name string, args ...string) {
		e.t.Helper()
		id := e.docker(append([]string{
			"run",
			"-d",
			"--network",
			net,
			"--network-alias",
			name,
			"-e",
			"STOLON_CLUSTER_NAME=main",
			"-e",
			"STOLON_STORE_BACKEND=etcdv3",
			"-e",
			"STOLON_STORE_ENDPOINTS=http://etcd:2379",
		}, args...)...)
		e.t.Cleanup(func() {
			if e.t.Failed() {
				out, _ := exec.Command("docker", "logs", "--tail", "30", id).CombinedOutput()
				e.t.Logf("log of %s\n%s", name, out)
			}
			_ = exec.Command("docker", "rm", "-f", "-v", id).Run()
		})
	}
	const password = "a password"
	etcd := e.docker("image", "ls", "-q", "quay.io/coreos/etcd")
	start("etcd", etcd, "etcd", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379")
	spec := filepath.Join(e.t.TempDir(), "spec.json")
	if err := os.WriteFile(spec, []byte(`{"initMode": "new"}`), 0o644); err != nil {
		e.t.Fatal(err)
	}
	start("sentinel", "-v", spec+":/spec.json:ro", "stolon:"+tag, "stolon-sentinel", "--initial-cluster-spec=/spec.json")
	start("proxy", "-p", fmt.Sprintf("127.0.0.1:%d:5432", port), "stolon:"+tag, "stolon-proxy", "--listen-address=0.0.0.0")
	start(
		"keeper",
		"--memory=400m",
		"stolon-keeper:"+tag,
		"stolon-keeper",
		"--uid=keeper1",
		"--pg-listen-address=0.0.0.0",
		"--pg-advertise-address=keeper",
		"--pg-su-username=postgres",
		"--pg-su-auth-method=scram-sha-256",
		"--pg-su-password="+password,
		"--pg-repl-username=replication",
		"--pg-repl-auth-method=scram-sha-256",
		"--pg-repl-password="+password,
	)
	p := harness.ServerAt(e.t, port, "postgres").As("postgres", password)
	p.AwaitQuery(waitTimeout, "select current_setting('server_version_num')::int / 10000", version)
	p.Query("create table written as select 1 as n")
	p.AwaitQuery(waitTimeout, "select n from written", "1")

	// The OOM killer must kill the backend that exceeds the limit, not the keeper or the postmaster, which
	// would stop the container.
	const since = "select pg_postmaster_start_time()"
	started := p.Query(since)
	if _, err := p.Try(waitTimeout, "select length(repeat('x', 1000000000))"); err == nil {
		e.t.Error("a backend took more memory than there is")
	}
	p.AwaitQuery(waitTimeout, since, started)
}
