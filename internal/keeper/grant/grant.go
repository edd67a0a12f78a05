// Package grant decides which requests of proxies a keeper grants, and when it may become the master despite them
// (protocol.md L4 and L5). It is pure.
//
// Start with Keeper.Check, which answers a request, and then read Ledger.
package grant

import (
	"crypto/subtle"
	"slices"

	"stolon/internal/cluster"
)

// WhyWithheld is why a request is not granted. Its value is its description.
type WhyWithheld string

// The refusals, in the order in which they are checked.
const (
	NotRegistered  WhyWithheld = "the keeper has no cluster data that names its process"
	WrongToken     WhyWithheld = "the request lacks the keeper's token"
	OtherCluster   WhyWithheld = "the keeper belongs to another cluster"
	Disabled       WhyWithheld = "leaseGrants is false"
	OtherRoute     WhyWithheld = "the route doesn't lead to that master"
	OmitsDB        WhyWithheld = "the request omits a db"
	IsPrimary      WhyWithheld = "the keeper's own instance may be a primary"
	UsersLockedOut WhyWithheld = "the keeper's instance admits no users yet"
)

// Keeper is what a keeper knows when it answers a request.
type Keeper struct {
	UID      string
	BootUUID string
	// Data is the newest cluster data that the keeper knows, or nil.
	Data *cluster.ClusterData
	// Primary reports that the keeper's instance could serve as the master without waiting for the grants to end,
	// because the instance is a primary or is becoming one.
	Primary bool
	// UsersLockedOut reports that the keeper's primary admits no users (K10). It then grants nothing, so if an outage
	// of the store begins meanwhile, the sessions with standbys lose their lease too.
	UsersLockedOut bool
}

// Check returns why the request can't be granted, or "" if it can (L4).
func (k Keeper) Check(request cluster.GrantRequest) WhyWithheld {
	cd := k.Data
	switch {
	case !k.isRegistered():
		return NotRegistered
	case subtle.ConstantTimeCompare([]byte(request.Token), []byte(cd.Keepers[k.UID].Status.Peer.Token)) != 1:
		return WrongToken
	case request.ClusterUID != cd.Cluster.UID:
		return OtherCluster
	case !cd.Cluster.Spec.Settings().LeaseGrants:
		return Disabled
	case !cd.IsMasterRouted() || cd.RoutedDB() != request.Master:
		return OtherRoute
	case omitsDB(request, cd):
		return OmitsDB
	case k.Primary && cd.Master().Spec.KeeperUID != k.UID:
		return IsPrimary
	case k.UsersLockedOut:
		return UsersLockedOut
	}
	return ""
}

// isRegistered reports whether the cluster data was written after the start of this process.
func (k Keeper) isRegistered() bool {
	if k.Data == nil {
		return false
	}
	self := k.Data.Keepers[k.UID]
	return self != nil && self.Status.BootUUID == k.BootUUID
}

func omitsDB(request cluster.GrantRequest, cd *cluster.ClusterData) bool {
	for uid := range cd.DBs {
		if !slices.Contains(request.DBs, uid) {
			return true
		}
	}
	return false
}
