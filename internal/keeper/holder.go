package keeper

import (
	"net"
	"slices"
	"time"

	"stolon/internal/cluster"
)

// A holder is the process that had a keeper's UID last. Fields that the store doesn't have are zero.
type holder struct {
	infoUID   string
	bootUUID  string
	dataDirID string
	host      string // see cluster.Program
	peer      cluster.Peer

	db      string
	address string // host:port of its instance
	// stopped reports that the holder has announced its shutdown outside a pause. Its instance may still be running.
	stopped bool
	// reserved reports that a duplicate of the holder was recently refused, and that the holder has another address than
	// this keeper. A supervisor keeps restarting the duplicate, which would take the UID during a restart of the holder.
	reserved bool

	heartbeatInterval time.Duration
}

// holderOf returns the holder of a UID. Its info may have expired although it runs, so the cluster data counts too.
// Both may be nil.
func holderOf(uid string, info *cluster.KeeperInfo, cd *cluster.ClusterData) holder {
	var h holder
	var spec *cluster.Spec // nil has the defaults
	if cd != nil {
		spec = cd.Cluster.Spec
		if keeper := cd.Keepers[uid]; keeper != nil {
			h.bootUUID = keeper.Status.BootUUID
			h.peer = keeper.Status.Peer
			h.stopped = keeper.Status.Ended == cluster.Stopped
		}
		if db := cd.DBOf(uid); db != nil && db.Status.ListenAddress != "" {
			h.db = db.UID
			h.address = net.JoinHostPort(db.Status.ListenAddress, db.Status.Port)
		}
	}
	h.heartbeatInterval = spec.Settings().SleepInterval.Duration
	if info == nil {
		return h
	}

	h.infoUID = info.InfoUID
	h.bootUUID = info.BootUUID
	h.dataDirID = info.DataDirectory
	h.host = info.Host
	h.peer = info.Peer
	h.stopped = info.Stopping && info.Paused == "" // PostgreSQL outlives a paused keeper
	if s := info.PostgresState; s != nil && s.ListenAddress != "" {
		h.address = net.JoinHostPort(s.ListenAddress, s.Port)
	}
	return h
}

// hasReleased reports whether this keeper may take the UID at once.
func (h holder) hasReleased() bool { return h.stopped && !h.reserved }

// mayBeElsewhere reports whether the holder may be anything but an earlier process of the keeper with this address and
// data directory. The ID of a directory is copied with it, so that alone proves nothing. An info of 0.17 names no
// directory, and is taken to be from this one unless this one is new.
func (h holder) mayBeElsewhere(address, dataDirID string, isNew bool) bool {
	switch {
	case h.address != "" && h.address != address:
		return true
	case h.infoUID == "":
		return false
	case h.dataDirID == "":
		return isNew
	}
	return h.dataDirID != dataDirID
}

// reachedByMembers reports whether a keeper or proxy has published, between two views of the store, that it reaches the
// keeper with the UID or its instance. An older report may be from a member that has died with it.
func reachedByMembers(uid string, before, now cluster.View) bool {
	cd := now.Data
	if cd == nil || cd.DBOf(uid) == nil {
		return false
	}
	db := cd.DBOf(uid)

	for member, info := range now.Keepers {
		if member != uid && info.InfoUID != before.Keepers[member].InfoUID && replicatesWith(cd, info.PostgresState, db) {
			return true
		}
	}
	for member, info := range now.Proxies {
		if info.InfoUID != before.Proxies[member].InfoUID && proxyReaches(cd, info, db) {
			return true
		}
	}
	return false
}

// replicatesWith reports whether an instance, whose report may be nil, sends WAL to db or receives WAL from it.
func replicatesWith(cd *cluster.ClusterData, report *cluster.PostgresState, db *cluster.DB) bool {
	if report == nil || !report.Healthy {
		return false
	}
	_, sends := report.ReplayPositions[db.UID]
	receives := report.ReceiverUp && db == cd.Master() && cd.IsMasterRouted()
	return sends || receives
}

// proxyReaches reports whether a proxy gets grants from db's keeper, or has just had a response from db.
func proxyReaches(cd *cluster.ClusterData, info cluster.ProxyInfo, db *cluster.DB) bool {
	if !cd.IsMasterRouted() || info.Generation != cd.Proxy.Generation {
		return false
	}
	granted := info.LeaseMode == cluster.LeaseShort && !slices.Contains(info.Withheld, db.Spec.KeeperUID)
	responded := info.MasterSeen > 0 && info.MasterSeen < cd.Cluster.Spec.Settings().ProxyCheckInterval.Duration
	return granted || (responded && db == cd.Master())
}
