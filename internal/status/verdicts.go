package status

import (
	"slices"
	"time"

	"stolon/internal/cluster"
)

// Verdicts says whether a status has the current verdicts of the leading sentinel, or why it doesn't. A status without
// them names no successor, and its condition is what the heartbeats state. A process then counts as silent only if its
// info has expired or is overdue, or if the leader's last verdicts say so.
type Verdicts string

// The values of Verdicts.
const (
	Current       Verdicts = "current"
	Pending       Verdicts = "pending"     // the leader, the master or its service has just changed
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

// Note warns the reader of a status without current verdicts. It returns "" if they are current.
func (v Verdicts) Note() string {
	if v == Current || v == "" {
		return ""
	}
	return "There is no current verdict: " + v.Explanation() + ". This is what the last heartbeats show, " +
		"so a process that was last seen long ago may have failed."
}

// readVerdicts sets b.verdicts to the verdicts in the leader's heartbeat if they are current, and otherwise to what the
// heartbeats of all processes state (protocol.md F4). It records the choice in the status.
func (b *builder) readVerdicts() {
	published := valueOrZero(b.Sentinels[b.Leader].Verdicts)

	// Which processes are silent doesn't depend on the master, so these lists are used even if the other verdicts are
	// outdated.
	b.verdicts = cluster.Verdicts{SilentKeepers: published.SilentKeepers, SilentProxies: published.SilentProxies}
	b.addOverdueProcesses()
	if b.isInitialized() {
		outage := b.ReportedOutage(b.verdicts.SilentKeepers, b.verdicts.SilentProxies)
		b.verdicts.Master, b.verdicts.ReportedOutage, b.verdicts.Outage = b.master.UID, outage, outage
	}
	isOutdated := published.Master != b.verdicts.Master || published.ReportedOutage != b.verdicts.ReportedOutage

	switch leader, hasInfo := b.Sentinels[b.Leader]; {
	case b.isOverdue(b.SinceLastWrite) && b.isOverdue(b.newestHeartbeatAge()):
		b.status.Verdicts = Unpublishable
		b.status.MayBeSilent = nil
		b.verdicts.SilentKeepers = cluster.SortedKeys(b.Keepers)
		b.verdicts.SilentProxies = cluster.SortedKeys(b.Proxies)
	case b.Leader == "":
		b.status.Verdicts = Leaderless
	case hasInfo && !leader.Protocol.IsExtended():
		b.status.Verdicts = Unsupported
	case leader.Verdicts == nil, b.isInitialized() && isOutdated:
		b.status.Verdicts = Pending
	default:
		published.SilentKeepers = b.verdicts.SilentKeepers
		published.SilentProxies = b.verdicts.SilentProxies
		b.status.Verdicts, b.verdicts = Current, published
	}
}

// lateHeartbeats is the age of a heartbeat, in intervals, by which a working leader has called its process silent.
const lateHeartbeats = 3

// addOverdueProcesses adds to the leader's silent processes those that the caller has seen to be silent. A store that
// restarts keeps the infos of dead processes, and a new leader doesn't know their age.
func (b *builder) addOverdueProcesses() {
	newest := b.newestHeartbeatAge()
	add := func(silent *[]string, p Process, published time.Time, interval time.Duration) {
		switch seemsLate := b.age(published).Duration()-newest > lateHeartbeats*interval; {
		case !seemsLate || slices.Contains(*silent, p.UID):
		case exceedsInterval(b.SinceHeartbeat[p], interval):
			*silent = append(slices.Clone(*silent), p.UID)
		default:
			b.status.MayBeSilent = append(b.status.MayBeSilent, p)
		}
	}

	for _, uid := range cluster.SortedKeys(b.Keepers) {
		if info := b.Keepers[uid]; !info.Stopping {
			add(&b.verdicts.SilentKeepers, Process{KindKeeper, uid}, info.Published, b.settings.SleepInterval.Duration)
		}
	}
	for _, uid := range cluster.SortedKeys(b.Proxies) {
		interval := b.settings.ProxyCheckInterval.Duration
		add(&b.verdicts.SilentProxies, Process{KindProxy, uid}, b.Proxies[uid].Published, interval)
	}
}

// allHeartbeatsExpired reports whether no process has an info, although the master's keeper is not known to have ended.
func (b *builder) allHeartbeatsExpired() bool {
	noInfos := len(b.Keepers)+len(b.Sentinels)+len(b.Proxies) == 0 && b.Leader == ""
	if !noInfos || !b.isInitialized() {
		return false
	}
	uid := b.master.Spec.KeeperUID
	return b.Data.Keepers[uid] != nil && b.keeperAbsence(uid) == KeeperSilent
}

// isOverdue reports whether a working store would have had a write within age. The leader writes once per sleepInterval
// if no other process does.
func (b *builder) isOverdue(age time.Duration) bool {
	return exceedsInterval(age, b.settings.SleepInterval.Duration)
}

// exceedsInterval reports whether something that is written once per interval would have been written within age.
func exceedsInterval(age, interval time.Duration) bool {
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

// age returns the time since t, or nil if t is zero. Because t is from another machine's clock, the result is
// approximate.
func (b *builder) age(t time.Time) *Seconds {
	if t.IsZero() {
		return nil
	}
	return seconds(max(0, b.Now.Sub(t)))
}
