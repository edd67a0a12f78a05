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

// Obstacle is the reason why a switchover is not possible.
type Obstacle struct {
	Why string
	// Temporary is true if waiting may remove the obstacle. For example, a standby seems to lag while its report is older
	// than the master's.
	Temporary bool
}

// Refusals returns the reasons for which a switchover that is requested now would be refused at once.
func Refusals(c *election.Cluster) cluster.SwitchoverRefusals {
	if obstacle := checkCluster(c, true); obstacle != nil {
		return cluster.SwitchoverRefusals{All: obstacle.refusal()}
	}

	byTarget := map[string]string{}
	for _, to := range append(cluster.SortedKeys(c.Data.Keepers), "") {
		_, obstacle := chooseTarget(c, c.Data.TargetOf(c.Master.DB), cluster.OperationArgs{To: to, Force: true})
		if why := obstacle.refusal(); why != "" && to != c.Master.KeeperUID {
			byTarget[to] = why
		}
	}
	return cluster.SwitchoverRefusals{ByTarget: byTarget, Unforced: checkCluster(c, false).refusal()}
}

// refusal returns Why if the obstacle is permanent, and "" if it is temporary or nil.
func (o *Obstacle) refusal() string {
	if o == nil || o.Temporary {
		return ""
	}
	return o.Why
}

func permanent(format string, args ...any) *Obstacle {
	return &Obstacle{Why: fmt.Sprintf(format, args...)}
}

func temporary(format string, args ...any) *Obstacle {
	return &Obstacle{Why: fmt.Sprintf(format, args...), Temporary: true}
}

// chooseTarget returns the standby that takes over from master. It is valid only if there is no obstacle.
func chooseTarget(
	c *election.Cluster, master cluster.OperationTarget, args cluster.OperationArgs,
) (*election.Member, *Obstacle) {
	if master.ClusterUID != c.Data.Cluster.UID || master.DBUID != c.Master.UID {
		return nil, permanent("the master has changed since the request; try again")
	}
	if obstacle := checkCluster(c, args.Force); obstacle != nil {
		return nil, obstacle
	}
	if args.To != "" {
		return c.MemberOf(args.To), checkKeeper(c, args.To)
	}
	if all := targets(c); len(all) > 0 {
		return all[0], nil
	}
	if args.Upstream != nil {
		return nil, nil // a demotion needs no target
	}

	anyStays := slices.ContainsFunc(c.Members, func(m *election.Member) bool {
		return m != c.Master && c.Data.Keepers[m.KeeperUID].Status.Healthy && !m.Leaving
	})
	if !anyStays {
		return nil, permanent("the keepers of all standbys have stopped or are stopping")
	}
	loss, remedy := election.LastResort(c)
	return nil, temporary("no standby can take over; %s", event.WithRemedy(election.ExplainNoCandidates(c)+loss, remedy))
}

// AutomaticTarget returns the target of the switchover for a verdict's Move, or nil if none can start now.
func AutomaticTarget(j *judge.Judge) *election.Member {
	if checkCluster(j.Cluster, false) != nil {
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
	candidates := c.Candidates()
	election.SortByPreference(candidates, c.Master.Keeper.Info.Zone)
	return slices.DeleteFunc(candidates, func(m *election.Member) bool { return len(m.TargetDisqualifiers) > 0 })
}

// checkCluster returns what prevents a switchover to any target, or nil. force ignores slow proxies.
func checkCluster(c *election.Cluster, force bool) *Obstacle {
	master := c.Master
	switch {
	case c.Settings.Role != cluster.RoleMaster || master.DB.Spec.Role != cluster.RoleMaster:
		return permanent("a standby cluster accepts no writes, so it needs no switchover; use stolonctl failkeeper")
	case !c.Routed() || !c.MasterServing():
		// A routed master may just be applying a change, such as other synchronous standbys.
		return &Obstacle{Why: "the master is not ready; see stolonctl status", Temporary: c.Routed()}
	case !master.SupportsSwitchover():
		why := fmt.Sprintf("the master's keeper, %s, doesn't support switchovers (does it run 0.17?); "+
			"use stolonctl failkeeper", master.KeeperUID)
		return &Obstacle{Why: why, Temporary: !master.Keeper.HeartbeatSeen}
	}

	if delay := c.Settings.PGParameters["recovery_min_apply_delay"]; strings.ContainsAny(delay, "123456789") {
		return permanent("recovery_min_apply_delay (%s) delays the replay, and all writes would wait for it; "+
			"set it to 0 first", delay)
	}
	if uid := slowProxy(c); uid != "" && !force {
		return permanent("proxy %s is silent or runs 0.17: its clients would wait until it reads the store again; "+
			"use --force to continue anyway", uid)
	}
	return nil
}

// slowProxy returns a proxy that may have clients and would notice a new route late, or "".
func slowProxy(c *election.Cluster) string {
	d := c.Detector
	for _, uid := range cluster.SortedKeys(d.State.Proxies) {
		p := d.State.Proxies[uid]
		slow := !p.Present || p.IsLegacy() || d.ProxySilent(p)
		if slow && c.Timer.Now <= d.ProxyTimeoutDeadline(p) {
			return uid
		}
	}
	return ""
}

// checkKeeper returns what prevents a switchover to the keeper, or nil.
func checkKeeper(c *election.Cluster, keeperUID string) *Obstacle {
	disqualified := func(description string, mayChange bool) *Obstacle {
		return &Obstacle{Why: fmt.Sprintf("keeper %s can't take over: %s", keeperUID, description), Temporary: mayChange}
	}

	m := c.MemberOf(keeperUID)
	switch needsSync := m != nil && c.Synchronous() && !m.InSync; {
	case c.Data.Keepers[keeperUID] == nil:
		return permanent("keeper %q doesn't exist; stolonctl status lists the keepers", keeperUID)
	case m == nil:
		return permanent("keeper %s has no db", keeperUID)
	case m == c.Master:
		return permanent("keeper %s already has the master", keeperUID)
	case !m.Promotable():
		return disqualified(m.InstanceDisqualifiers().String(), onlyAwaitsConvergence(m))
	case len(m.TargetDisqualifiers) > 0:
		// A new leader doesn't rely on a keeper's protocol before its next heartbeat.
		maySupport := m.SupportsSwitchover() || !m.Keeper.HeartbeatSeen
		return disqualified(c.Describe(m, m.TargetDisqualifiers[0]), maySupport && !m.Leaving)
	case needsSync && !m.CanBeSynchronous:
		return disqualified("started with --can-be-synchronous-replica=false, "+
			"and only synchronous standbys have every commit", false)
	case needsSync: // the standby is being listed; see NextMaster
		return temporary("commits don't wait for the db of keeper %s yet, so it may lack some", m.KeeperUID)
	case !m.Eligible():
		return disqualified(m.Disqualifiers.String(), true)
	}
	return nil
}

// onlyAwaitsConvergence reports whether the standby becomes promotable by applying its generation.
// The sentinel itself gives a standby new generations, such as a second one after its resync.
func onlyAwaitsConvergence(m *election.Member) bool {
	return slices.Equal(m.InstanceDisqualifiers(), election.Reasons{election.NotConverged})
}
