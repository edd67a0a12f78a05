package kubecluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// keeperCount is the number of keepers of every Database.
const keeperCount = 3

// A Database is a stolon cluster with synchronous replication in a namespace of its own. Its objects
// have the names of the chart's release "stolon".
type Database struct {
	Cluster   *Cluster
	Namespace string
	// Service is the proxies' Service, for the superuser and without PgBouncer. It is set by Connect.
	Service harness.Server

	t testing.TB
}

// NewDatabase creates a namespace that enforces a Pod Security Standard: privileged, baseline or
// restricted. Its pods are removed at the end of the test, and their logs are shown if it failed.
func (c *Cluster) NewDatabase(t testing.TB, namespace, podSecurity string) *Database {
	t.Helper()
	Run(t, "kubectl", "create", "namespace", namespace)
	Run(t, "kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce="+podSecurity)
	c.CleanUpNamespace(t, namespace)
	return &Database{Cluster: c, Namespace: namespace, t: t}
}

// CleanUpNamespace deletes the namespace at the end of the test. If that failed, it first logs the
// state and the output of the pods.
func (c *Cluster) CleanUpNamespace(t testing.TB, namespace string) {
	t.Cleanup(func() {
		kubectl := func(args string) string {
			out, err := Try("", strings.Fields("kubectl --request-timeout=20s --namespace "+namespace+" "+args)...)
			if err != nil {
				return err.Error()
			}
			return out
		}
		if t.Failed() {
			t.Log(kubectl("get pods,events --output wide"))
			t.Log(kubectl("logs --selector stolon-cluster --prefix --tail 60 --ignore-errors"))
			t.Log(kubectl("exec deployment/stolon-sentinel -- stolonctl status --format table"))
		}
		kubectl("delete namespace --wait=false " + namespace)
		kubectl("delete statefulsets,deployments --all")
		kubectl("delete pods --all --now")
	})
}

// Install installs the chart with one "helm install" under the Pod Security Standard "restricted", and
// waits until the database is healthy. The working directory must be the root of the repository.
func (c *Cluster) Install(t testing.TB, namespace string, helmFlags ...string) *Database {
	t.Helper()
	d := c.NewDatabase(t, namespace, "restricted")
	d.Helm("install", helmFlags...)
	d.Connect()
	return d
}

// Helm runs "helm install" or "helm upgrade" with the chart, and waits until the pods are ready.
func (d *Database) Helm(verb string, flags ...string) {
	d.t.Helper()
	args := []string{"helm", verb, "stolon", "examples/kubernetes/chart", "--namespace", d.Namespace, "--wait"}
	Run(d.t, append(args, flags...)...)
}

// Kubectl runs kubectl in the database's namespace.
func (d *Database) Kubectl(args ...string) string {
	d.t.Helper()
	return Run(d.t, d.kubectl(args...)...)
}

func (d *Database) kubectl(args ...string) []string {
	return append([]string{"kubectl", "--namespace", d.Namespace}, args...)
}

// Stolonctl runs stolonctl in the pod of a sentinel.
func (d *Database) Stolonctl(args ...string) (string, error) {
	return Try("", append(d.kubectl("exec", "deployment/stolon-sentinel", "--", "stolonctl"), args...)...)
}

// Connect sets Service from the objects in the namespace, and waits until the database is healthy.
func (d *Database) Connect() {
	d.t.Helper()
	service, err := d.Cluster.Service(d.Namespace, "stolon-proxy")
	if err != nil {
		d.t.Fatal(err)
	}
	var secret struct{ Data map[string][]byte }
	harness.Await(d.t, Timeout, "the Secret with the passwords exists", func() (string, bool) {
		err := d.Cluster.Get("/api/v1/namespaces/"+d.Namespace+"/secrets/stolon-passwords", &secret)
		return fmt.Sprint(err), err == nil
	})

	d.Service = harness.ServerAt(d.t, 5432, "").As("postgres", string(secret.Data["superuser"]))
	d.Service.Host = service.Spec.ClusterIP
	for _, port := range service.Spec.Ports {
		if port.Name == "direct" { // PgBouncer doesn't admit the superuser
			d.Service.Port = fmt.Sprint(port.Port)
		}
	}
	d.AwaitHealthy()
}

// StartWriter starts the nth writer. It writes through the Service, with the TCP settings that the
// documentation recommends to applications.
func (d *Database) StartWriter(n int) *harness.Writer {
	d.t.Helper()
	const rowsPerWriter = 10_000_000
	w := harness.StartWriterFrom(n*rowsPerWriter, d.Service.WithTCPTimeouts())
	w.AwaitRows(d.t, Timeout, 20)
	return w
}

// AwaitHealthy waits until all pods are ready, both standbys are streaming, and "stolonctl status"
// reports a synchronous standby and no problem.
func (d *Database) AwaitHealthy() {
	d.t.Helper()
	harness.Await(d.t, Timeout, "the database is healthy", func() (string, bool) {
		err := d.checkHealth()
		if err != nil {
			time.Sleep(300 * time.Millisecond) // the check is expensive
		}
		return fmt.Sprint(err), err == nil
	})
}

func (d *Database) checkHealth() error {
	pods, err := d.Cluster.Pods(d.Namespace)
	if err != nil {
		return err
	}
	keepers := 0
	for _, p := range pods {
		component := p.Metadata.Labels["component"]
		if component != "" && !p.Ready() {
			return fmt.Errorf("pod %s is not ready", p.Metadata.Name)
		}
		if component == "stolon-keeper" {
			keepers++
		}
	}
	if keepers != keeperCount {
		return fmt.Errorf("there are %d keeper pods", keepers)
	}

	standbys, err := d.Service.Try(5*time.Second, "select count(*) from pg_stat_replication where state = 'streaming'")
	if err != nil {
		return err
	}
	if standbys != fmt.Sprint(keeperCount-1) {
		return fmt.Errorf("%s standbys are streaming", standbys)
	}

	status, err := d.Stolonctl("status", "--format", "table")
	if err != nil {
		return err
	}
	if !strings.Contains(status, ": healthy.") || !strings.Contains(status, " sync standby") {
		return fmt.Errorf("stolonctl status:\n%s", status)
	}
	return nil
}

// Pods lists the pods of the namespace.
func (d *Database) Pods() []Pod {
	d.t.Helper()
	pods, err := d.Cluster.Pods(d.Namespace)
	if err != nil {
		d.t.Fatal(err)
	}
	return pods
}

// Master returns the pod of the PostgreSQL instance that the Service's clients reach.
func (d *Database) Master() Pod {
	d.t.Helper()
	var address string
	harness.Await(d.t, Timeout, "the Service accepts a connection", func() (string, bool) {
		var err error
		address, err = d.Service.Try(5*time.Second, "select host(inet_server_addr())")
		return fmt.Sprint(err), err == nil
	})

	pods := d.Pods()
	i := slices.IndexFunc(pods, func(p Pod) bool { return p.Status.PodIP == address })
	if i < 0 {
		d.t.Fatalf("no pod has the master's address %s", address)
	}
	return pods[i]
}

// sharedClaim takes a namespace and a name.
const sharedClaim = `apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]s}
spec: {capacity: {storage: 1Ti}, accessModes: [ReadWriteMany], hostPath: {path: /shared/%[2]s}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[2]s}
spec:
  volumeName: %[1]s-%[2]s
  storageClassName: ""
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 1Gi}}
`

// CreateSharedClaim creates a claim that all nodes can write. Claims of the same name have the same files in all
// namespaces.
func (d *Database) CreateSharedClaim(name string) {
	d.t.Helper()
	d.Cluster.Nodes[0].Run(d.t, "install", "--directory", "--mode=777", "/shared/"+name)
	RunWithInput(d.t, fmt.Sprintf(sharedClaim, d.Namespace, name), d.kubectl("create", "-f", "-")...)
}
