package invariants

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// clusterDataChanged checks a new version of the cluster data. The caller holds mu.
func (c *Checker) clusterDataChanged(ch world.Change) {
	cd := ch.After
	c.w.Trace.Printf("cluster data: %s", summarize(cd))
	c.stats.DataWrites++
	for _, k := range cd.Keepers {
		if _, ok := c.registered[k.Status.BootUUID]; !ok {
			c.registered[k.Status.BootUUID] = time.Now()
		}
	}

	var previous *cluster.DB
	var previousRoute string
	if ch.Before != nil {
		previous, previousRoute = ch.Before.Master(), ch.Before.Proxy.Spec.MasterDBUID
		c.checkIdle(ch.Before, cd)
	}
	if ch.Before != nil && ch.Before.Cluster.UID != cd.Cluster.UID {
		for uid := range c.proxyGenerations {
			c.mayResetProxy[uid] = true
		}
	}

	master, route := cd.Master(), cd.Proxy.Spec.MasterDBUID
	if route == "" && previousRoute != "" {
		c.stats.Fences++
		c.fencedKeeper = previous.Spec.KeeperUID
		c.checkFence(ch)
	}
	if route != "" && route != cd.Cluster.Status.Master {
		c.Failf(SingleRoute, "the proxies are routed to %s, but %s is the master", route, cd.Cluster.Status.Master)
	}
	switch {
	case master == nil:
	case previous == nil:
		c.durability.beginTerm(term{keeper: master.Spec.KeeperUID})
	case previous.UID != master.UID:
		c.checkElection(ch)
	case route != "" && route != previousRoute && c.w.Host(master.Spec.KeeperUID).Instance.State().Running:
		// A refutation may restore the route to a stopped instance that has lost WAL, which K14 won't start.
		c.durability.checkMaster(term{keeper: master.Spec.KeeperUID, lossless: true}, "routed to")
	}

	if master != nil && route != "" && !c.awaitsPromotion(master) {
		c.durability.takeOver(master.Spec.KeeperUID)
	}
	if master != nil {
		c.promotion.update(c.w, previous, master)
		c.checkRestrictions(cd)
	}
	c.durability.syncListChanged(cd)
}

// awaitsPromotion reports whether the elected DB is still a standby. A route to it lets no client commit, so it takes
// over only with its promotion.
func (c *Checker) awaitsPromotion(master *cluster.DB) bool {
	state := c.w.Host(master.Spec.KeeperUID).Instance.State()
	return master.Spec.Role == cluster.RoleMaster && !state.Primary
}

// checkElection checks a change of the cluster data that replaces the master.
func (c *Checker) checkElection(ch world.Change) {
	previous, master := ch.Before.Master(), ch.After.Master()
	keeper := master.Spec.KeeperUID
	s := ch.Switchover
	isSwitchover := s != nil && s.Phase == cluster.Electing && s.Target == master.UID

	if c.maintenance.pauseID != "" {
		c.Failf(NoElectionInPause, "%s was elected while the cluster was paused", keeper)
	}
	if route := ch.Before.Proxy.Spec.MasterDBUID; route != "" {
		c.Failf(ElectionOrder, "%s was elected while the proxies were routed to %s", keeper, route)
	}
	if ch.After.Cluster.Status.Phase == cluster.Normal {
		c.stats.Elections++
		if isSwitchover && c.w.Config.Profile != world.Disturbances {
			c.stats.Switchovers++
		} else if !c.failoverJustified(previous) {
			c.Failf(NoNeedlessFailover, "%s was elected although the master had not failed", keeper)
		}
	}

	if !previous.Spec.SynchronousReplication {
		c.durability.checkLag(keeper, ch.After.Cluster.Spec.Settings())
	}
	c.durability.beginTerm(term{
		keeper:              keeper,
		lossless:            previous.Spec.SynchronousReplication || isSwitchover,
		mayLoseExternalData: c.promotion.incomplete(c.w, previous),
	})
}

// failoverJustified reports whether the run's faults may require a failover at this point. A crash justifies every
// election until clients are routed again, because the first successor may be unable to commit (protocol.md F2).
func (c *Checker) failoverJustified(master *cluster.DB) bool {
	harmless := []world.Profile{world.Transient, world.NearMisses, world.Upgrade, world.Disturbances}
	synchronous := master.Spec.SynchronousReplication
	mayMove := func(keeper string) bool { return c.service.mayMove(keeper, synchronous) }
	crashed := mayMove(master.Spec.KeeperUID) || mayMove(c.fencedKeeper)
	return !slices.Contains(harmless, c.w.Config.Profile) || c.expectations().electionAllowed || crashed
}

// checkRestrictions checks that no db has a role that its keeper's flags exclude.
func (c *Checker) checkRestrictions(cd *cluster.ClusterData) {
	master := cd.Master()
	if master.Spec.KeeperUID == c.w.Config.NeverMaster {
		c.Failf(ElectionOrder, "%s is the master despite --can-be-master=false", master.Spec.KeeperUID)
	}
	for _, uid := range master.Spec.SynchronousStandbys {
		if db := cd.DBs[uid]; db != nil && db.Spec.KeeperUID == c.w.Config.NeverSynchronous {
			c.Failf(SynchronousAllowed, "%s is synchronous despite --can-be-synchronous-replica=false", db.Spec.KeeperUID)
		}
	}
}

// checkIdle records the generations that have moved as activity.
func (c *Checker) checkIdle(before, after *cluster.ClusterData) {
	if before.Proxy.Generation != after.Proxy.Generation {
		c.activity(time.Now(), "the generation of the proxies changed")
	}
	for _, uid := range cluster.SortedKeys(after.DBs) {
		if previous := before.DBs[uid]; previous == nil || previous.Generation != after.DBs[uid].Generation {
			c.activity(time.Now(), "the generation of db %s changed", uid)
		}
	}
}

// clusterPromotion tracks the promotion of a standby cluster.
type clusterPromotion struct {
	master       string // the db that is to become the primary
	timeline     uint64 // its timeline before that
	committedAny bool   // at some time since, commits did not have to wait for a standby
}

func (p *clusterPromotion) update(w *world.World, previous, master *cluster.DB) {
	if previous == nil || previous.UID != master.UID {
		return
	}
	if previous.Spec.Role == cluster.RoleStandby && master.Spec.Role == cluster.RoleMaster {
		*p = clusterPromotion{master: master.UID, timeline: w.Host(master.Spec.KeeperUID).Instance.State().Timeline}
	}
	if !commitsWait(master) {
		p.committedAny = true
	}
}

// incomplete reports whether master was to become the primary, but can't have acknowledged a
// commit because no standby has followed it to its new timeline.
func (p *clusterPromotion) incomplete(w *world.World, master *cluster.DB) bool {
	followed := slices.ContainsFunc(w.Hosts(), func(h *world.Host) bool {
		return h.Keeper != master.Spec.KeeperUID && h.Instance.State().Timeline > p.timeline
	})
	return p.master == master.UID && !p.committedAny && !followed
}

// commitsWait reports whether the master's spec makes commits wait for a standby.
func commitsWait(master *cluster.DB) bool {
	listed := len(master.Spec.SynchronousStandbys) + len(master.Spec.ExternalSynchronousStandbys)
	return master.Spec.SynchronousReplication && listed > 0
}

// summarize renders the cluster data as one line of the trace.
func summarize(cd *cluster.ClusterData) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s master %s route %q gen %d %v", cd.Cluster.Status.Phase, cd.Cluster.Status.Master,
		cd.Proxy.Spec.MasterDBUID, cd.Proxy.Generation, cd.Proxy.Spec.EnabledProxies)
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		fmt.Fprintf(&b, "; %s@%s %s %d/%d", uid, db.Spec.KeeperUID, db.Spec.Role, db.Status.CurrentGeneration, db.Generation)
		if !db.Status.Healthy {
			b.WriteString(" unhealthy")
		}
		if db.Spec.SynchronousReplication {
			fmt.Fprintf(&b, " sync %v%v in sync %v",
				db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys, db.Status.SynchronousStandbys)
		}
	}
	return b.String()
}
