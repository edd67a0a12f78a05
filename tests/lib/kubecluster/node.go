package kubecluster

import (
	"bufio"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
)

// nodeScript is the first process of a node.
//
//go:embed node.sh
var nodeScript string

const (
	baseImage    = "debian:bookworm-slim"
	sandboxImage = "stolon-test-sandbox:1"
	chartImage   = "stolon-kubernetes:pg18"

	// library is the prefix by which containerd knows Docker's images.
	library = "docker.io/library/"
)

// A Node is a Kubernetes node, which runs in a Docker container.
type Node struct {
	Name string // also of its port on the bridge

	address   string
	podCIDR   string
	container string
}

// Node returns the node on which the pod is scheduled.
func (c *Cluster) Node(p Pod) *Node {
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Name == p.Spec.NodeName })]
}

// Run is the package's Run on the node.
func (n *Node) Run(t testing.TB, args ...string) string {
	t.Helper()
	return Run(t, n.command(args...)...)
}

func (n *Node) command(args ...string) []string {
	return append([]string{"docker", "exec", n.container}, args...)
}

// Disconnect drops all packets from and to the node and its pods. Neither side gets an error.
func (n *Node) Disconnect(t testing.TB) {
	t.Helper()
	Run(t, "ip", "link", "set", n.Name, "nomaster")
}

// Connect undoes Disconnect.
func (n *Node) Connect(t testing.TB) {
	t.Helper()
	Run(t, "ip", "link", "set", n.Name, "master", bridge, "up")
}

// KillContainer sends SIGKILL to the first process of the pod's first container.
func (c *Cluster) KillContainer(t testing.TB, p Pod) {
	t.Helper()
	id := strings.TrimPrefix(p.Status.ContainerStatuses[0].ContainerID, "containerd://")
	pidFile := "/run/containerd/io.containerd.runtime.v2.task/k8s.io/" + id + "/init.pid"
	c.Node(p).Run(t, "sh", "-c", `kill -KILL "$(cat "$0")"`, pidFile)
}

func (c *Cluster) startNodes(t testing.TB) {
	for i := 1; i <= nodeCount; i++ {
		c.Nodes = append(c.Nodes, &Node{
			Name:      fmt.Sprint("node", i),
			address:   fmt.Sprint("10.88.0.", 10+i),
			podCIDR:   fmt.Sprintf("10.244.%d.0/24", i),
			container: fmt.Sprintf("stolon-test-%d-node%d", os.Getpid(), i),
		})
	}
	for _, n := range c.Nodes {
		c.startNode(t, n)
	}
}

// loadImages copies stolon's image and that of pod sandboxes from Docker to every node.
func (c *Cluster) loadImages(t testing.TB, image string) {
	dockerfile := "FROM " + baseImage + "\nENTRYPOINT [\"sleep\", \"infinity\"]\n"
	RunWithInput(t, dockerfile, "docker", "build", "--quiet", "--tag", sandboxImage, "-")
	c.LoadImage(t, sandboxImage, sandboxImage)
	c.LoadImage(t, image, chartImage)
}

// LoadImage copies an image from Docker to every node, where it gets the given name too.
func (c *Cluster) LoadImage(t testing.TB, image, name string) {
	archive := c.path("image.tar")
	Run(t, "docker", "save", "--output", archive, image)

	var imports errgroup.Group
	for _, n := range c.Nodes {
		imports.Go(func() error {
			_, err := Try("", n.command("ctr", "--namespace", "k8s.io", "images", "import", archive)...)
			return err
		})
	}
	if err := imports.Wait(); err != nil {
		t.Fatal(err)
	}
	os.Remove(archive)
	for _, n := range c.Nodes {
		n.Run(t, "ctr", "--namespace", "k8s.io", "images", "tag", "--force", library+image, library+name)
	}

	// The end of a container flushes the file system. With these gigabytes unwritten, that would stall
	// the first failover for seconds.
	Run(t, "sync", "--file-system", c.dir)
}

// kubeProxyFlags leave the limits and timeouts of connection tracking, which belong to the host, as they are.
func (c *Cluster) kubeProxyFlags(n *Node) []string {
	return []string{
		"--kubeconfig=" + c.path("kubeconfig"),
		"--hostname-override=" + n.Name,
		"--proxy-mode=iptables",
		"--conntrack-max-per-core=0",
		"--conntrack-tcp-timeout-established=0",
		"--conntrack-tcp-timeout-close-wait=0",
		"--oom-score-adj=0",
	}
}

// startNode starts the node's container, which runs node.sh.
func (c *Cluster) startNode(t testing.TB, n *Node) {
	logs := filepath.Join(c.logs, n.Name)
	args := []string{
		"run", "--rm", "--interactive", "--name", n.container, "--hostname", n.Name,
		"--network", "none", "--cgroupns", "private", "--device", "/dev/kmsg", "--tmpfs", "/run:exec",
		// Not --privileged, which fails where the engine lacks a capability.
		"--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--cap-add", "SYS_PTRACE",
		"--cap-add", "SYSLOG", "--cap-add", "DAC_READ_SEARCH",
		"--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined",
		"--security-opt", "systempaths=unconfined",
		"--volume", "/usr:/usr:ro",
		"--volume", "/etc/alternatives:/etc/alternatives:ro",
		"--volume", c.bin + ":/opt/kubernetes:ro",
		"--volume", c.dir + ":" + c.dir + ":ro",
		"--volume", c.path(n.Name) + ":/var/lib",
		"--volume", c.path("shared") + ":/shared",
		"--volume", logs + ":/var/log",
		"--env", "KUBECONFIG",
		"--env", "NODE_ADDRESS=" + n.address,
		"--env", "POD_CIDR=" + n.podCIDR,
		"--env", "DNS_ADDRESS=" + HostAddress,
		"--env", "SANDBOX_IMAGE=" + library + sandboxImage,
		baseImage, "bash", "-c", nodeScript, "node.sh",
	}
	cmd := exec.Command("docker", append(args, c.kubeProxyFlags(n)...)...)
	cmd.Stderr = os.Stderr
	// The node runs until its standard input is closed, which also happens if this process is killed.
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v", n.Name, err)
		}
	})

	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatalf("%s did not start: %v", n.Name, err)
	}
	c.attach(t, n)
	fmt.Fprintln(stdin, "the network is configured")
}

// attach connects the node to the bridge, and routes the addresses of pods to their nodes.
func (c *Cluster) attach(t testing.TB, n *Node) {
	pid := Run(t, "docker", "inspect", "--format", "{{.State.Pid}}", n.container)
	Run(t, "ip", "link", "add", n.Name, "type", "veth", "peer", "name", "eth0", "netns", pid)
	n.Connect(t)
	Run(t, "ip", "route", "add", n.podCIDR, "via", n.address)

	setup := []string{
		"address add " + n.address + "/24 dev eth0",
		"link set eth0 up",
		"route add default via " + HostAddress,
	}
	for _, other := range c.Nodes {
		if other != n {
			setup = append(setup, "route add "+other.podCIDR+" via "+other.address)
		}
	}
	RunWithInput(t, strings.Join(setup, "\n")+"\n", "nsenter", "--target", pid, "--net", "ip", "-batch", "-")
}
