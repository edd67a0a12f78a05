package cluster

import "slices"

// InitRecord records that an operator created the cluster with "stolonctl init", and which existing
// data may be discarded for it. No other data may be replaced: neither this cluster's own, if an early
// version of its cluster data is restored, nor data that a keeper brings from another cluster.
type InitRecord struct {
	ClusterUID  string         `json:"clusterUID"`
	Discardable []DataIdentity `json:"discardable,omitempty"`
	// Deliberate reports that the cluster's restore or adoption is no mere repetition, so that it may also replace
	// KeeperInfo.ImportedData that was unknown at the time.
	Deliberate bool `json:"deliberate,omitempty"`
}

// IsDeliberate returns Deliberate if the record is that of the cluster, and otherwise false. r may be nil.
func (r *InitRecord) IsDeliberate(clusterUID string) bool {
	return r != nil && r.ClusterUID == clusterUID && r.Deliberate
}

// DataIdentity identifies the contents of a data directory.
type DataIdentity struct {
	KeeperUID  string `json:"keeperUID,omitempty"`  // "" for any keeper
	ClusterUID string `json:"clusterUID,omitempty"` // the cluster that the data belongs to; "" if unknown
	SystemID   string `json:"systemID,omitempty"`   // "" for any
}

// AllowsDiscard reports whether the data may be replaced for the cluster.
func (r *InitRecord) AllowsDiscard(clusterUID string, data DataIdentity) bool {
	if r == nil || r.ClusterUID != clusterUID {
		return false
	}
	return slices.ContainsFunc(r.Discardable, func(allowed DataIdentity) bool {
		keeperMatches := allowed.KeeperUID == "" || allowed.KeeperUID == data.KeeperUID
		systemMatches := allowed.SystemID == data.SystemID || (allowed.SystemID == "" && allowed.ClusterUID != "")
		return allowed.ClusterUID == data.ClusterUID && keeperMatches && systemMatches
	})
}

// NewInitRecord returns the record for the cluster that replaces old. It allows discarding old's data
// and the data that the keepers report. before is old's own record, whose entries are carried over
// because a keeper that has been down since may still have that data. old and before may be nil.
func NewInitRecord(clusterUID string, old *ClusterData, before *InitRecord, keepers map[string]KeeperInfo) InitRecord {
	r := InitRecord{ClusterUID: clusterUID}
	add := func(g DataIdentity) {
		if (g.ClusterUID != "" || g.SystemID != "") && !slices.Contains(r.Discardable, g) {
			r.Discardable = append(r.Discardable, g)
		}
	}
	if old != nil && old.Cluster != nil {
		add(DataIdentity{ClusterUID: old.Cluster.UID})
		if master := old.Master(); master != nil {
			add(DataIdentity{SystemID: master.Status.SystemID}) // keepers of 0.17 record no cluster UID
		}
		if before != nil && before.ClusterUID == old.Cluster.UID {
			for _, g := range before.Discardable {
				add(g)
			}
		}
	}
	for _, uid := range SortedKeys(keepers) {
		info := keepers[uid]
		if f := info.Foreign; f != nil {
			add(DataIdentity{KeeperUID: uid, ClusterUID: f.ClusterUID, SystemID: f.SystemID})
		} else if old == nil || old.Cluster == nil || info.ClusterUID != old.Cluster.UID {
			add(DataIdentity{KeeperUID: uid, ClusterUID: info.ClusterUID})
		}
	}
	return r
}
