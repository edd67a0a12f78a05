package plan

import (
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
)

// farLag exceeds every limit on lag, in bytes.
const farLag = 20 << 20

// variation changes one thing about a T. See TestSituations.
type variation[T any] struct {
	name  string
	apply func(*T)
}

// variations returns all variations of a situation.
func variations(in Input, state detector.State) []variation[situation] {
	all := slices.Concat(
		generalVariations,
		recordVariations("election", func(s *situation) **cluster.ElectionRecord { return &s.in.Election }, ofElection),
		recordVariations("switchover", func(s *situation) **cluster.Switchover { return &s.in.Switchover }, ofSwitchover),
		requestVariations(),
	)
	for _, v := range ofSpec {
		all = append(all, variation[situation]{v.name, func(s *situation) { v.apply(s.in.Data.Cluster.Spec) }})
	}

	for _, uid := range cluster.SortedKeys(in.Data.DBs) {
		for _, v := range ofReport {
			all = append(all, nodeVariation(uid, v.name, func(n *node) { n.editReport(v.apply) }))
		}
		for _, v := range ofNode {
			all = append(all, nodeVariation(uid, v.name, v.apply))
		}
	}

	for _, uid := range cluster.SortedKeys(state.Proxies) {
		for _, v := range ofProxy {
			all = append(all, variation[situation]{uid + " " + v.name, func(s *situation) {
				p := proxy{ProxyObservation: s.state.Proxies[uid], in: &s.in}
				v.apply(&p)
				s.state.Proxies[uid] = p.ProxyObservation
			}})
		}
	}
	return all
}

// recordVariations returns the variation that removes a record, and those that edit it if it exists.
func recordVariations[T any](name string, field func(*situation) **T, edits []variation[T]) []variation[situation] {
	all := []variation[situation]{{"no " + name, func(s *situation) { *field(s) = nil }}}
	for _, edit := range edits {
		all = append(all, variation[situation]{name + " " + edit.name, func(s *situation) {
			if record := field(s); *record != nil {
				*record = new(**record)
				edit.apply(*record)
			}
		}})
	}
	return all
}

// requestVariations is recordVariations for the operation that requests a switchover.
func requestVariations() []variation[situation] {
	all := []variation[situation]{{"no request", func(s *situation) {
		s.in.Records = s.in.Clone()
		delete(s.in.Operations, cluster.OpSwitchover)
	}}}
	for _, edit := range ofRequest {
		all = append(all, variation[situation]{"request " + edit.name, func(s *situation) {
			if op := s.in.Operation(cluster.OpSwitchover); op != nil {
				edit.apply(op)
				s.in.Records = s.in.Clone()
				s.in.Operations[op.Kind] = *op
			}
		}})
	}
	return all
}

// node is one DB of a situation, with the evidence about it and its keeper.
type node struct {
	*situation
	db       *cluster.DB
	status   *cluster.KeeperStatus
	keeper   detector.KeeperObservation
	observed detector.DBObservation
}

func nodeVariation(uid, name string, apply func(*node)) variation[situation] {
	return variation[situation]{uid + " " + name, func(s *situation) {
		db := s.in.Data.DBs[uid]
		keeper := db.Spec.KeeperUID
		n := node{s, db, &s.in.Data.Keepers[keeper].Status, s.state.Keepers[keeper], s.state.DBs[uid]}
		apply(&n)
		s.state.Keepers[keeper], s.state.DBs[uid] = n.keeper, n.observed
	}}
}

func (n *node) editReport(edit func(*cluster.PostgresState)) {
	if n.keeper.Info.PostgresState == nil {
		return
	}
	report := *n.keeper.Info.PostgresState
	edit(&report)
	n.keeper.Info.PostgresState = &report
	if n.observed.LastHealthy != nil && report.Healthy {
		n.observed.LastHealthy = &report
	}
}

func (n *node) editProgress(edit func(*cluster.SwitchoverProgress)) {
	if h := n.keeper.Info.SwitchoverProgress; h != nil {
		n.keeper.Info.SwitchoverProgress = new(*h)
		edit(n.keeper.Info.SwitchoverProgress)
	}
}

// proxy is one proxy of a situation.
type proxy struct {
	detector.ProxyObservation
	in *Input
}

// move shifts the reported position. A keeper of 0.17 reports no replay position.
func move(bytes int64) func(*cluster.PostgresState) {
	return func(r *cluster.PostgresState) {
		r.XLogPos += wal.LSN(bytes)
		if r.ReplayPos != 0 {
			r.ReplayPos += wal.LSN(bytes)
		}
	}
}

var ofReport = []variation[cluster.PostgresState]{
	{"of another db", func(r *cluster.PostgresState) { r.UID = "another" }},
	{"unhealthy", func(r *cluster.PostgresState) { r.Healthy = false }},
	{"with failed starts", func(r *cluster.PostgresState) { r.Healthy, r.StartFailures = false, 2 }},
	{"primary or not", func(r *cluster.PostgresState) { r.Primary = !r.Primary }},
	{"of another system", func(r *cluster.PostgresState) { r.SystemID = "another" }},
	{"on the next timeline", func(r *cluster.PostgresState) {
		entry := cluster.TimelineHistory{TimelineID: r.TimelineID, SwitchPoint: r.XLogPos - 1}
		r.TimelineID, r.TimelinesHistory = r.TimelineID+1, append(slices.Clone(r.TimelinesHistory), entry)
	}},
	{"on the previous timeline", func(r *cluster.PostgresState) {
		r.TimelineID, r.TimelinesHistory = r.TimelineID-1, nil
	}},
	{"a byte ahead", move(1)},
	{"a byte behind", move(-1)},
	{"far ahead", move(farLag)},
	{"recovering", func(r *cluster.PostgresState) { r.ReplayPos = 0 }},
	{"with WAL to replay", func(r *cluster.PostgresState) { r.ReplayPos -= 2 }},
	{"receiving or not", func(r *cluster.PostgresState) { r.ReceiverUp = !r.ReceiverUp }},
	{"of the previous generation", func(r *cluster.PostgresState) { r.Generation-- }},
	{"of a later generation", func(r *cluster.PostgresState) { r.Generation++ }},
	{"sampled under the previous list", func(r *cluster.PostgresState) { r.SyncGeneration-- }},
	{"with none in sync", func(r *cluster.PostgresState) { r.SynchronousStandbys = nil }},
	{"with unverified standbys", func(r *cluster.PostgresState) { r.UnverifiedStandbys = r.SynchronousStandbys }},
	{"needs a resync", func(r *cluster.PostgresState) { r.NeedsResync = true }},
	{"login rejected", func(r *cluster.PostgresState) { r.Healthy, r.Login.Failure = false, "rejected" }},
}

var ofNode = []variation[node]{
	{"unreported", func(n *node) { n.keeper.Info.PostgresState = nil }},
	{"of 0.17", func(n *node) { n.keeper.Info.Protocol, n.observed.Replay.Position = cluster.LegacyProtocol, 0 }},
	{"silent", func(n *node) { n.keeper.HeartbeatAt = 0 }},
	{"without a heartbeat", func(n *node) { n.keeper.HeartbeatSeen = false }},
	{"silent since the fence", func(n *node) { n.keeper.HeartbeatAt = n.state.Route.Since - 1 }},
	{"with a new heartbeat", func(n *node) {
		n.keeper.HeartbeatAt, n.keeper.HeartbeatSeen = n.in.Now, true
	}},
	{"dead", func(n *node) { n.status.DiedAfter = n.keeper.Info.InfoUID }},
	{"stopping", func(n *node) { n.keeper.Info.Stopping = true }},
	{"draining", func(n *node) { n.keeper.Info.Draining = true }},
	{"in downtime", func(n *node) { n.keeper.Info.Downtime = "restart" }},
	{"of another process", func(n *node) { n.keeper.Info.BootUUID = "another" }},
	{"never master", func(n *node) { n.keeper.Info.CanBeMaster, n.status.CanBeMaster = new(false), new(false) }},
	{"never synchronous", func(n *node) {
		n.keeper.Info.CanBeSynchronousReplica, n.status.CanBeSynchronousReplica = new(false), new(false)
	}},
	{"failed by an operator", func(n *node) { n.status.ForceFail = true }},
	{"stopped or not", func(n *node) {
		n.editProgress(func(h *cluster.SwitchoverProgress) { h.Stopped, h.Position = !h.Stopped, 1000 })
	}},
	{"stopped elsewhere", func(n *node) { n.editProgress(func(h *cluster.SwitchoverProgress) { h.Position++ }) }},
	{"of an earlier attempt",
		func(n *node) { n.editProgress(func(h *cluster.SwitchoverProgress) { h.Attempt = "earlier" }) }},
	{"failing for long", func(n *node) { n.observed.Failing = detector.Condition{Active: true} }},
	{"failing just now", func(n *node) { n.observed.Failing = detector.Condition{Active: true, Since: n.in.Now} }},
	{"disconnected", func(n *node) { n.observed.NoReceiver = detector.Condition{Active: true} }},
	{"missing", func(n *node) { n.observed.NoSender = detector.Condition{Active: true} }},
	{"missing just now", func(n *node) { n.observed.NoSender = detector.Condition{Active: true, Since: n.in.Now} }},
	{"not converged in time", func(n *node) { n.db.Generation, n.observed.Generation.Since = n.db.Generation+1, 0 }},
	{"with a new generation", func(n *node) {
		n.db.Generation, n.observed.Generation.Since = n.db.Generation+1, n.in.Now
	}},
	{"without a first generation", func(n *node) {
		n.db.Status.CurrentGeneration = 0
		n.keeper.Info.PostgresState, n.observed.LastHealthy = nil, nil
	}},
	{"recorded as unhealthy", func(n *node) { n.db.Status.Healthy = false }},
	{"with lost WAL", func(n *node) {
		replayed := map[string]cluster.Replayed{}
		maps.Copy(replayed, n.in.Replayed.DBs)
		replayed[n.db.UID] = cluster.Replayed{Position: 900, LostFrom: 1 << 40, Losses: 1}
		n.in.Replayed.DBs = replayed
	}},
	{"forked", func(n *node) { n.in.Forked[n.db.UID] = "successor" }},
	{"removed", func(n *node) { delete(n.in.Data.DBs, n.db.UID) }},
}

var ofProxy = []variation[proxy]{
	{"behind", func(p *proxy) { p.Info.Generation = 1 }},
	{"up to date", func(p *proxy) { p.Info.Generation = p.in.Data.Proxy.Generation }},
	{"removed", func(p *proxy) { p.Present = false }},
	{"removed long ago", func(p *proxy) { p.Present, p.HeartbeatAt = false, 0 }},
	{"of 0.17", func(p *proxy) { p.Info.Protocol = cluster.LegacyProtocol }},
	{"of 0.17 and behind", func(p *proxy) { p.Info.Protocol, p.Info.Generation = cluster.LegacyProtocol, 1 }},
	{"silent", func(p *proxy) { p.HeartbeatAt = p.in.Now.Add(-10 * time.Second) }},
	{"without a heartbeat", func(p *proxy) { p.HeartbeatSeen = false }},
	{"never seen", func(p *proxy) { p.ProxyObservation = detector.ProxyObservation{HeartbeatAt: p.in.Now} }},
	{"can't reach the master", func(p *proxy) {
		p.Info.Probe = cluster.Probe{DB: p.in.Data.Cluster.Status.Master, Result: cluster.ProbeFailed}
	}},
}

var generalVariations = []variation[situation]{
	{"300ms later", func(s *situation) { s.in.Now = s.in.Now.Add(300 * time.Millisecond) }},
	{"5s later", func(s *situation) { s.in.Now = s.in.Now.Add(5 * time.Second) }},
	{"a minute later", func(s *situation) { s.in.Now = s.in.Now.Add(time.Minute) }},
	{"route changed just now", func(s *situation) { s.state.Route.Since = s.in.Now }},
	{"route changed long ago", func(s *situation) { s.state.Route.Since = 1 }},
	{"another route", func(s *situation) { s.in.Data.Proxy.Generation++ }},
	{"routed elsewhere", func(s *situation) { s.in.Data.Proxy.Spec.MasterDBUID = "another" }},
	{"fenced", func(s *situation) { s.in.Data.Proxy.Spec.MasterDBUID = "" }},
	{"no writes", func(s *situation) { s.state.Store.LastWrite = 1 }},
	{"new leader", func(s *situation) { s.in.NewLeader = true }},
	{"no last route", func(s *situation) { s.in.LastRoute = nil }},
	{"not suspected", func(s *situation) { s.state.Suspicion = detector.SuspicionObservation{} }},
	{"suspected", func(s *situation) { s.state.Suspicion.DB = s.in.Data.Cluster.Status.Master }},
}

var ofElection = []variation[cluster.ElectionRecord]{
	{"of another cluster", func(r *cluster.ElectionRecord) { r.ClusterUID = "another" }},
	{"of another db", func(r *cluster.ElectionRecord) { r.DB = "another" }},
	{"of another generation", func(r *cluster.ElectionRecord) { r.Generation-- }},
	{"without standbys", func(r *cluster.ElectionRecord) { r.SynchronousStandbys = nil }},
	{"with another standby", func(r *cluster.ElectionRecord) {
		r.SynchronousStandbys = append([]string{"another"}, r.SynchronousStandbys...)
	}},
	{"from another timeline", func(r *cluster.ElectionRecord) { r.Timeline++ }},
	{"from the previous timeline", func(r *cluster.ElectionRecord) { r.Timeline-- }},
	{"after another master", func(r *cluster.ElectionRecord) { r.Previous = "another" }},
	{"routed or not", func(r *cluster.ElectionRecord) { r.Routed = !r.Routed }},
	{"under another route", func(r *cluster.ElectionRecord) { r.Route++ }},
	{"with all fenced or not", func(r *cluster.ElectionRecord) { r.AllFenced = !r.AllFenced }},
	{"with the old master down or not", func(r *cluster.ElectionRecord) {
		if r.PreviousDown() {
			r.PreviousKeeper = ""
		} else {
			r.PreviousKeeper = "another"
		}
	}},
}

var ofSwitchover = []variation[cluster.Switchover]{
	{"of another cluster", func(s *cluster.Switchover) { s.ClusterUID = "another" }},
	{"from another master", func(s *cluster.Switchover) { s.Master = "another" }},
	{"to an unknown target", func(s *cluster.Switchover) { s.Target = "another" }},
	{"to the master", func(s *cluster.Switchover) { s.Target = s.Master }},
	{"preparing", func(s *cluster.Switchover) { s.Phase = cluster.Preparing }},
	{"stopping", func(s *cluster.Switchover) { s.Phase = cluster.Stopping }},
	{"shipping", func(s *cluster.Switchover) { s.Phase = cluster.Replaying }},
	{"electing", func(s *cluster.Switchover) { s.Phase = cluster.Electing }},
	{"rolling back", func(s *cluster.Switchover) { s.Phase = cluster.RollingBack }},
	{"of a failed master or not", func(s *cluster.Switchover) {
		if s.Purpose == cluster.ForFailover {
			s.Purpose = cluster.ForSwitchover
		} else {
			s.Purpose = cluster.ForFailover
		}
	}},
	{"at another position", func(s *cluster.Switchover) { s.Position++ }},
	{"at a later position", func(s *cluster.Switchover) { s.Position += farLag }},
}

var ofRequest = []variation[cluster.Operation]{
	{"of another cluster", func(r *cluster.Operation) { r.Target.ClusterUID = "another" }},
	{"from another master", func(r *cluster.Operation) { r.Target.DBUID = "another" }},
	{"with another ID", func(r *cluster.Operation) { r.ID = "another" }},
	{"to an unknown target", func(r *cluster.Operation) { r.Args.To = "another" }},
	{"to k1", func(r *cluster.Operation) { r.Args.To = "k1" }},
	{"to k3", func(r *cluster.Operation) { r.Args.To = "k3" }},
	{"with force", func(r *cluster.Operation) { r.Args.Force = true }},
}

var ofSpec = []variation[cluster.Spec]{
	{"synchronous or not", func(s *cluster.Spec) { s.SynchronousReplication = new(!s.Settings().SynchronousReplication) }},
	{"no minimum", func(s *cluster.Spec) { s.MinSynchronousStandbys = new(uint16) }},
	{"two at least", func(s *cluster.Spec) {
		s.MinSynchronousStandbys, s.MaxSynchronousStandbys = new(uint16(2)), new(uint16(2))
	}},
	{"two at most", func(s *cluster.Spec) { s.MaxSynchronousStandbys = new(uint16(2)) }},
	{"one standby only", func(s *cluster.Spec) { s.MaxStandbysPerSender = new(uint16(1)) }},
	{"no lag", func(s *cluster.Spec) { s.MaxStandbyLag = new(uint32) }},
	{"a standby cluster", func(s *cluster.Spec) {
		s.Role, s.StandbyConfig = new(cluster.RoleStandby), &cluster.StandbyConfig{}
	}},
	{"delayed replay", func(s *cluster.Spec) { s.PGParameters = map[string]string{"recovery_min_apply_delay": "1h"} }},
	{"no fast failover", func(s *cluster.Spec) { s.FastFailover = new(false) }},
}
