package status

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// Lease describes the lease of a proxy (protocol.md L1).
type Lease struct {
	Mode   cluster.LeaseMode `json:"mode"`
	Length Seconds           `json:"lengthSeconds"`
	// Withheld has the UIDs of the keepers that don't grant the lease.
	Withheld []string `json:"keepersNotGranting,omitempty"`
	// Text explains the length, and what a store outage would cost.
	Text string `json:"text"`
}

// leaseOf describes the lease of a proxy. It returns nil for a proxy of 0.17, which publishes none.
func leaseOf(info cluster.ProxyInfo) *Lease {
	if info.LeaseMode == "" {
		return nil
	}

	keepers := strings.Join(info.Withheld, ", ")
	var why string
	switch {
	case info.LeaseMode == cluster.LeaseGrantsOff:
		why = "leaseGrants is off"
	case info.LeaseMode == cluster.LeaseNoPeerPort:
		why = "no peer port is known for " + keepers + ", as with a keeper or sentinel of 0.17"
	case keepers != "":
		why = "there is no grant from " + keepers + "; check the keeper and its peer port"
	case info.LeaseMode == cluster.LeaseNotGranted:
		why = "the keepers have not been asked for grants yet"
	}

	text := FormatDuration(info.Lease)
	if info.LeaseMode != cluster.LeaseShort {
		text += " (proxyTimeout)"
	}
	if info.LeaseMode == cluster.LeaseConfigured {
		text += ", as proxyTimeout or fastFailover asks"
	}
	if why == "" {
		text += ". The keepers renew it during a store outage."
	} else {
		text = fmt.Sprintf("%s. A longer store outage interrupts clients, because %s.", text, why)
	}
	return &Lease{Mode: info.LeaseMode, Length: *seconds(info.Lease), Withheld: info.Withheld, Text: text}
}

// isGranted reports whether all keepers granted the lease when the proxy last published.
func (l *Lease) isGranted() bool {
	if l == nil || len(l.Withheld) > 0 {
		return false
	}
	return l.Mode == cluster.LeaseShort || l.Mode == cluster.LeaseConfigured
}

// hasGrantedLease reports whether a proxy may forward clients without the store.
func (r Status) hasGrantedLease() bool {
	return slices.ContainsFunc(r.Proxies, func(p Proxy) bool { return p.Lease.isGranted() })
}
