package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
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
		if !d.detector.Keeper(uid).Reports() {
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
		v.Candidates, v.WhyNoCandidate = successors(d)
		v.SwitchoverRefusals, v.UnforcedRefusal = switchover.Refusals(d.members())
	}
	return v, nextWake(d)
}

// successors returns the keepers that could replace the master, the best first, or why there are none.
func successors(d *draft) (keepers []string, whyNone string) {
	switch {
	case storeContradicted(d):
		return nil, "store and data contradict each other"
	case len(d.data.Keepers) == 1:
		return nil, "it is the only keeper"
	}

	c := d.members()
	for _, m := range c.Successors() {
		keepers = append(keepers, m.KeeperUID)
	}
	if len(keepers) == 0 {
		return nil, c.ExplainNoCandidates()
	}
	return keepers, ""
}
