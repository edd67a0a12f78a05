package switchover

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/judge"
)

// The arguments of cluster.SwitchoverRefusals.Decisive. With force, it disregards the refusals that --force overrides.
const (
	withForce    = true
	withoutForce = false
)

// Refusals returns the reasons against each switchover that could be requested now.
func Refusals(c *election.Cluster) cluster.RefusalsByTarget {
	c = c.AsReportedByMaster() // a request would wait for the standbys' next reports
	all := cluster.RefusalsByTarget{All: checkCluster(c)}
	if all.All.Describe(cluster.RefusalPermanent) != "" {
		return all
	}

	all.ByTarget = map[string]cluster.SwitchoverRefusals{}
	for _, to := range append(cluster.SortedKeys(c.Data.Keepers), "") {
		target, refusals := checkTarget(c, to)
		refusals = append(refusals, checkSoundness(c, target, cluster.OperationArgs{To: to})...)
		if isTestable(c, target) {
			refusals = append(refusals, checkConnections(c, target, "")...)
		}
		if len(refusals) > 0 && to != c.Master.KeeperUID {
			all.ByTarget[to] = refusals
		}
	}
	return all
}

// UpgradeRefusal returns why the master could not be stopped for an upgrade even after a wait, or "".
func UpgradeRefusal(c *election.Cluster) string {
	_, refusal := chooseTarget(c, cluster.ForUpgrade, c.Data.TargetOf(c.Master.DB), upgradeArgs(""))
	if refusal == nil || refusal.MayPass() {
		return ""
	}
	return refusal.Why
}

// upgradeArgs returns the request with which an upgrade stops the master. Its target is not promoted, so, as for a
// stopping keeper, no RefusalForcible of the target applies.
func upgradeArgs(by string) cluster.OperationArgs {
	return cluster.OperationArgs{By: by, Stopping: true}
}

func refuse(kind cluster.RefusalKind, format string, args ...any) cluster.SwitchoverRefusals {
	return cluster.SwitchoverRefusals{{Kind: kind, Why: fmt.Sprintf(format, args...)}}
}

func permanent(format string, args ...any) cluster.SwitchoverRefusals {
	return refuse(cluster.RefusalPermanent, format, args...)
}

// pendingIf returns the kind of a refusal that is permanent unless it is expected to pass.
func pendingIf(passes bool) cluster.RefusalKind {
	if passes {
		return cluster.RefusalPending
	}
	return cluster.RefusalPermanent
}

// chooseTarget returns the standby that takes over from master. It is valid only if there is no refusal.
func chooseTarget(
	c *election.Cluster, purpose cluster.Purpose, master cluster.OperationTarget, args cluster.OperationArgs,
) (*election.Member, *cluster.SwitchoverRefusal) {
	if master.ClusterUID != c.Data.Cluster.UID || master.DBUID != c.Master.UID {
		return nil, permanent("the master has changed since the request; try again").Decisive(withoutForce)
	}
	if refusal := checkCluster(c).Decisive(withForce); refusal != nil {
		return nil, refusal
	}

	target, refusals := checkTarget(c, args.To)
	// A demotion promotes no standby, so it needs none unless the request names one. If the master is stopping anyway, a
	// target that --force would accept is better than none.
	needsNoTarget := args.Upstream != nil && args.To == ""
	acceptsForcibleTarget := args.Stopping && refusals.Decisive(withForce) == nil
	if needsNoTarget || acceptsForcibleTarget {
		refusals = nil
	}
	if purpose == cluster.ForSwitchover {
		refusals = append(refusals, checkSoundness(c, target, args)...)
	}

	refusal := slices.Concat(checkCluster(c), refusals).Decisive(args.Force)
	choosesSuccessor := args.To == "" && !needsNoTarget && refusesLoss(args)
	if refusal == nil && choosesSuccessor && mayListStandbyWithSlots(c, target) {
		why := cluster.Inventory{LogicalSlots: target.MissingSlots}.Refusal(target.Keeper.Info)
		refusal = &cluster.SwitchoverRefusal{Kind: cluster.RefusalTemporary, Why: why}
	}
	return target, refusal
}

// mayListStandbyWithSlots reports whether the target, which may be nil, lacks a logical failover slot, and another
// standby has them all. Package syncrep soon lists that standby, for example after its turn in a rolling restart.
func mayListStandbyWithSlots(c *election.Cluster, target *election.Member) bool {
	hasSlots := func(m *election.Member) bool { return len(m.MissingSlots) == 0 }
	return target != nil && !hasSlots(target) && slices.ContainsFunc(c.Standbys(election.Ready), hasSlots)
}

// checkTarget returns the member of the keeper, or the best standby if to is "", and the reasons against a switchover
// to it. The member may be nil if there are such reasons.
func checkTarget(c *election.Cluster, to string) (*election.Member, cluster.SwitchoverRefusals) {
	if to == "" {
		all := targets(c)
		if len(all) == 0 {
			return nil, explainNoTarget(c)
		}
		to = all[0].KeeperUID
	}
	return c.MemberOf(to), checkKeeper(c, to)
}

// explainNoTarget returns the refusal of a switchover to the best standby if there is none. It has the reason of each
// standby.
func explainNoTarget(c *election.Cluster) cluster.SwitchoverRefusals {
	standbys := c.Select(func(m *election.Member) bool { return m != c.Master })
	stays := func(m *election.Member) bool { return c.Data.Keepers[m.KeeperUID].Status.Healthy && !m.Leaving }
	switch {
	case len(standbys) == 0:
		return permanent("the cluster has no standby")
	case !slices.ContainsFunc(standbys, stays):
		return permanent("the keepers of all standbys have stopped or are stopping")
	case c.MasterLostCommits():
		_, remedy := election.LastResort(c)
		return refuse(cluster.RefusalTemporary, "no standby can take over; %s",
			event.WithRemedy(election.ExplainNoCandidates(c), remedy))
	}

	kind := cluster.RefusalTemporary
	var reasons []string
	for _, m := range standbys {
		for _, refusal := range checkKeeper(c, m.KeeperUID) {
			reasons = append(reasons, refusal.Why)
			if refusal.Kind == cluster.RefusalPending && m.Eligible() {
				kind = cluster.RefusalPending
			}
		}
	}
	slices.Sort(reasons)
	return refuse(kind, "no standby can take over; %s", strings.Join(reasons, "; "))
}

// AutomaticTarget returns the target of the switchover for a verdict's Move, or nil if none can start now.
func AutomaticTarget(j *judge.Judge) *election.Member {
	if len(checkCluster(j.Cluster)) > 0 {
		return nil
	}
	for _, target := range targets(j.Cluster) {
		if j.CouldServe(target) {
			return target
		}
	}
	return nil
}

// targets returns the standbys that can take over, the preferred one first.
func targets(c *election.Cluster) []*election.Member {
	// Progress doesn't matter: any target replays the last record before it is elected.
	candidates := c.Select((*election.Member).Eligible)
	election.SortByProgress(candidates)
	election.SortByPreference(candidates, c.Master.Keeper.Info.Zone)
	return slices.DeleteFunc(candidates, func(m *election.Member) bool {
		return len(m.TargetDisqualifiers) > 0 || !m.Liveness.IsLive()
	})
}

// checkCluster returns what prevents a switchover to any target, or nil.
func checkCluster(c *election.Cluster) cluster.SwitchoverRefusals {
	master := c.Master
	switch {
	case c.Settings.Role != cluster.RoleMaster || master.DB.Spec.Role != cluster.RoleMaster:
		return permanent("a standby cluster accepts no writes, so it needs no switchover; use stolonctl failkeeper")
	case !c.Routed() || !c.MasterServing():
		// A routed master may just be applying a change, such as other synchronous standbys.
		return refuse(pendingIf(c.Routed()), "the master is not ready; see stolonctl status")
	case !master.SupportsSwitchover():
		return refuse(pendingIf(!master.Keeper.HeartbeatSeen),
			"the master's keeper, %s, doesn't support switchovers (does it run 0.17?); "+
				"use stolonctl failkeeper", master.KeeperUID)
	}

	if delay := c.Settings.ApplyDelay(); delay != "" {
		return permanent("recovery_min_apply_delay (%s) delays the replay, and all writes would wait for it; "+
			"set it to 0 first", delay)
	}
	if uid := slowProxy(c); uid != "" {
		return refuse(cluster.RefusalForcible,
			"proxy %s is silent or runs 0.17: its clients would wait until it reads the store again", uid)
	}
	return nil
}

// slowProxy returns a proxy that may have clients and would notice a new route late, or "".
func slowProxy(c *election.Cluster) string {
	d := c.Detector
	for _, uid := range cluster.SortedKeys(d.State.Proxies) {
		p := d.State.Proxies[uid]
		slow := !p.Present || p.MayBeLegacy() || d.ProxySilent(p)
		mayHaveClients := !c.Timer.Expired(d.ProxyTimeoutDeadline(p))
		if slow && mayHaveClients {
			return uid
		}
	}
	return ""
}

// checkKeeper returns what prevents a switchover to the keeper, or nil.
func checkKeeper(c *election.Cluster, keeperUID string) cluster.SwitchoverRefusals {
	disqualified := func(description string, kind cluster.RefusalKind) cluster.SwitchoverRefusals {
		return refuse(kind, "keeper %s can't take over: %s", keeperUID, description)
	}

	m := c.MemberOf(keeperUID)
	needsSync := m != nil && c.Synchronous() && !m.InSync
	switch {
	case c.Data.Keepers[keeperUID] == nil:
		return permanent("keeper %q doesn't exist; stolonctl status lists the keepers", keeperUID)
	case m == nil:
		return permanent("keeper %s has no standby", keeperUID)
	case m == c.Master:
		return permanent("keeper %s already has the master", keeperUID)
	case onlyAwaitsConvergence(m) && !m.Streaming:
		return disqualified(string(election.NotStreaming), cluster.RefusalTemporary)
	case !m.Promotable():
		return disqualified(m.InstanceDisqualifiers().String(), pendingIf(onlyAwaitsConvergence(m)))
	case m.Leaving:
		return disqualified(string(election.Leaving), cluster.RefusalPermanent)
	case !m.SupportsSwitchover(): // a new leader doesn't rely on a keeper's protocol before its next heartbeat
		return disqualified(string(election.NoSwitchoverSupport), pendingIf(!m.Keeper.HeartbeatSeen))
	case !m.Liveness.IsLive():
		return disqualified("its keeper is silent", cluster.RefusalTemporary)
	case len(m.TargetDisqualifiers) > 0:
		return disqualified(c.Describe(m, m.TargetDisqualifiers[0]), cluster.RefusalTemporary)
	case needsSync && !m.CanBeSynchronous:
		return disqualified("canBeSynchronousReplica or --can-be-synchronous-replica is false, "+
			"and only synchronous standbys have every commit", cluster.RefusalPermanent)
	case needsSync: // the standby is being listed; see NextMaster
		return refuse(cluster.RefusalPending,
			"commits don't wait for the standby of keeper %s yet, so it may lack some", m.KeeperUID)
	case !m.Eligible():
		return disqualified(m.Disqualifiers.String(), cluster.RefusalTemporary)
	}
	return nil
}

// onlyAwaitsConvergence reports whether the standby becomes promotable by applying its generation.
// The sentinel itself gives a standby new generations, such as a second one after its resync.
func onlyAwaitsConvergence(m *election.Member) bool {
	return slices.Equal(m.InstanceDisqualifiers(), election.Reasons{election.NotConverged})
}
