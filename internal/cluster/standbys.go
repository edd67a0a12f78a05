package cluster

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
	if keeper == nil {
		return false
	}
	allowed := keeper.Status.CanBeSynchronousReplica
	return allowed == nil || *allowed
}

// CountSynchronousCandidates returns the number of HealthyStandbys that may be synchronous.
func (c *ClusterData) CountSynchronousCandidates() int {
	count := 0
	for _, db := range c.HealthyStandbys() {
		if c.MayBeSynchronous(db) {
			count++
		}
	}
	return count
}
