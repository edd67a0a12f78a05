package reconcile

import (
	"slices"

	"stolon/internal/cluster"
)

// BlocksCommits reports whether the master's commits may wait for the standby: it is a synchronous standby, or the
// master has yet to apply that it is not.
func BlocksCommits(cd *cluster.ClusterData, dbUID string) bool {
	master := cd.Master()
	if master == nil || master.UID == dbUID || !master.Spec.SynchronousReplication {
		return false
	}
	listed := slices.Contains(master.Spec.SynchronousStandbys, dbUID)
	return listed || master.Status.CurrentGeneration != master.Generation
}

// Replaceable reports whether enough other standbys could be synchronous in place of this one. At least one is
// required even if minSynchronousStandbys is 0: no standby can be elected after a commit that none has confirmed.
func Replaceable(cd *cluster.ClusterData, dbUID string) bool {
	available := 0
	for uid, db := range cd.DBs {
		if uid != dbUID && canBeSynchronous(cd, db) {
			available++
		}
	}
	return available >= max(1, int(cd.Cluster.Spec.Settings().MinSynchronousStandbys))
}

func canBeSynchronous(cd *cluster.ClusterData, db *cluster.DB) bool {
	isStandby := db.UID != cd.Cluster.Status.Master && db.Spec.Role == cluster.RoleStandby
	keeper := cd.Keepers[db.Spec.KeeperUID]
	if !isStandby || !db.Status.Healthy || keeper == nil {
		return false
	}
	allowed := keeper.Status.CanBeSynchronousReplica
	return allowed == nil || *allowed
}
