// Package network simulates hosts for tests: network namespaces with their own addresses, on a bridge
// to which the test is connected too. It can drop or reject packets between hosts, and take links
// down.
//
// The namespaces belong to a user namespace of the test process (isolate.go). So it needs no root,
// doesn't touch the system's network, and leaves nothing behind when the last process exits.
//
// Start with New.
package network

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/servers"
)

// networkCount counts the networks of this process. Each has its own subnet.
var networkCount atomic.Int32

// A Network is a bridge and the hosts on it.
type Network struct {
	t      testing.TB
	number int
	hosts  []*Host

	roundTrip time.Duration // between two hosts
}

// A Host is one machine.
type Host struct {
	Name    string
	Address string

	net  *Network
	hold *exec.Cmd // keeps its namespace
	port string    // on the bridge
}

// New creates a network that is removed when the test ends. Call it before starting processes in it.
func New(t testing.TB) *Network {
	t.Helper()
	Require(t)
	n := &Network{t: t, number: int(networkCount.Add(1))}
	n.run("ip", "link", "add", n.bridge(), "type", "bridge")
	t.Cleanup(func() { n.run("ip", "link", "delete", n.bridge()) })
	n.run("ip", "address", "add", n.address(1)+"/24", "dev", n.bridge())
	n.run("ip", "link", "set", n.bridge(), "up")
	n.run("nft", fmt.Sprintf("add table inet %[1]s; add chain inet %[1]s in { type filter hook input priority filter; }",
		n.bridge()))
	return n
}

func (n *Network) bridge() string { return fmt.Sprintf("switch%d", n.number) }

func (n *Network) address(i int) string { return fmt.Sprintf("10.77.%d.%d", n.number%256, i) }

// Here returns the test's own namespace as a place that the hosts can reach.
func (n *Network) Here() servers.Place { return servers.Place{Address: n.address(1)} }

// Host returns the host with this name, and creates it on first use.
func (n *Network) Host(name string) *Host {
	n.t.Helper()
	for _, h := range n.hosts {
		if h.Name == name {
			return h
		}
	}
	i := len(n.hosts)
	h := &Host{Name: name, Address: n.address(i + 2), net: n, port: fmt.Sprintf("port%d.%d", n.number, i)}
	h.start()
	link := h.port
	if n.roundTrip > 0 {
		link = "far" + h.port
	}
	n.run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", fmt.Sprint(h.hold.Process.Pid))
	if link != h.port {
		n.connectWithDelay(link, h.port)
	}
	n.run("ip", "link", "set", h.port, "master", n.bridge(), "up")
	h.run("ip", "address", "add", h.Address+"/24", "dev", "eth0")
	h.run("ip", "link", "set", "eth0", "up")
	h.run("ip", "link", "set", "lo", "up")
	h.run("nft", "add table inet faults; add chain inet faults in { type filter hook input priority filter; }")
	n.hosts = append(n.hosts, h)
	return h
}

// Place returns a separate host for the process with this name.
func (n *Network) Place(name string) servers.Place { return n.Host(name).Place() }

// Place returns the host as a place to start processes. They don't inherit the test's capabilities.
func (h *Host) Place() servers.Place {
	return servers.Place{Address: h.Address, Enter: append(h.enter(), "setpriv", "--ambient-caps=-all", "--inh-caps=-all")}
}

// Processes returns the processes that were started at the host's Place, and their descendants.
func (h *Host) Processes() (pids []int) {
	h.net.t.Helper()
	own, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", h.hold.Process.Pid))
	if err != nil {
		h.net.t.Fatal(err)
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		h.net.t.Fatal(err)
	}

	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == h.hold.Process.Pid {
			continue
		}
		if namespace, err := os.Readlink("/proc/" + e.Name() + "/ns/net"); err == nil && namespace == own {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (h *Host) enter() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", h.hold.Process.Pid)}
}

// start makes the machine's namespace and the process that holds it.
func (h *Host) start() {
	h.net.t.Helper()
	h.hold = exec.Command("unshare", "--net", "cat")
	h.hold.Stderr = os.Stderr
	h.hold.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	in, err := h.hold.StdinPipe()
	if err != nil {
		h.net.t.Fatal(err)
	}
	out, err := h.hold.StdoutPipe()
	if err != nil {
		h.net.t.Fatal(err)
	}
	if err := h.hold.Start(); err != nil {
		h.net.t.Fatal(err)
	}
	h.net.t.Cleanup(func() {
		in.Close()
		_ = h.hold.Wait() // it exits at the end of its input
	})
	// Once cat answers it is in its namespace.
	if _, err := io.WriteString(in, "\n"); err != nil {
		h.net.t.Fatal(err)
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		h.net.t.Fatalf("no network namespace for %s: %v; %s", h.Name, err, advice)
	}
}

// Partition silently drops all packets between two hosts.
func (n *Network) Partition(a, b *Host) {
	n.t.Helper()
	a.rule("ip saddr %s drop", b.Address)
	b.rule("ip saddr %s drop", a.Address)
}

// The reject types of nftables. Both cause "connection refused".
const (
	Reset       = "tcp reset"
	Unreachable = "icmp port-unreachable"
)

// Reject rejects new connections from other hosts to a port, like a firewall. Established connections
// continue.
func (h *Host) Reject(port, way string) {
	h.net.t.Helper()
	h.rule("iifname eth0 tcp dport %s tcp flags & (syn|ack) == syn reject with %s", port, way)
}

// Drop silently drops all packets to a TCP port of the host, including those of local processes.
func (h *Host) Drop(port string) {
	h.net.t.Helper()
	h.rule("tcp dport %s drop", port)
}

// DropFrom silently drops the packets that another host sends to a TCP port of this one.
func (h *Host) DropFrom(source *Host, port string) {
	h.net.t.Helper()
	h.rule("ip saddr %s tcp dport %s drop", source.Address, port)
}

// DropLarge silently drops the IP packets of more than size bytes that the host sends or receives, like a path with a
// smaller MTU that no router reports.
func (h *Host) DropLarge(size int) {
	h.net.t.Helper()
	h.rule("iifname eth0 meta length > %d drop", size)
	h.dropSent(fmt.Sprintf("meta length > %d", size))
}

// DropSentRandomly silently drops that share of the packets that the host sends to other hosts.
func (h *Host) DropSentRandomly(percent int) {
	h.net.t.Helper()
	h.dropSent(fmt.Sprintf("numgen random mod 100 < %d", percent))
}

// dropSent drops the packets of the host that match. A local drop would be reported to the sender, so the receivers
// drop them.
func (h *Host) dropSent(match string) {
	h.net.t.Helper()
	rule := fmt.Sprintf("ip saddr %s %s drop", h.Address, match)
	for _, other := range h.net.hosts {
		if other != h {
			other.rule("%s", rule)
		}
	}
	h.net.run("nft", "add rule inet "+h.net.bridge()+" in "+rule)
}

// DropRandomly silently drops that share of the packets that the host receives from other hosts.
func (h *Host) DropRandomly(percent int) {
	h.net.t.Helper()
	h.rule("iifname eth0 numgen random mod 100 < %d drop", percent)
}

// AffectOnly limits the faults that are added until the next Heal to the TCP connections with one of the ports.
func (n *Network) AffectOnly(ports ...string) {
	n.t.Helper()
	others := fmt.Sprintf("tcp sport != { %[1]s } tcp dport != { %[1]s } accept", strings.Join(ports, ", "))
	n.run("nft", "add rule inet "+n.bridge()+" in "+others)
	for _, h := range n.hosts {
		h.rule("%s", others)
	}
}

// LimitRate drops the large packets that the host receives from the TCP ports beyond a rate, in MB/s. Small packets
// pass, so that queries are answered while bulk transfers are slow. Heal doesn't undo it.
func (h *Host) LimitRate(rate int, sourcePorts ...string) (undo func()) {
	h.net.t.Helper()
	h.run("nft", "add chain inet faults rates { type filter hook input priority filter; }")
	h.run("nft", fmt.Sprintf("add rule inet faults rates iifname eth0 tcp sport { %s } meta length > 1400 "+
		"limit rate over %d mbytes/second drop", strings.Join(sourcePorts, ", "), rate))
	return func() { h.run("nft", "flush chain inet faults rates") }
}

// Heal undoes Partition, Reject, Drop, DropFrom, DropLarge, DropRandomly and DropSentRandomly.
func (n *Network) Heal() {
	n.t.Helper()
	n.run("nft", "flush chain inet "+n.bridge()+" in")
	for _, h := range n.hosts {
		h.run("nft", "flush chain inet faults in")
	}
}

// Unplug takes the host's link down.
func (h *Host) Unplug() {
	h.net.t.Helper()
	h.net.run("ip", "link", "set", h.port, "down")
}

// Plug undoes Unplug.
func (h *Host) Plug() {
	h.net.t.Helper()
	h.net.run("ip", "link", "set", h.port, "up")
}

func (h *Host) rule(format string, args ...any) {
	h.net.t.Helper()
	h.run("nft", "add rule inet faults in "+fmt.Sprintf(format, args...))
}

// run runs a command on the machine.
func (h *Host) run(args ...string) {
	h.net.t.Helper()
	h.net.run(append(h.enter(), args...)...)
}

// run runs a command in the test's own namespace.
func (n *Network) run(args ...string) {
	n.t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v: %s", strings.Join(args, " "), err, out)
	}
}
