//go:build integration

// Package kubernetes tests examples/kubernetes and the Kubernetes store on a real three-node cluster,
// as a client of the proxies' Service. "./test kubernetes" runs it.
package kubernetes

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/kubecluster"
	"stolon/tests/lib/servers"
)

const timeout = kubecluster.Timeout

func TestMain(m *testing.M) {
	if os.Getenv("STOLON_IMAGE") != "" {
		kubecluster.Isolate()
	}
	os.Exit(m.Run())
}

// TestKubernetes starts one cluster for all subtests. Each of them has a namespace of its own.
func TestKubernetes(t *testing.T) {
	t.Chdir("../../..")
	c := kubecluster.Start(t)
	type part struct {
		name string
		run  func(*testing.T, *kubecluster.Cluster)
	}

	// These mostly wait, and change nothing outside their namespace.
	var concurrent errgroup.Group
	concurrent.SetLimit(2)
	for _, p := range []part{
		{"WalkThrough", testWalkThrough},
		{"Permissions", testPermissions},
		{"DeletedObjects", testDeletedObjects},
		{"SpecFromGit", testSpecFromGit},
		{"PgBouncer", testPgBouncer},
		{"ReleaseLifecycle", testReleaseLifecycle},
		{"PlainManifests", testPlainManifests},
		{"ManifestsOf017", testManifestsOf017},
	} {
		concurrent.Go(func() error {
			t.Run(p.name, func(t *testing.T) { p.run(t, c) })
			return nil
		})
	}
	_ = concurrent.Wait() // failures are reported to t

	for _, p := range []part{
		{"Backups", testBackups},
		{"MajorUpgrade", testMajorUpgrade},
		{"RollingUpdate", testRollingUpdate},
		{"MasterFaults", testMasterFaults},
		{"APIServerOutages", testAPIServerOutages},
		{"EtcdStoreAndTLS", testEtcdStoreAndTLS},
	} {
		t.Run(p.name, func(t *testing.T) { p.run(t, c) })
	}
}

// testWalkThrough executes the sh blocks of the README in one shell.
func testWalkThrough(t *testing.T, c *kubecluster.Cluster) {
	readme, err := os.ReadFile("examples/kubernetes/README.md")
	if err != nil {
		t.Fatal(err)
	}
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllSubmatch(readme, -1) {
		script.Write(block[1])
	}
	if !strings.Contains(script.String(), "helm install") {
		t.Fatalf("the sh blocks of the README don't install the chart:\n%s", &script)
	}

	c.CleanUpNamespace(t, "demo")
	c.CleanUpNamespace(t, "shop")
	t.Log(kubecluster.Run(t, "bash", "-eux", "-o", "pipefail", "-c", script.String()))
}

// survive injects the named faults, or all of them, and checks after each that no acknowledged row is lost.
func survive(t *testing.T, d *kubecluster.Database, w *harness.Writer, names ...string) {
	t.Helper()
	faults, err := kubecluster.Faults(names...)
	if err != nil {
		t.Fatal(err)
	}
	for _, fault := range faults {
		gap := w.Gap(d.Inject(fault, w))
		t.Logf("%s: writes paused for %s", fault.Name, gap.Round(time.Millisecond))
		wantAllRows(t, d, w, fault.Name)
	}
}

func wantAllRows(t *testing.T, d *kubecluster.Database, w *harness.Writer, after string) {
	t.Helper()
	if lost := w.Lost(d.Service); len(lost) > 0 {
		t.Fatalf("after %s, %d of %d acknowledged rows are lost: %v", after, len(lost), w.Acked(), lost)
	}
}

func testMasterFaults(t *testing.T, c *kubecluster.Cluster) {
	d := c.Install(t, "faults")
	replicas := d.Service
	replicas.Port = "5433"
	replicas.AwaitQuery(timeout, "select pg_is_in_recovery()", "true")

	survive(t, d, d.StartWriter(0))

	if d.Kubectl("get", "events", "--field-selector", "reason=MasterElected", "--output", "name") == "" {
		t.Error("no Event reports a change of master")
	}
}

// testAPIServerOutages checks that an outage of the store changes neither the master nor the data,
// disconnects no client, and restarts no container.
func testAPIServerOutages(t *testing.T, c *kubecluster.Cluster) {
	d := c.Install(t, "outages")
	w := d.StartWriter(0)
	const identity = "select pg_postmaster_start_time(), inet_server_addr()"
	master := d.Service.Query(identity)
	restarts := containerRestarts(d)
	t.Cleanup(c.APIServer.Resume)

	for _, outage := range []struct {
		name  string
		cause func()
	}{
		{"a restart of the API server", c.APIServer.Restart},
		{"a hang of the API server", func() {
			c.APIServer.Freeze()
			time.Sleep(35 * time.Second) // longer than proxyTimeout, failInterval and every lease
			_, err := d.Service.Try(5*time.Second, "select 1")
			c.APIServer.Resume()
			if err != nil {
				t.Errorf("a new client is not served while the API server hangs: %v", err)
			}
		}},
	} {
		start := time.Now()
		connections := w.Connections()
		outage.cause()
		c.AwaitAPIServer(t)
		d.AwaitHealthy()
		w.AwaitRows(t, timeout, 20)
		t.Logf("%s: writes paused for %s", outage.name, w.Gap(start).Round(time.Millisecond))

		wantAllRows(t, d, w, outage.name)
		if got := w.Connections() - connections; got > 0 {
			t.Errorf("during %s the client lost %d connections, want 0", outage.name, got)
		}
		if got := d.Service.Query(identity); got != master {
			t.Errorf("after %s the master's start time and address are %s, want %s", outage.name, got, master)
		}
		if got := containerRestarts(d); got != restarts {
			t.Errorf("after %s containers have restarted %d times, want %d", outage.name, got, restarts)
		}
	}
	// Watches and leases must work again.
	survive(t, d, w, "kill")
}

func containerRestarts(d *kubecluster.Database) int {
	restarts := 0
	for _, p := range d.Pods() {
		for _, container := range p.Status.ContainerStatuses {
			restarts += container.RestartCount
		}
	}
	return restarts
}

// testReleaseLifecycle checks that data and passwords survive an upgrade that replaces every pod, an
// uninstall and a new install.
func testReleaseLifecycle(t *testing.T, c *kubecluster.Cluster) {
	d := c.Install(t, "lifecycle")
	w := d.StartWriter(0)
	password := d.Service.Password
	check := func(after string) {
		t.Helper()
		d.Connect()
		wantAllRows(t, d, w, after)
		if d.Service.Password != password {
			t.Errorf("the superuser's password has changed after %s", after)
		}
	}

	oldPods := map[string]bool{}
	for _, p := range d.Pods() {
		oldPods[p.Metadata.UID] = p.Ready()
	}
	start := time.Now()
	d.Helm("upgrade", "--set-string",
		"keeper.podAnnotations.revision=2,sentinel.podAnnotations.revision=2,proxy.podAnnotations.revision=2")
	check("helm upgrade")
	w.AwaitRows(t, timeout, 20)
	t.Logf("helm upgrade: writes paused for %s", w.Gap(start).Round(time.Millisecond))
	for _, p := range d.Pods() {
		if oldPods[p.Metadata.UID] {
			t.Errorf("helm upgrade has not replaced pod %s", p.Metadata.Name)
		}
	}

	kubecluster.Run(t, "helm", "uninstall", "stolon", "--namespace", d.Namespace, "--wait")
	d.Kubectl("wait", "pods", "--all", "--for=delete", "--timeout", timeout.String())
	w.Stop()
	d.Helm("install")
	check("helm uninstall and install")
	d.Service.Query("insert into written values (-1)")
}

func testPlainManifests(t *testing.T, c *kubecluster.Cluster) {
	d := c.NewDatabase(t, "plain", "restricted")
	d.Kubectl("apply", "-f", "examples/kubernetes/stolon.yaml")
	d.Connect()
	w := d.StartWriter(0)

	d.Kubectl("apply", "-f", "examples/kubernetes/stolon.yaml")
	survive(t, d, w, "delete")
}

func testEtcdStoreAndTLS(t *testing.T, c *kubecluster.Cluster) {
	t.Setenv("STOLON_TEST_STORE_BACKEND", servers.Etcd)
	etcd := servers.StartStoreAt(t, servers.Place{Address: kubecluster.HostAddress}, 1)[0]
	authority := certs.New(t, t.TempDir(), "authority")
	cert, key := authority.Sign("stolon-proxy")

	d := c.NewDatabase(t, "etcd", "restricted")
	d.Kubectl("create", "secret", "generic", "server-tls",
		"--from-file=tls.crt="+cert, "--from-file=tls.key="+key, "--from-file=ca.crt="+authority.File)
	d.Helm("install", "--set", "store.backend=etcdv3,store.etcd.endpoints={"+etcd.Endpoint+"}",
		"--set", "tls.secretName=server-tls,tls.keeperSSLMode=verify-ca")
	d.Connect()
	d.Service = d.Service.TLS()
	uri := d.Kubectl("get", "secret", "stolon-app", "--output=go-template={{.data.uri | base64decode}}")
	if !strings.HasSuffix(uri, "/app?sslmode=verify-ca") {
		t.Errorf("the application's URI is %s, want the keepers' sslmode", uri)
	}
	survive(t, d, d.StartWriter(0), "kill", "delete")

	if got := d.Kubectl("get", "configmap", "stolon-cluster-stolon", "--ignore-not-found"); got != "" {
		t.Errorf("with etcd as the store there is a ConfigMap with cluster data:\n%s", got)
	}
}

// testManifestsOf017 runs our image under manifests written for 0.17, which initialize the cluster
// with "stolonctl init".
func testManifestsOf017(t *testing.T, c *kubecluster.Cluster) {
	d := c.NewDatabase(t, "legacy", "baseline")
	d.Kubectl("apply", "-f", "tests/deployment/kubernetes/testdata/stolon-0.17.yaml")
	d.Kubectl("rollout", "status", "deployment/stolon-sentinel", "--timeout", timeout.String())
	const spec = `{"initMode": "new", "synchronousReplication": true}`
	if _, err := d.Stolonctl("init", "--yes", "--replace", spec); err != nil {
		t.Fatal(err)
	}
	d.Connect()
	survive(t, d, d.StartWriter(0), "kill", "delete")

	// A sentinel of 0.17 fences only the proxies that have this annotation.
	const annotations = "--output=jsonpath={.items[*].metadata.annotations.stolon-status}"
	if d.Kubectl("get", "pods", "--selector=component=stolon-proxy", annotations) == "" {
		t.Error("the proxies have not annotated their pods")
	}
}
