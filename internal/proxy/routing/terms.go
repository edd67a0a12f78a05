package routing

import (
	"time"

	"stolon/internal/cluster"
)

// maxShortenedTimeout is the default of proxyTimeout. An operator who sets a longer timeout has asked for
// a longer lease.
const maxShortenedTimeout = 15 * time.Second

// Terms are what one version of the cluster data means for the lease.
type Terms struct {
	Decision
	ClusterUID string
	// MasterPeer is the peer port of the routed DB's keeper. It is zero for a keeper of 0.17.
	MasterPeer cluster.Peer
	// Grantors are the keepers that have a DB, in the order of their DBs' UIDs. The list is empty if grants can't renew
	// the lease.
	Grantors []Grantor
	// Mode is cluster.LeaseShort if the cluster data allows a short lease, and otherwise the reason.
	Mode cluster.LeaseMode
	// WithoutPeer has the keepers that cause cluster.LeaseNoPeerPort.
	WithoutPeer []string
}

// A Grantor is a keeper whose grant the lease needs.
type Grantor struct {
	Keeper string
	DB     string
	Peer   cluster.Peer
}

// TermsOf returns the terms for a proxy. The arguments are those of Decide.
func TermsOf(cd *cluster.ClusterData, unusable error, proxyUID string) Terms {
	t := Terms{Decision: Decide(cd, unusable, proxyUID), Mode: cluster.LeaseGrantsOff}
	if t.Data != DataValid {
		return t
	}
	t.ClusterUID = cd.Cluster.UID
	t.MasterPeer = peerOf(cd, t.Route.DB)
	settings := cd.Cluster.Spec.Settings()
	if !settings.LeaseGrants {
		return t
	}

	for _, uid := range cluster.SortedKeys(cd.DBs) {
		g := Grantor{Keeper: cd.DBs[uid].Spec.KeeperUID, DB: uid, Peer: peerOf(cd, uid)}
		if g.Peer.IsZero() {
			t.WithoutPeer = append(t.WithoutPeer, g.Keeper)
		}
		t.Grantors = append(t.Grantors, g)
	}

	shortenable := t.Timeout >= cluster.LeaseDuration && t.Timeout <= maxShortenedTimeout
	switch {
	case len(t.WithoutPeer) > 0:
		t.Grantors = nil
		t.Mode = cluster.LeaseNoPeerPort
	case !shortenable || !settings.FastFailover:
		t.Mode = cluster.LeaseConfigured
	default:
		t.Mode = cluster.LeaseShort
	}
	return t
}

// peerOf returns the peer port of a DB's keeper, or the zero value if there is none.
func peerOf(cd *cluster.ClusterData, dbUID string) cluster.Peer {
	db := cd.DBs[dbUID]
	if db == nil || cd.Keepers[db.Spec.KeeperUID] == nil {
		return cluster.Peer{}
	}
	return cd.Keepers[db.Spec.KeeperUID].Status.Peer
}

// SameMaster reports whether sessions that were opened under t may continue under other.
func (t Terms) SameMaster(other Terms) bool {
	return t.ClusterUID == other.ClusterUID && t.Route.DB == other.Route.DB && t.Route.Address == other.Route.Address
}
