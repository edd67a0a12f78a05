package cluster

// ForceResync instructs a DB's keeper to take a base backup, even if its data could follow the master
// (doc/protocol.md K16).
type ForceResync struct {
	ClusterUID string `json:"clusterUID"`
	DB         string `json:"db"`
	Replaces   string `json:"replaces"` // the keeper's previous DB
}
