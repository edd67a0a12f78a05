package cluster

import "slices"

// InitRecord says that an operator asked for the cluster by "stolonctl init",
// and which data was given up for it. It allows nothing else to be replaced: not
// this cluster's own data, when early cluster data of it is restored, nor data
// that a keeper brings along from elsewhere.
type InitRecord struct {
	ClusterUID  string         `json:"clusterUID"`
	Discardable []DataIdentity `json:"givenUp,omitempty"`
}

// DataIdentity describes data by what its keeper knows of it.
type DataIdentity struct {
	KeeperUID  string `json:"keeperUID,omitempty"`  // "" for any keeper
	ClusterUID string `json:"clusterUID,omitempty"` // that the data was made for, "" when that isn't known
	SystemID   string `json:"systemID,omitempty"`   // "" for any
}

// ExtInit is the name below ext/ of the InitRecord.
const ExtInit = "init"

// AllowsDiscard reports whether the data may be replaced for the cluster.
func (r *InitRecord) AllowsDiscard(clusterUID string, data DataIdentity) bool {
	return r != nil && r.ClusterUID == clusterUID && slices.ContainsFunc(r.Discardable, func(g DataIdentity) bool {
		return g.ClusterUID == data.ClusterUID && (g.KeeperUID == "" || g.KeeperUID == data.KeeperUID) &&
			(g.SystemID == data.SystemID || g.SystemID == "" && g.ClusterUID != "")
	})
}

// NewInitRecord returns the record for the cluster that takes the place of old, nil
// for none: it gives up what belongs to old, and what the keepers say they hold.
// before is old's own record, nil for none: a keeper that was away since may
// still have what was given up for old.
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
			add(DataIdentity{SystemID: master.Status.SystemID}) // of keepers of 0.17, which note no cluster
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

// AdoptCommand returns the command that initialises the cluster from a keeper's existing data. The
// command keeps the other settings of the current cluster.
func AdoptCommand(keeperUID string) string {
	return `stolonctl init --patch '{"initMode":"existing","existingConfig":{"keeperUID":"` + keeperUID + `"}}'`
}
