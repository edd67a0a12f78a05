package grant

import (
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A Ledger and its ServingProxies are bounded, because any reader of the store can send requests.
const (
	maxEntries   = 1024
	maxServing   = 128
	maxUIDLength = 40
)

// holder identifies the recipient of a grant. Each epoch has its own entry, so that a forged request
// with a high epoch has no effect after it has expired.
type holder struct {
	proxy string
	epoch uint64
}

// entry is the last grant of a holder.
type entry struct {
	expiry  mono.Time
	serving bool
}

// Ledger records the leases that keep a keeper from becoming the master. The zero value is empty.
type Ledger struct {
	entries map[holder]entry
	// anonymous is when the leases end whose holders are unknown. Nothing releases them earlier.
	anonymous mono.Time

	// lastMaster is the UID of the DB that the last grant was for.
	lastMaster string
	// earlierUntil bounds the leases that may be for another DB: anonymous ones, and those granted before lastMaster
	// changed.
	earlierUntil mono.Time
}

// Record adds a grant that is given at now.
func (l *Ledger) Record(request cluster.GrantRequest, now mono.Time) {
	if request.Master != l.lastMaster {
		l.lastMaster = request.Master
		l.earlierUntil = l.Until()
	}

	h := holder{request.Proxy, request.Epoch}
	if _, known := l.entries[h]; !known {
		maps.DeleteFunc(l.entries, func(_ holder, e entry) bool { return e.expiry <= now })
		if len(l.entries) >= maxEntries {
			l.anonymous = now.Add(cluster.GrantWait) // unlike in RecordAnonymous, the master is known
			return
		}
	}

	if l.entries == nil {
		l.entries = map[holder]entry{}
	}
	l.entries[h] = entry{expiry: now.Add(cluster.GrantWait), serving: request.Serving}
}

// RecordAnonymous records that any proxy may have obtained a lease until now: from an earlier process of
// the keeper, or without asking a DB that has only just joined (L5).
func (l *Ledger) RecordAnonymous(now mono.Time) {
	l.anonymous = now.Add(cluster.GrantWait)
	l.earlierUntil = l.anonymous // those leases may be for any master
}

// Release removes the grants of proxies that have published a later epoch, or have withdrawn (L5). The
// view may be stale, because a proxy never lowers its epoch or returns after a withdrawal. A missing info proves
// nothing. The route's generation can't replace the epoch, because a restore of the store lowers it.
func (l *Ledger) Release(view cluster.View) {
	maps.DeleteFunc(l.entries, func(h holder, _ entry) bool {
		return view.Proxies[h.proxy].Epoch > h.epoch || slices.Contains(view.Withdrawn, h.proxy)
	})
}

// ServingProxies returns the sorted UIDs of the proxies that have stated, in a grant that has not expired, that they
// serve clients (protocol.md F1).
func (l *Ledger) ServingProxies(now mono.Time) []string {
	var uids []string
	for h, e := range l.entries {
		if e.serving && e.expiry > now && len(h.proxy) <= maxUIDLength {
			uids = append(uids, h.proxy)
		}
	}
	slices.Sort(uids)
	uids = slices.Compact(uids)
	return uids[:min(len(uids), maxServing)]
}

// ReleasableUntil returns when the last of the grants expires that Release could remove.
func (l *Ledger) ReleasableUntil() mono.Time {
	var last mono.Time
	for _, e := range l.entries {
		last = max(last, e.expiry)
	}
	return last
}

// Until returns the time from which the keeper may become the master. That time may be in the past.
func (l *Ledger) Until() mono.Time { return max(l.anonymous, l.ReleasableUntil()) }

// UntilExcept is like Until, but ignores the grants for the DB with the UID master since the last grant for another
// DB. An empty UID matches no grant.
func (l *Ledger) UntilExcept(master string) mono.Time {
	if master == "" || master != l.lastMaster {
		return l.Until()
	}
	return min(l.earlierUntil, l.Until()) // Release may have ended the earlier grants sooner
}
