package cluster

import (
	"slices"
	"time"
)

// MaxJoinDelay is the longest time for which commits should wait for a standby that is added to the synchronous
// standbys, although minSynchronousStandbys doesn't require it (protocol.md S8).
const MaxJoinDelay = time.Second

// MaxJoinLag is a lag, in bytes, that any standby makes up so quickly that commits hardly notice if they wait for it.
const MaxJoinLag = 1 << 20

// HealthyStandbys returns the healthy DBs other than the master that have their data, sorted by UID.
func (c *ClusterData) HealthyStandbys() []*DB {
	var standbys []*DB
	for _, uid := range SortedKeys(c.DBs) {
		db := c.DBs[uid]
		hasData := db.Status.CurrentGeneration > 0
		if uid != c.Cluster.Status.Master && db.Status.Healthy && hasData {
			standbys = append(standbys, db)
		}
	}
	return standbys
}

// MayBeSynchronous reports whether the keeper of db exists, and allows it to be a synchronous standby.
func (c *ClusterData) MayBeSynchronous(db *DB) bool {
	keeper := c.Keepers[db.Spec.KeeperUID]
	return keeper != nil && keeper.MayBeSynchronous()
}

// EnoughSyncStandbysWithout reports whether the healthy standbys other than dbUID can confirm the commits as settings
// require. At least one is required even if minSynchronousStandbys is 0, because no standby can be elected after a
// commit that none has confirmed. A caller that has the keepers' reports excludes further standbys with isConnected,
// which may be nil.
func (c *ClusterData) EnoughSyncStandbysWithout(dbUID string, settings Settings, isConnected func(*DB) bool) bool {
	count := 0
	for _, db := range c.SynchronousCandidates() {
		if db.UID != dbUID && (isConnected == nil || isConnected(db)) {
			count++
		}
	}
	return count >= max(1, int(settings.MinSynchronousStandbys))
}

// SynchronousCandidates returns the HealthyStandbys that may be synchronous. Former masters may not.
func (c *ClusterData) SynchronousCandidates() []*DB {
	return slices.DeleteFunc(c.HealthyStandbys(), func(db *DB) bool {
		return db.Spec.Role != RoleStandby || !c.MayBeSynchronous(db)
	})
}
