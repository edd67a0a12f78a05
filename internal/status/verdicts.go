package status

import (
	"slices"
	"time"
)

// Verdicts says whether a report has the verdicts of the leading sentinel. Without them it names no successor, and a
// process is silent only if its info has expired or the cluster data says so.
type Verdicts string

// The values of Verdicts.
const (
	Current       Verdicts = "current"
	Pending       Verdicts = "pending"     // the leader or the master has just changed
	Unsupported   Verdicts = "unsupported" // the leader runs 0.17
	Leaderless    Verdicts = "missing"     // no sentinel is leading
	Unpublishable Verdicts = "outdated"    // the store accepts no writes
)

// Explanation says why the verdicts are not current, or returns "" if they are.
func (v Verdicts) Explanation() string {
	switch v {
	case Pending:
		return "the leading sentinel has not published its verdicts yet"
	case Unsupported:
		return "the leading sentinel runs 0.17, which publishes no verdicts"
	case Leaderless:
		return "no sentinel is leading"
	case Unpublishable:
		return "no process writes to the store"
	}
	return ""
}

func (b *builder) stateOfVerdicts() Verdicts {
	leader, published := b.Sentinels[b.Leader]
	switch {
	case b.isOverdue(b.SinceLastWrite) && b.isOverdue(b.newestHeartbeatAge()):
		return Unpublishable
	case b.Leader == "":
		return Leaderless
	case published && leader.Protocol.IsLegacy():
		return Unsupported
	case leader.Verdicts == nil, b.isInitialized() && leader.Verdicts.Master != b.master.UID:
		return Pending
	}
	return Current
}

// isOverdue reports whether the store should have had a write within that time. The leader writes if no other process
// does.
func (b *builder) isOverdue(age time.Duration) bool {
	interval := b.settings.SleepInterval.Duration
	return age > interval+max(time.Second, interval/5)
}

// newestHeartbeatAge returns the lowest age of all heartbeats, or 0 if none has a time.
func (b *builder) newestHeartbeatAge() time.Duration {
	var times []time.Time
	for _, info := range b.Keepers {
		times = append(times, info.Published)
	}
	for _, info := range b.Sentinels {
		times = append(times, info.Published)
	}
	for _, info := range b.Proxies {
		times = append(times, info.Published)
	}

	if len(times) == 0 {
		return 0
	}
	return b.age(slices.MaxFunc(times, time.Time.Compare)).Duration()
}

// age returns the time since an instant on another machine's clock, or nil if that is zero.
func (b *builder) age(t time.Time) *Seconds {
	if t.IsZero() {
		return nil
	}
	return seconds(max(0, b.Now.Sub(t)))
}
