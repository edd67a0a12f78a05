package plan

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/judge"
	"stolon/internal/sentinel/switchover"
)

// Verdicts returns what the leader publishes for "stolonctl status", and when that may change although nothing else
// does (zero for never). Its arguments are those of a call of Next. The verdicts are nil while the store rejects
// writes, because missing heartbeats are no evidence then.
func Verdicts(in Input, state detector.State) (_ *cluster.Verdicts, wake mono.Time) {
	d := newDraft(in, state)
	if d.detector.StoreRejectsWrites() {
		return nil, 0
	}
	recordDBs(d) // the stored positions may be a sleepInterval old

	v := &cluster.Verdicts{}
	for _, uid := range cluster.SortedKeys(d.data.Keepers) {
		if !d.detector.Keeper(uid).IsLive() {
			v.SilentKeepers = append(v.SilentKeepers, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(in.Proxies) {
		if d.detector.ProxySilent(state.Proxies[uid]) {
			v.SilentProxies = append(v.SilentProxies, uid)
		}
	}

	if master := d.data.Master(); master != nil && d.data.Cluster.Status.Phase == cluster.Normal {
		v.Master = master.UID
		c := d.members()
		v.Candidates, v.WhyNoCandidate = successors(d, c)
		if len(v.Candidates) > 0 {
			v.SuccessorWarning = c.FailoverConnections(c.MemberOf(v.Candidates[0])).Outage()
		} else if forced := c.AsReportedByMaster().ForcedSuccessor(); forced != nil && !storeContradicted(d) {
			v.LastResort = forced.KeeperUID
		}
		v.ConnectionsTested = switchover.ConnectionsTested(c, d.records)
		v.SwitchoverRefusals = switchover.Refusals(c)
		v.Reinit = reinitVerdicts(c)
		v.ReportedOutage = in.ReportedOutage(v.SilentKeepers, v.SilentProxies)
		addJudgement(v, d, judge.New(c))

		// The last evidence of service outlasts the master's PostgreSQL by up to failInterval. So a master that is known to
		// be down is not reported as kept, although that evidence would still keep it.
		isDown := v.Outage == cluster.OutageUnreachable || v.Outage == cluster.OutageNotReady
		isSilent := slices.Contains(v.SilentKeepers, master.Spec.KeeperUID)
		v.KeptWithoutKeeper = isSilent && !isDown && isKeptWithoutKeeper(in, state)
	}
	return v, nextWake(d)
}

// addJudgement adds the decision about the master, and whether clients are served.
func addJudgement(v *cluster.Verdicts, d *draft, j *judge.Judge) {
	verdict := feasibleVerdict(d, j)
	v.Cause = string(cmp.Or(verdict.Failure, verdict.Move, verdict.Tolerated))
	v.Waiting = string(cmp.Or(verdict.Delay, verdict.WhyTolerated))
	v.Outage = j.Outage(v.ReportedOutage)
	v.NeedsOperator = j.NeedsOperator(v.Outage, verdict) || (v.Outage != cluster.NoOutage && storeContradicted(d))
}

// isKeptWithoutKeeper reports whether the master would stay if its keeper had been silent for failInterval.
func isKeptWithoutKeeper(in Input, state detector.State) bool {
	d := newDraft(in, state)
	recordKeepers(d)
	d.keeperOf(d.data.Master()).Status.Healthy = false
	recordDBs(d)
	return judge.New(d.members()).Verdict().Delay == judge.ServesWithoutKeeper
}

// successors returns the keepers that could replace the master, the best first, or why there are none.
func successors(d *draft, c *election.Cluster) (keepers []string, whyNone string) {
	switch {
	case storeContradicted(d):
		return nil, "store and data contradict each other"
	case len(d.data.Keepers) == 1:
		return nil, "it is the only keeper"
	}

	for _, m := range c.Successors() {
		keepers = append(keepers, m.KeeperUID)
	}
	if len(keepers) == 0 {
		return nil, election.ExplainNoCandidates(c.AsReportedByMaster())
	}
	return keepers, ""
}
