package world

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

// hostnamePrefix followed by a keeper's number is the name of its host, with Config.Hostnames.
const hostnamePrefix = "pg"

// subnet followed by the number of a process is its IP address. A keeper's is that of its instance.
func subnet(kind Kind) string {
	switch kind {
	case Proxy:
		return "10.1.0."
	case Sentinel:
		return "10.2.0."
	default:
		return "10.0.0."
	}
}

// hostNamed returns the node that has a hostname. Anything else is returned unchanged.
func hostNamed(name string) string {
	if number, ok := strings.CutPrefix(name, hostnamePrefix); ok {
		return subnet(Keeper) + number
	}
	return name
}

// Resolve returns the current IP address of a hostname. An IP address is returned unchanged.
func (n *Network) Resolve(ctx context.Context, name string) (string, error) {
	node := hostNamed(name)
	if node == name {
		return name, ctx.Err()
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	return n.addressOf(node), ctx.Err()
}

// addressOf returns the current IP address of an instance. The caller holds mu.
func (n *Network) addressOf(node string) string { return cmp.Or(n.addresses[node], node) }

// nodeAt returns the node that has an IP address now, or "" if none has.
func (n *Network) nodeAt(ip string) string {
	for _, kind := range []Kind{Proxy, Sentinel} {
		if number, ok := strings.CutPrefix(ip, subnet(kind)); ok {
			return string(kind) + number
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	for node, address := range n.addresses {
		if address == ip {
			return node
		}
	}
	if _, moved := n.addresses[ip]; moved {
		return ""
	}
	return ip
}

// ChangeAddress gives a host an IP address that has not been used before.
func (n *Network) ChangeAddress(h *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.moveCount++
	n.addresses[h.Node] = fmt.Sprintf("10.0.%d.%d", n.moveCount, h.number)
}

// SwapAddresses exchanges the IP addresses of two hosts.
func (n *Network) SwapAddresses(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addresses[a.Node], n.addresses[b.Node] = n.addressOf(b.Node), n.addressOf(a.Node)
}
