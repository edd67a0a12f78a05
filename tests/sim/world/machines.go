package world

import (
	"context"
	"strings"
	"time"

	"stolon/tests/sim/rng"
)

// Nodes with the same number share a machine: keeper1, its instance, sentinel1, proxy1 and the store's member store1.
// Clients run elsewhere.

// AnyMachine matches every machine in a Degradation.
const AnyMachine = 0

// The timeouts after which Linux first retransmits a packet. They double with each retransmission.
const (
	minDataRTO = 200 * time.Millisecond // in addition to the round-trip time
	synRTO     = time.Second
)

// Machine returns the number of the machine on which the process runs.
func (p *Process) Machine() int { return p.number }

// machineOf returns the number of a node's machine, or 0 if it is on none.
func machineOf(node string) int {
	if node == "" || strings.HasPrefix(node, "client") {
		return 0
	}
	if digit := int(node[len(node)-1] - '0'); digit <= 9 {
		return digit
	}
	return 0
}

// MachineLinks returns all links between the nodes of two machines.
func (w *World) MachineLinks(a, b int) []Link {
	var links []Link
	for _, from := range w.nodesOn(a) {
		for _, to := range w.nodesOn(b) {
			links = append(links, NewLink(from, to))
		}
	}
	return links
}

// Isolate drops all packets between a machine and the others until heal is called.
func (n *Network) Isolate(machine int) (heal func()) {
	var links []Link
	for other := 1; other <= max(StoreMembers, n.w.Config.Keepers); other++ {
		if other != machine {
			links = append(links, n.w.MachineLinks(machine, other)...)
		}
	}
	return n.Partition(links...)
}

func (w *World) nodesOn(machine int) []string {
	nodes := []string{StoreMember(machine), Sentinel.Name(machine), Proxy.Name(machine)}
	if machine <= len(w.hosts) {
		nodes = append(nodes, Keeper.Name(machine), w.hosts[machine-1].Node)
	}
	return nodes
}

// A Degradation makes the network between two machines lossy or slow, in both directions.
type Degradation struct {
	A, B        int // either may be AnyMachine
	LossPercent int // of packets
	Delay       time.Duration
}

func (d *Degradation) covers(link Link) bool {
	a, b := machineOf(link[0]), machineOf(link[1])
	if a == b || a == 0 || b == 0 {
		return false
	}
	has := func(machine int) bool { return machine == AnyMachine || machine == a || machine == b }
	return has(d.A) && has(d.B)
}

// Degrade replaces the current Degradation until undo is called.
func (n *Network) Degrade(d Degradation) (undo func()) {
	n.w.Trace.Printf("fault: network %+v", d)
	n.degradation.Store(&d)
	return func() {
		n.w.Trace.Printf("undo: network %+v", d)
		n.degradation.Store(nil)
	}
}

// transitTime returns what the Degradation adds to the latency of a packet, including its retransmissions.
func (n *Network) transitTime(link Link, minRTO time.Duration, r *rng.Source) time.Duration {
	d := n.degradation.Load()
	if d == nil || !d.covers(link) {
		return 0
	}

	total := d.Delay
	for rto := n.firstRTO(link, minRTO); r.Chance(d.LossPercent); rto *= 2 {
		total += rto
	}
	return total
}

func (n *Network) firstRTO(link Link, minRTO time.Duration) time.Duration {
	if d := n.degradation.Load(); d != nil && d.covers(link) && minRTO != synRTO {
		return minRTO + 2*d.Delay
	}
	return minRTO
}

// retransmissionDelay returns how long a packet that was first sent at that time takes to arrive, now that a partition
// has ended. Only the profile Disturbances models TCP's back-off, which has no bound that a liveness check could use.
func (n *Network) retransmissionDelay(link Link, sent time.Time, minRTO time.Duration, r *rng.Source) time.Duration {
	if n.w.Config.Profile != Disturbances {
		return r.Duration(5*time.Millisecond, 200*time.Millisecond)
	}

	const maxRTO = 2 * time.Minute
	next := sent
	for rto := n.firstRTO(link, minRTO); !next.After(time.Now()); rto = min(2*rto, maxRTO) {
		next = next.Add(rto)
	}
	return time.Until(next) + n.transitTime(link, minRTO, r)
}

// replicationDelay implements pgtest.Options.Delay.
func (n *Network) replicationDelay(from, to string, seed uint64) time.Duration {
	return n.transitTime(NewLink(from, to), minDataRTO, new(rng.Source(seed)))
}

// awaitChange waits for a channel of changes.
func awaitChange(ctx context.Context, p *Process, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-p.alive.Done():
		return errKilled
	}
}
