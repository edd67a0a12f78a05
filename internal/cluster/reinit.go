package cluster

// ReinitRequest asks the leading sentinel to have a standby's data copied again. It is void
// once its cluster has another UID, or the keeper another DB or another generation of it.
type ReinitRequest struct {
	ID         string `json:"id"`
	ClusterUID string `json:"clusterUID"`
	Keeper     string `json:"keeper"`
	DB         string `json:"db"`
	Generation int64  `json:"generation"`
	// Last reports that the standby may be the last one that could take over from the master.
	Last bool `json:"last,omitempty"`
}

// ReinitOutcome is the result of a ReinitRequest.
type ReinitOutcome struct {
	ID  string `json:"id"`
	DB  string `json:"db,omitempty"`  // that takes the place of the old one; "" when it was refused
	Why string `json:"why,omitempty"` // it was refused
}

// ForceResync tells a DB's keeper to take a base backup, even if its data could follow the master
// (doc/protocol.md K16).
type ForceResync struct {
	ClusterUID string `json:"clusterUID"`
	DB         string `json:"db"`
	Replaces   string `json:"replaces"` // the keeper's previous DB
}
