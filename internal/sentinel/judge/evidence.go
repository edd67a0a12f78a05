package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// finding is what a process has observed of the master. Its value completes the sentence "The observer reported that".
type finding string

const (
	// Findings of the master's keeper.
	running      finding = "PostgreSQL was running"
	unwritable   finding = "a disk of PostgreSQL could not be written"
	crashed      finding = "PostgreSQL had crashed"
	notAnswering finding = "PostgreSQL did not answer"
	stopped      finding = "it was stopped normally"

	// Findings of a standby's keeper, or a proxy.
	streaming    finding = "its connection to the master was open"
	disconnected finding = "it received nothing from the master"
	admitted     finding = "the master accepted new clients"
	rejected     finding = "the master rejected new clients"
	unreachable  finding = "it could not reach the master"
	refused      finding = "the master's address refused its connections"
)

// observation is one row of the evidence.
type observation struct {
	observer string
	finding  finding
	// since is when the finding was first reported, or zero if that time is not tracked. at is when the finding was last
	// observed.
	since, at mono.Time
	// current is false if the observer's next heartbeat is overdue.
	current bool
}

// evidence is what each process last observed of the master (protocol.md F1). A process that has reported nothing
// has no row.
type evidence struct {
	keeper   observation            // of the master's own keeper
	standbys map[string]observation // by DB UID
	proxies  []observation          // sorted by the proxies' UIDs
	// servedWithoutStore is true if a proxy that doesn't report to the store has stated, in a request for a grant, that
	// it serves clients.
	servedWithoutStore bool
	// awaitsProbe is true if a proxy has no row only because it has not probed the master yet.
	awaitsProbe bool
}

// gatherEvidence returns the observations of the master's keeper, the standbys' keepers and the proxies.
func gatherEvidence(c *election.Cluster) evidence {
	e := evidence{keeper: keeperRow(c), standbys: map[string]observation{}}
	for _, m := range c.Members {
		if m != c.Master && m.Keeper.HeartbeatSeen {
			e.standbys[m.UID] = standbyRow(c, m)
		}
	}

	e.awaitsProbe = c.Detector.AwaitsProbe(c.Master.UID)
	proxies := probeRows(c)
	// Any reader of the store can forge a proxy's claim, and could so keep a dead master in place. So the claims are
	// ignored while the master's address refuses the standbys' connections.
	if !refusesStandbys(c, e) {
		claims := claimRows(c)
		maps.Copy(proxies, claims)
		e.servedWithoutStore = len(claims) > 0
	}
	for _, uid := range cluster.SortedKeys(proxies) {
		e.proxies = append(e.proxies, proxies[uid])
	}
	return e
}

// probeRows returns the result of each proxy's last probe of the master, by the proxy's UID.
func probeRows(c *election.Cluster) map[string]observation {
	findings := map[cluster.ProbeResult]finding{
		cluster.ProbeAdmitted: admitted, cluster.ProbeRejected: rejected, cluster.ProbeFailed: unreachable,
	}

	rows := map[string]observation{}
	for uid, p := range c.Detector.State.Proxies {
		if p.HeartbeatSeen && p.Info.Probe.DB == c.Master.UID {
			rows[uid] = observation{
				observer: "proxy " + uid, finding: findings[p.Info.Probe.Result],
				since: p.Probe.Since, at: p.HeartbeatAt.Add(-p.Info.Probe.Age), current: !c.Detector.ProxySilent(p),
			}
		}
	}
	return rows
}

// claimRows returns a row for each proxy that serves clients without the store, by the proxy's UID.
//
// Such a proxy can't publish its probes. But it claims in its requests for grants that it serves clients, and the
// keepers publish that. The claim counts only while the proxy's own heartbeats are overdue.
func claimRows(c *election.Cluster) map[string]observation {
	rows := map[string]observation{}
	for _, m := range c.Members {
		for _, uid := range m.Keeper.Info.ServingProxies {
			if m.Liveness.IsLive() && !c.Detector.ProxyIsLive(uid) {
				observer := "proxy " + uid + " through keeper " + m.KeeperUID
				rows[uid] = observation{observer: observer, finding: admitted, at: m.Keeper.HeartbeatAt, current: true}
			}
		}
	}
	return rows
}

// keeperRow returns what the master's keeper has last reported.
func keeperRow(c *election.Cluster) observation {
	m := c.Master
	row := observation{observer: "its keeper", finding: running, since: m.Observed.Failing.Since, at: m.Keeper.HeartbeatAt}
	switch {
	case m.Keeper.Info.Stopping:
		row.finding = stopped
		row.since = row.at
	case m.Service.Crashed:
		row.finding = crashed
		row.since = m.Observed.Crashes.Since
	case !m.ReportedHealthy():
		row.finding = notAnswering
	case m.Service.Disk != "":
		row.finding = unwritable
		row.since = m.Observed.DiskUnwritable.Since
	}
	return row
}

// standbyRow returns what the keeper of m has last reported about its connection to the master.
func standbyRow(c *election.Cluster, m *election.Member) observation {
	row := observation{observer: "standby " + m.KeeperUID, finding: streaming, at: m.Keeper.HeartbeatAt}
	row.current = m.Liveness.IsLive()
	switch {
	case m.Keeper.Info.Unreachable == c.Master.UID:
		row.finding = unreachable
		if m.Keeper.Info.Refused {
			row.finding = refused
		}
	case !m.Streaming:
		row.finding = disconnected
		row.since = max(m.Observed.NoReceiver.Since, m.Observed.Failing.Since)
	}
	return row
}

// cannotReachMaster reports whether the keeper of that standby could not reach the master when it last reported.
func (e evidence) cannotReachMaster(uid string) bool {
	return e.standbys[uid].finding == unreachable || e.standbys[uid].finding == refused
}

// refusesStandbys reports whether no PostgreSQL listens at the master's address, according to the standbys' keepers.
func refusesStandbys(c *election.Cluster, e evidence) bool {
	// Every cause of a suspicion except silence means that the master has closed or refused connections.
	if c.Detector.Suspected(c.Master.DB) && c.Detector.State.Suspicion.Cause != cluster.CauseSilent {
		return true
	}

	anyFinds := func(f finding) bool {
		return slices.ContainsFunc(c.Members, func(m *election.Member) bool {
			return e.standbys[m.UID].current && e.standbys[m.UID].finding == f
		})
	}
	return anyFinds(refused) && !anyFinds(streaming)
}

// currentProxies returns the rows of the proxies that report.
func (e evidence) currentProxies() []observation {
	return slices.DeleteFunc(slices.Clone(e.proxies), func(p observation) bool { return !p.current })
}

// noProxyReaches returns the condition that proxies report, and none of them reaches the master. It never holds while a
// proxy has yet to probe, because that may be the only one that reaches the master.
func (e evidence) noProxyReaches() (condition detector.Condition) {
	if e.awaitsProbe {
		return detector.Condition{}
	}
	for _, p := range e.currentProxies() {
		if p.finding != unreachable {
			return detector.Condition{}
		}
		condition = detector.Condition{Active: true, Since: max(condition.Since, p.since)}
	}
	return condition
}

// FailureEvidence returns the evidence about a failed master for the history.
func (j *Judge) FailureEvidence() *event.Evidence {
	master := j.Master
	result := &event.Evidence{Stopped: j.evidence.keeper.finding == stopped && master.Keeper.HeartbeatSeen}
	add := func(format string, args ...any) { result.Facts = append(result.Facts, fmt.Sprintf(format, args...)) }
	age := func(t mono.Time) time.Duration { return max(0, j.Timer.Now.Sub(t)).Round(time.Millisecond) }
	addRow := func(o observation) { add("%s reported %s earlier that %s", o.observer, age(o.at), o.finding) }

	var blocked bool
	if master.Keeper.HeartbeatSeen {
		var servedUntil mono.Time
		servedUntil, blocked = j.servedUntil(j.evidence.keeper)
		result.LastHealthy = j.Timer.WallAt(servedUntil)
		addRow(j.evidence.keeper)
	} else { // the keeper may have died long before this sentinel started
		times := []time.Time{master.Keeper.Info.Published, j.Data.Keepers[master.KeeperUID].Status.LastHealthyTime}
		result.LastHealthy = slices.MaxFunc(times, time.Time.Compare)
		add("its keeper had not reported for at least %s", age(j.evidence.keeper.at))
	}
	if r := master.Report; r != nil && r.StartFailures > 0 {
		// The number is no fact: a keeper that won't attempt a start reports cluster.MaxStartFailures.
		add("PostgreSQL could not be started: %s", cmp.Or(r.StartError, "see its log"))
	}

	if s := j.Detector.State.Suspicion; j.Detector.Suspected(master.DB) {
		lostAt := s.ConfirmedAt.Add(-s.Lost)
		add("keeper %s had lost contact with it %s earlier (%s), and no process refuted its %d suspicions",
			s.Keeper, age(lostAt), s.Cause, s.Count)

		// After a power failure, a keeper only knows that the master has been down since its own start, so lostAt is too
		// late. That is ruled out if this sentinel has seen the master's keeper alive, or the suspecting process has itself
		// reached the master.
		read := j.Detector.State.Keepers[s.Keeper].Info.MasterPosition
		wasSeenAlive := master.Keeper.HeartbeatSeen || (read != nil && !read.Inherited)
		if wasSeenAlive && !blocked {
			result.Lost = j.Timer.WallAt(lostAt)
		}
	}

	for _, p := range j.evidence.proxies {
		addRow(p)
	}
	for _, uid := range cluster.SortedKeys(j.evidence.standbys) {
		if j.Member(uid).Report != nil {
			addRow(j.evidence.standbys[uid])
		}
	}
	return result.Bounded()
}

// servedUntil returns until when clients are known to have been able to commit. blocked is true if commits have been
// waiting since that time.
func (j *Judge) servedUntil(keeper observation) (until mono.Time, blocked bool) {
	if report := j.Master.Report; report != nil {
		if commit := report.Stages.Get(cluster.StageCommit); commit.State == cluster.Stalled {
			return keeper.at.Add(-commit.Idle), true
		}
	}
	if keeper.finding != running {
		return min(keeper.at, keeper.since), false
	}
	service := j.Detector.State.Service
	return cmp.Or(max(service.AdmittedAt, service.ServedAt), keeper.at), false
}
