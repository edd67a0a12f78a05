package reconcile

import (
	"stolon/internal/cluster"
)

// BlocksCommits reports whether the master's commits may wait for the standby: it is a synchronous standby, or the
// master has yet to apply that it is not.
func BlocksCommits(cd *cluster.ClusterData, dbUID string) bool {
	master := cd.Master()
	if master == nil || master.UID == dbUID || !master.Spec.SynchronousReplication {
		return false
	}
	listed := master.Lists(dbUID)
	mayHaveEarlierList := master.Status.CurrentGeneration != master.Generation
	return listed || mayHaveEarlierList
}
