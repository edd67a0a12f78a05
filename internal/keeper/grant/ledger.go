package grant

import (
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A Ledger and its Grantees are bounded, because anybody can send requests.
const (
	maxEntries   = 1024
	maxGrantees  = 128
	maxUIDLength = 40
)

// holder identifies whom a grant was given to. Each epoch has its own entry, so that a forged request
// with a high epoch has no effect after it has expired.
type holder struct {
	proxy string
	epoch uint64
}

// Ledger records the leases that keep a keeper from becoming the master. The zero value is empty.
type Ledger struct {
	expiries map[holder]mono.Time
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
	if _, known := l.expiries[h]; !known {
		maps.DeleteFunc(l.expiries, func(_ holder, expiry mono.Time) bool { return expiry <= now })
		if len(l.expiries) >= maxEntries {
			l.anonymous = now.Add(cluster.GrantWait) // unlike in RecordAnonymous, the master is known
			return
		}
	}

	if l.expiries == nil {
		l.expiries = map[holder]mono.Time{}
	}
	l.expiries[h] = now.Add(cluster.GrantWait)
}

// RecordAnonymous records that any proxy may have obtained a lease until now: from an earlier process of
// the keeper, or without asking a DB that has only just joined (L5).
func (l *Ledger) RecordAnonymous(now mono.Time) {
	l.anonymous = now.Add(cluster.GrantWait)
	l.earlierUntil = l.anonymous // they may be for any master
}

// Release removes the grants of proxies that have published a later epoch, or have withdrawn (L5). The
// view may be stale, because neither is ever undone. A missing info proves nothing.
func (l *Ledger) Release(view cluster.View) {
	maps.DeleteFunc(l.expiries, func(h holder, _ mono.Time) bool {
		return view.Proxies[h.proxy].Epoch > h.epoch || slices.Contains(view.Withdrawn, h.proxy)
	})
}

// Grantees returns the sorted UIDs of the proxies whose grants have not expired.
func (l *Ledger) Grantees(now mono.Time) []string {
	var uids []string
	for h, expiry := range l.expiries {
		if expiry > now && len(h.proxy) <= maxUIDLength {
			uids = append(uids, h.proxy)
		}
	}
	slices.Sort(uids)
	uids = slices.Compact(uids)
	return uids[:min(len(uids), maxGrantees)]
}

// ReleasableUntil returns when the last of the grants expires that Release could remove.
func (l *Ledger) ReleasableUntil() mono.Time {
	var last mono.Time
	for _, expiry := range l.expiries {
		last = max(last, expiry)
	}
	return last
}

// Until returns from when on the keeper may become the master. That may be in the past.
func (l *Ledger) Until() mono.Time { return max(l.anonymous, l.ReleasableUntil()) }

// UntilExcept is like Until, but ignores the grants for the DB with the UID master since the last grant for another
// DB. An empty UID matches no grant.
func (l *Ledger) UntilExcept(master string) mono.Time {
	if master == "" || master != l.lastMaster {
		return l.Until()
	}
	return min(l.earlierUntil, l.Until()) // Release may have ended them sooner
}
