// Package clusterview maintains a keeper's view of the store: the cluster data, the switchover in progress, the pause
// and the operations. Publisher writes the keeper's heartbeat, on condition that the view is current.
//
// Start with Reader. Its watches only wake the keeper, which reads linearizably before it acts (protocol.md C6).
package clusterview

import (
	"context"
	"errors"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// ErrStepObsolete reports that a step was canceled because its Assignment has changed.
var ErrStepObsolete = errors.New("the cluster data no longer asks for this step")

// View is the last known state of the cluster. The values that it points to are never modified.
type View struct {
	KeeperUID string
	BootUUID  string // of this process

	// Data is nil if the cluster data is absent or unusable, or has not been read yet.
	Data *cluster.ClusterData
	// Revision is the revision of the cluster data.
	Revision int64
	// Absent reports that the store is known to have no cluster data.
	Absent bool
	// ClusterUID is the UID in the last usable cluster data.
	ClusterUID string
	// Registered reports that the cluster data has named this process, by BootUUID, at some time.
	Registered bool
	// FencedAt is when the proxies were last seen to become fenced.
	FencedAt mono.Time
	// UpToDateAt is when the store last confirmed that Data is current, by accepting a heartbeat. It is zero before that.
	UpToDateAt mono.Time

	Switchover *cluster.Switchover // in progress; nil if there is none
	Requests   store.Requests

	settings *cluster.Settings // of Data; nil without it
}

// Settings returns the settings of the cluster, or the defaults without cluster data.
func (v View) Settings() cluster.Settings {
	if v.settings == nil {
		return (*cluster.Spec)(nil).Settings()
	}
	return *v.settings
}

// WithRequestTimeout limits a query to the cluster's requestTimeout.
func (v View) WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return mono.WithTimeout(ctx, v.Settings().RequestTimeout.Duration)
}

// DB returns the DB that is assigned to the keeper, or nil.
func (v View) DB() *cluster.DB {
	if v.Data == nil {
		return nil
	}
	return v.Data.DBOf(v.KeeperUID)
}

// MasterDB returns the keeper's DB if that is the master, and otherwise nil.
func (v View) MasterDB() *cluster.DB {
	if db := v.DB(); db != nil && v.Data.Cluster.Status.Master == db.UID {
		return db
	}
	return nil
}

// IsOptionalSyncStandby reports whether the master's commits wait for the keeper's DB, but may continue without any
// standby.
func (v View) IsOptionalSyncStandby() bool {
	db := v.DB()
	if db == nil || v.Settings().MinSynchronousStandbys > 0 {
		return false
	}
	master := v.Data.Master()
	return master != nil && master.Lists(db.UID)
}

// PauseID returns the ID of the pause of this keeper's cluster, or "" if it is not paused.
func (v View) PauseID() string {
	if p := v.Requests.Pause; p.ClusterUID == v.ClusterUID {
		return p.ID
	}
	return ""
}

// PositionsMatter reports whether an election or a switchover may compare this keeper's WAL positions.
func (v View) PositionsMatter() bool { return ProxiesFenced(v.Data) || v.IsSwitchoverTarget() }

// IsSwitchoverTarget reports whether a switchover waits for this keeper's DB.
func (v View) IsSwitchoverTarget() bool { return v.Switchover.AwaitsTarget(v.DB()) }

// ProxiesFenced reports whether the proxies of an initialized cluster are fenced. cd may be nil.
func ProxiesFenced(cd *cluster.ClusterData) bool {
	if cd == nil || cd.Proxy == nil {
		return false
	}
	return cd.Cluster.Status.Phase == cluster.Normal && cd.IsFenced()
}

// Assignment is the part of the view on which a long-running step depends. Assignments are comparable. If the
// Assignment changes, the step is obsolete.
type Assignment struct {
	DB     string // UID; "" if the keeper has none
	Role   cluster.Role
	Master bool

	// The followed DB and its address.
	followed, address, port string
	// switchover is the phase of a switchover away from this DB.
	switchover cluster.SwitchoverPhase
	// upgrading reports that pg_upgrade is to run on this DB. The view may still have the switchover that stopped the
	// instance.
	upgrading bool
}

// Assignment returns what the cluster currently assigns to this keeper.
func (v View) Assignment() Assignment {
	db := v.DB()
	if db == nil {
		return Assignment{}
	}

	a := Assignment{DB: db.UID, Role: db.Spec.Role, Master: v.Data.Cluster.Status.Master == db.UID}
	a.upgrading = a.Master && v.Data.Upgrade().In(cluster.UpgradeRunning)
	if !a.upgrading && v.Switchover != nil && v.Switchover.Master == db.UID {
		a.switchover = v.Switchover.Phase
	}
	if follow := db.Spec.FollowConfig; follow != nil {
		a.followed = follow.DBUID
		if followed := v.Data.DBs[follow.DBUID]; followed != nil {
			a.address, a.port = followed.Status.ListenAddress, followed.Status.Port
		}
	}
	return a
}

// setData replaces the cluster data, and reports whether it has newly fenced the proxies.
func (v *View) setData(data store.Versioned[*cluster.ClusterData], now mono.Time) (fenced bool) {
	cd := data.Value
	if data.Revision != v.Revision && ProxiesFenced(cd) {
		fenced = v.Data == nil || v.Data.Proxy == nil || v.Data.Proxy.Generation != cd.Proxy.Generation
	}
	if fenced {
		v.FencedAt = now
	}

	v.Data = cd
	v.Revision = data.Revision
	v.Absent = !data.Exists()
	v.settings = nil
	if cd == nil {
		return fenced
	}

	v.settings = new(cd.Cluster.Spec.Settings())
	v.ClusterUID = cd.Cluster.UID
	if self := cd.Keepers[v.KeeperUID]; self != nil && self.Status.BootUUID == v.BootUUID {
		v.Registered = true
	}
	return fenced
}
