package world

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/peer"
)

// The simulator doesn't run TLS. The fingerprint of a keeper process is its ID, and a dial compares
// that with the ID of the process that listens.

// AnyFingerprint makes a dial accept every server. It is for injected bugs.
const AnyFingerprint = "any"

func peerAddress(host string) string { return net.JoinHostPort(host, strconv.Itoa(peer.DefaultPort)) }

// listenPeer opens a keeper's peer port on the node of its instance.
func (p *Process) listenPeer() (net.Listener, cluster.Peer) {
	l, err := p.Listen(p.alive, peerAddress(p.Host.Node))
	if err != nil {
		p.World.Trace.Printf("%s has no peer port: %v", p.ID, err)
		return nil, cluster.Peer{}
	}
	return l, cluster.Peer{Address: peerAddress(p.Host.AdvertisedAddress()), Fingerprint: p.ID, Token: "token-" + p.ID}
}

// DialPeer is the peer.DialFunc of a process.
func (p *Process) DialPeer(ctx context.Context, to cluster.Peer) (net.Conn, error) {
	network := p.World.Network
	name, _, err := net.SplitHostPort(to.Address)
	if err != nil {
		return nil, err
	}
	ip, err := network.Resolve(ctx, name)
	if err != nil {
		return nil, err
	}
	node := network.nodeAt(ip)

	if err := p.Schedule(); err != nil {
		return nil, err
	}
	address := network.peerListenAddress(p.Name, node)
	c, err := network.dial(ctx, endpoint{node: p.Name, owner: p, toPeerPort: true}, node, address)
	server := network.listenerID(address)
	if killed := p.Schedule(); killed != nil {
		return nil, killed
	}
	if err != nil {
		return nil, err
	}

	if to.Fingerprint != server && to.Fingerprint != AnyFingerprint {
		_ = c.Close()
		return nil, fmt.Errorf("dial %s: %w", to.Address, peer.ErrWrongServer)
	}
	return c, nil
}

// peerListenAddress returns the address of the listener that a dialer reaches at a node's peer port.
func (n *Network) peerListenAddress(dialer, node string) string {
	if address := impostorAddress(dialer, node); n.listenerID(address) != "" {
		return address
	}
	return peerAddress(node)
}

// listenerID returns the ID of the process that listens at an address, or "".
func (n *Network) listenerID(address string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.listeners[address]; l != nil {
		return l.owner.ID
	}
	return ""
}

func impostorAddress(victim, node string) string {
	return peerAddress("impostor-" + victim + "-" + node)
}

// ImpersonatePeer leads a proxy's connections to the peer port of a host to a server that grants every
// request, until stop is called. Open connections are reset.
func (n *Network) ImpersonatePeer(proxy *Process, h *Host) (stop func()) {
	n.w.Trace.Printf("fault: impostor at the peer port of %s for %s", h.Node, proxy.Name)
	l, err := n.listen(proxy, impostorAddress(proxy.Name, h.Node)) // its owner is anything but the keeper
	if err != nil {
		n.w.observer.Failed(err)
		return func() {}
	}
	ctx, cancel := context.WithCancel(proxy.alive)
	n.w.Go(func() {
		peer.Serve(ctx, l, func(cluster.GrantRequest) cluster.GrantResponse { return cluster.GrantResponse{Granted: true} })
	})

	n.mu.Lock()
	open := n.findConns(func(c *conn) bool { return c.node == h.Node && c.peer == proxy.Name && c.owner != nil })
	n.mu.Unlock()
	for _, c := range open {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
	return cancel
}
