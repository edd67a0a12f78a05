// Package audit checks each decision of a sentinel against an independent statement of the rules in
// doc/protocol.md (invariant I14).
//
// It uses only what the store had answered that sentinel, so it notices a wrong decision even in a
// run in which it does no harm. writes.go has what a write must not do, and deadlines.go what the
// leader must not leave undone.
package audit

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// An Auditor audits all sentinels of a world. It is not safe for concurrent use.
type Auditor struct {
	w    *world.World
	fail func(message string)

	history   history
	lastWrite time.Time
	proxies   map[string]*world.Process // by UID, except those of 0.17
	sentinels map[*world.Process]*sentinelState
}

// history is what has really happened in the store.
type history struct {
	reportedAt map[string]time.Time          // by keeper
	lastInfos  map[string]cluster.KeeperInfo // by keeper, even if its lease has expired since
	leases     map[string]proxyLease         // by the proxy's UID
	reroutedAt time.Time                     // when the generation of the proxies last changed
	resumedAt  time.Time                     // when the store last accepted a write after a gap
}

// A proxyLease is for how long a proxy may forward according to a generation.
type proxyLease struct {
	holder     *world.Process // nil for a proxy of 0.17
	generation int64
	expiry     time.Time
}

type sentinelState struct {
	read    Snapshot             // the latest one
	pending map[string]time.Time // since when it has seen each reason to act, without a gap
}

// New returns an Auditor that calls fail for each wrong or overdue decision.
func New(w *world.World, fail func(message string)) *Auditor {
	return &Auditor{
		w:    w,
		fail: fail,
		history: history{
			reportedAt: map[string]time.Time{},
			lastInfos:  map[string]cluster.KeeperInfo{},
			leases:     map[string]proxyLease{},
		},
		proxies:   map[string]*world.Process{},
		sentinels: map[*world.Process]*sentinelState{},
	}
}

// ProcessStarted must be called for each process.
func (a *Auditor) ProcessStarted(p *world.Process) {
	switch {
	case p.Legacy:
	case p.Kind == world.Proxy:
		a.proxies[p.UID] = p
	case p.Kind == world.Sentinel:
		a.sentinels[p] = &sentinelState{}
	}
}

// StoreChanged must be called for each transaction.
func (a *Auditor) StoreChanged(ch world.Change) {
	now, h := time.Now(), &a.history

	// After a gap without writes, silence is measured from its end (doc/protocol.md S7). A sentinel
	// that started during the gap has missed part of it, hence the allowance.
	faults, interval := a.w.Store.Faults(), a.w.Config.SleepInterval()
	isSlow := faults.Jitter+faults.Latency > 0
	if ch.Before != nil && !isSlow && now.Sub(a.lastWrite) > 3*interval {
		h.resumedAt = now.Add(-2 * interval)
	}
	a.lastWrite = now

	if ch.After != ch.Before && (ch.Before == nil || ch.Before.Proxy.Generation != ch.After.Proxy.Generation) {
		h.reroutedAt = now
	}
	for _, info := range ch.Keepers {
		h.reportedAt[info.UID] = now
		h.lastInfos[info.UID] = *info
	}
	for _, info := range ch.Proxies {
		h.leases[info.UID] = proxyLease{a.proxies[info.UID], info.Generation, now.Add(cmp.Or(info.Lease, info.ProxyTimeout))}
	}
}

// Snapshot returns what the store would answer a sentinel now.
func (a *Auditor) Snapshot() Snapshot {
	state := a.w.Store.State()
	s := Snapshot{
		history:    a.history,
		at:         time.Now(),
		view:       state.View,
		operations: state.Operations,
		leader:     a.w.Store.Leader(),
	}
	s.reportedAt = maps.Clone(s.reportedAt)
	s.lastInfos = maps.Clone(s.lastInfos)
	s.leases = maps.Clone(s.leases)
	return s
}

// CheckRead must be called when a sentinel receives a snapshot. It checks that nothing is overdue.
func (a *Auditor) CheckRead(p *world.Process, s Snapshot) {
	state := a.sentinels[p]
	continuous := s.follow(&state.read)
	state.read = s

	previous := state.pending
	state.pending = map[string]time.Time{}
	if !continuous || s.leader != p.UID || !isOperational(s.view.Data) {
		return
	}

	for _, duty := range findDuties(&s) {
		since, ok := previous[duty.reason]
		if !ok {
			since = s.at
		}
		state.pending[duty.reason] = since
		if waited := s.at.Sub(since); waited > duty.timeout {
			a.fail(fmt.Sprintf("%s has not acted for %s although %s", p.ID, waited, duty.reason))
		}
	}
}

// CheckWrite must be called when the store accepts a sentinel's update of the cluster data.
func (a *Auditor) CheckWrite(p *world.Process, w world.Write) {
	state := a.sentinels[p]
	if state == nil {
		return // it runs 0.17
	}
	before, after := state.read.view.Data, w.Data
	if !isOperational(before) || !isOperational(after) || before.Cluster.UID != after.Cluster.UID {
		return
	}

	u := &update{Snapshot: &state.read, write: w, before: before, after: after, settings: after.Cluster.Spec.Settings()}
	if err := u.check(); err != nil {
		a.fail(fmt.Sprintf("%s: %v", p.ID, err))
	}
}

func isOperational(cd *cluster.ClusterData) bool {
	return cd != nil && cd.Cluster.Status.Phase == cluster.Normal && cd.Master() != nil
}
