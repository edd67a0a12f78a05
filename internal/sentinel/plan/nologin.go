package plan

import "stolon/internal/cluster"

// onlyLockedOut reports whether the only problem with the master is that its keeper can't log in,
// while PostgreSQL answers and no other DB has been in a better state for failInterval. Roles,
// passwords and databases are the same on every instance. So a new master would have the same
// problem, and the failover would disconnect clients for nothing.
func (p *pass) onlyLockedOut(db *cluster.DB, rep *cluster.PostgresState) bool {
	if rep == nil || rep.LoginError == "" || !db.Status.Healthy || db.UID != p.cd.Cluster.Status.Master || !p.mem.keepers[db.Spec.KeeperUID].proven {
		return false
	}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		other := p.cd.DBs[uid]
		if r := p.report(other); uid == db.UID || !p.keeperOf(other).Status.Healthy || r == nil || !r.Healthy || r.LoginError != "" {
			continue // that keeper only has a connection from before
		}
		// The keeper may be able to log in to the master slightly later than to a standby.
		limit := p.mem.dbs[uid].wellSince + p.settings.FailInterval.Duration
		if p.Now > limit {
			return false
		}
		p.wakeAt(limit)
	}
	return true
}
