// Package clustertest helps tests to construct cluster data.
package clustertest

import "stolon/internal/cluster"

// Complete fills in unset fields so that cd passes ClusterData.Validate: the keepers of DBs, roles,
// init modes, and the master that the route names. It returns cd.
func Complete(cd *cluster.ClusterData) *cluster.ClusterData {
	if m := cd.Cluster.Status.Master; m != "" && cd.DBs[m] == nil {
		cd.DBs[m] = &cluster.DB{UID: m}
	}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		if db.Spec == nil {
			db.Spec = &cluster.DBSpec{}
		}
		if db.Spec.KeeperUID == "" {
			db.Spec.KeeperUID = "keeper_of_" + uid
		}
		if k := db.Spec.KeeperUID; cd.Keepers[k] == nil {
			cd.Keepers[k] = &cluster.Keeper{UID: k}
		}
		if db.Spec.InitMode == "" {
			db.Spec.InitMode = cluster.InitNone
		}
		if db.Spec.Role == "" && db.Spec.FollowConfig == nil {
			db.Spec.Role = cluster.RoleMaster
		}
	}
	status := &cd.Cluster.Status
	if cd.Proxy == nil {
		cd.Proxy = &cluster.Proxy{}
	}
	led := &cd.Proxy.Spec.MasterDBUID
	switch {
	case len(cd.DBs) == 0:
	case cd.DBs[*led] != nil && status.Phase == cluster.Initializing:
		status.Phase, status.Master = cluster.Normal, *led
	case status.Master == "":
		status.Phase, status.Master = cluster.Normal, cluster.SortedKeys(cd.DBs)[0]
	}
	for uid, db := range cd.DBs {
		if db.Spec.Role == cluster.RoleStandby && db.Spec.FollowConfig == nil && uid != status.Master {
			db.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: status.Master}
		}
	}
	if *led != "" && status.Master != "" {
		*led = status.Master
	}
	return cd
}
