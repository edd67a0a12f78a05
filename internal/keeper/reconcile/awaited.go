package reconcile

import (
	"slices"

	"stolon/internal/cluster"
)

// Awaited reports whether the master's commits may wait for the standby: it is
// listed, or the master has not applied yet that it isn't.
func Awaited(cd *cluster.ClusterData, dbUID string) bool {
	master := cd.Master()
	if master == nil || master.UID == dbUID || !master.Spec.SynchronousReplication {
		return false
	}
	return slices.Contains(master.Spec.SynchronousStandbys, dbUID) || master.Status.CurrentGeneration != master.Generation
}

// Replaceable reports whether enough standbys are left to wait for without this
// one. One is kept in any case, also with minSynchronousStandbys 0: what is
// acknowledged without any can't be elected.
func Replaceable(cd *cluster.ClusterData, dbUID string) bool {
	left := 0
	for _, db := range cd.DBs {
		k := cd.Keepers[db.Spec.KeeperUID]
		if db.UID != dbUID && db.UID != cd.Cluster.Status.Master && db.Spec.Role == cluster.RoleStandby && db.Status.Healthy &&
			k != nil && (k.Status.CanBeSynchronousReplica == nil || *k.Status.CanBeSynchronousReplica) {
			left++
		}
	}
	return left >= max(1, int(cd.Cluster.Spec.Settings().MinSynchronousStandbys))
}
