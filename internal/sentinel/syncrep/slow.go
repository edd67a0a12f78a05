package syncrep

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
)

// replaceSlow replaces one listed standby by an available one that is much faster, because every commit waits for the
// slowest of the list. The list never becomes shorter for that, nor loses a zone, its only possible successor, or a
// copy of a logical failover slot (protocol.md S8).
func replaceSlow(c *election.Cluster, list []string, available []*election.Member) []string {
	var spares []string
	for _, m := range available {
		_, measured := c.Latency(m.UID)
		if measured && !slices.Contains(list, m.UID) && keepsUp(c, m) {
			spares = append(spares, m.UID)
		}
	}

	for _, listed := range slices.Backward(fastestFirst(c, list)) {
		for _, spare := range fastestFirst(c, spares) {
			if next, ok := replace(c, list, listed, spare); ok && IsMuchSlower(c, listed, spare) {
				return next
			}
		}
	}
	return list
}

// IsMuchSlower reports whether the master has measured two standbys, and the first is lastingly much slower.
func IsMuchSlower(c *election.Cluster, uid, otherUID string) bool {
	latency, _ := c.Latency(uid)
	other, measured := c.Latency(otherUID)
	return measured && latency.IsMuchSlowerThan(other)
}

// fastestFirst returns the standbys in the order of their latencies. Those that hardly differ keep their order.
func fastestFirst(c *election.Cluster, uids []string) []string {
	rounded := func(uid string) time.Duration {
		latency, _ := c.Latency(uid)
		return latency.Mean.Round(cluster.MinSlowLatency)
	}
	uids = slices.Clone(uids)
	slices.SortStableFunc(uids, func(a, b string) int { return cmp.Compare(rounded(a), rounded(b)) })
	return uids
}

// otherZones returns the number of zones, other than the master's, in which the list has a standby.
func otherZones(c *election.Cluster, list []string) int {
	n := 0
	for i, uid := range list {
		if addsZone(c, c.Member(uid), list[:i]) {
			n++
		}
	}
	return n
}
