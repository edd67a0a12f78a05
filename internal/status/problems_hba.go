package status

import (
	"math/bits"
	"net/netip"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// excludedProxies reports the proxies whose clients pgHBA doesn't admit, although it admits those of the others.
// PostgreSQL sees the address of a proxy in place of its client's. The probes have lines of their own, and a rejection
// of a client may be encrypted, so only the addresses show this.
func excludedProxies(b *builder) (problems []event.Problem) {
	rules, isKnown := hostRules(b.settings.PGHBA)
	if !isKnown {
		return nil
	}

	sources := map[string]netip.Addr{}
	for uid, info := range b.Proxies {
		if address, err := netip.ParseAddr(info.Source); err == nil {
			sources[uid] = address
		}
	}
	for _, uid := range cluster.SortedKeys(sources) {
		if rule, exists := missingRule(rules, sources, uid); exists {
			problems = append(problems, event.ProxyExcluded.Problem(uid, sources[uid].String(), rule.user, rule.database))
		}
	}
	return problems
}

// missingRule returns a rule that admits other proxies, and has no equivalent for this one. A rule for one other
// address may be meant for a program on that machine, so it counts only if no rule at all admits this proxy.
func missingRule(rules []hostRule, sources map[string]netip.Addr, proxy string) (_ hostRule, exists bool) {
	own := sources[proxy]
	isAdmitted := slices.ContainsFunc(rules, func(r hostRule) bool { return r.network.Contains(own) })
	for _, rule := range rules {
		admits := func(address netip.Addr) bool {
			return slices.ContainsFunc(rules, func(r hostRule) bool { return r.covers(rule) && r.network.Contains(address) })
		}
		others := map[netip.Addr]bool{}
		for _, address := range sources {
			if admits(address) {
				others[address] = true
			}
		}
		if !others[own] && (len(others) > 1 || (len(others) == 1 && !isAdmitted)) {
			return rule, true
		}
	}
	return hostRule{}, false
}

// hostRule is a line of pgHBA that admits clients by TCP.
type hostRule struct {
	database, user string
	network        netip.Prefix
}

func (r hostRule) covers(other hostRule) bool {
	return (r.database == "all" || r.database == other.database) && (r.user == "all" || r.user == other.user)
}

// hostRules returns the rules of the lines. isKnown is false if a line has anything but an IP address, such as a host
// name, so that any proxy may be admitted.
func hostRules(lines []string) (rules []hostRule, isKnown bool) {
	for _, line := range lines {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "local" {
			continue
		}
		if len(fields) < 5 {
			return nil, false
		}

		network, err := netip.ParsePrefix(fields[3])
		method := fields[4]
		if mask, maskErr := netip.ParseAddr(fields[4]); maskErr == nil && len(fields) > 5 {
			var address netip.Addr
			address, err = netip.ParseAddr(fields[3])
			network, method = netip.PrefixFrom(address, countOnes(mask)), fields[5]
		}
		switch {
		case method == "reject", fields[1] == "replication":
		case err != nil:
			return nil, false
		default:
			rules = append(rules, hostRule{database: fields[1], user: fields[2], network: network})
		}
	}
	return rules, true
}

func countOnes(mask netip.Addr) (n int) {
	for _, b := range mask.AsSlice() {
		n += bits.OnesCount8(b)
	}
	return n
}
