// Package kubecluster runs a real three-node Kubernetes cluster for tests and benchmarks.
//
// The calling process moves into a network namespace of its own (Isolate). There it runs the control
// plane, a DNS server and a kube-proxy, so it reaches pods and Services as a pod does. Each node is a
// Docker container with containerd, a kubelet and a kube-proxy, attached to a bridge in that namespace.
// The host's network and sysctls are not changed, and every process ends with the caller, even if
// that is killed. NetworkPolicies are accepted but not enforced.
//
// It needs root, Docker, and what "./test kubernetes" installs. Start with Start, then Install.
package kubecluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const (
	// HostAddress is the address at which pods reach servers of the calling process.
	HostAddress = "10.88.0.1"

	// Timeout bounds operations that take seconds on an idle machine.
	Timeout = 4 * time.Minute

	bridge      = "cluster"
	serviceCIDR = "10.96.0.0/16"
	nodeCount   = 3
)

// A Cluster is a running Kubernetes cluster. It ends with the test that started it.
type Cluster struct {
	Nodes     []*Node
	APIServer *servers.Program

	dir  string // configuration, data and volumes
	logs string // kept if the test fails
	bin  string // the programs of Kubernetes
	api  *apiClient
}

// Isolate executes this program again in a new network namespace, and returns only there. Call it
// first in main or TestMain.
func Isolate() {
	const isolated = "STOLON_TEST_KUBECLUSTER"
	if os.Getenv(isolated) != "" {
		return
	}

	unshare, err := exec.LookPath("unshare")
	if err == nil {
		args := append([]string{"unshare", "--net", "--"}, os.Args...)
		err = syscall.Exec(unshare, args, append(os.Environ(), isolated+"=yes"))
	}
	fmt.Fprintln(os.Stderr, "kubecluster: create a network namespace:", err)
	os.Exit(2)
}

// Start starts a cluster and waits until it can run pods. The nodes have the Docker image $STOLON_IMAGE
// under the chart's default name, and the default StorageClass provides local volumes. KUBECONFIG and
// PATH of this process are set so that kubectl and helm work as the cluster's administrator.
func Start(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{dir: t.TempDir(), logs: logDirectory(t), bin: os.Getenv("KUBERNETES_BIN")}
	image := os.Getenv("STOLON_IMAGE")
	if c.bin == "" || image == "" {
		t.Fatal("KUBERNETES_BIN or STOLON_IMAGE is not set; run this through ./test kubernetes")
	}
	os.Setenv("KUBECONFIG", c.path("kubeconfig"))
	os.Setenv("KUBECACHEDIR", c.path("kubectl-cache"))
	os.Setenv("PATH", c.bin+":"+os.Getenv("PATH"))

	Run(t, "ip", "link", "add", bridge, "type", "bridge")
	t.Cleanup(func() { Run(t, "ip", "link", "delete", bridge) })
	Run(t, "ip", "link", "set", "lo", "up")
	Run(t, "ip", "address", "add", HostAddress+"/24", "dev", bridge)
	Run(t, "ip", "link", "set", bridge, "up")
	Run(t, "ip", "route", "add", serviceCIDR, "dev", bridge)
	// Traffic between nodes must bypass the rules of this namespace's kube-proxy. The setting belongs to
	// the namespace, and is missing if the kernel doesn't filter bridges at all.
	_ = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("0"), 0)

	c.startControlPlane(t)
	c.startDNS(t)
	c.startNodes(t)
	c.loadImages(t, image)
	c.createVolumes(t)
	// A kube-proxy needs a Node object. This one only programs Services, so any node's will do.
	c.startComponent(t, "kube-proxy", c.kubeProxyFlags(c.Nodes[0])...)

	for _, n := range c.Nodes {
		c.AwaitNode(t, n)
	}
	harness.Await(t, Timeout, "the default service account exists", func() (string, bool) {
		err := c.Get("/api/v1/namespaces/default/serviceaccounts/default", &struct{}{})
		return fmt.Sprint(err), err == nil
	})
	return c
}

func (c *Cluster) path(elem ...string) string {
	return filepath.Join(append([]string{c.dir}, elem...)...)
}

// logDirectory creates a directory that is removed at the end of the test unless that failed.
func logDirectory(t testing.TB) string {
	dir, err := os.MkdirTemp("", "stolon-kubernetes-logs.")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs of the control plane, the nodes and the remaining pods are in %s", dir)
			return
		}
		os.RemoveAll(dir)
	})
	return dir
}

// Run runs a command, such as kubectl or helm, and returns its standard output without surrounding
// white space. It fails the test if the command fails.
func Run(t testing.TB, args ...string) string {
	t.Helper()
	return RunWithInput(t, "", args...)
}

// RunWithInput is Run with a standard input.
func RunWithInput(t testing.TB, input string, args ...string) string {
	t.Helper()
	out, err := Try(input, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Try is RunWithInput for a command that may fail. The error includes the command's output.
func Try(input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*Timeout)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}
