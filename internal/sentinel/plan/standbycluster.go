package plan

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// assignMasterRole makes the DB a primary or, in a standby cluster, the standby that follows the
// external primary.
func (p *pass) assignMasterRole(master *cluster.DB, role cluster.Role) {
	if role == cluster.RoleMaster {
		master.Spec.Role, master.Spec.FollowConfig = cluster.RoleMaster, nil
		return
	}
	c := p.settings.StandbyConfig
	master.Spec.Role = cluster.RoleStandby
	master.Spec.FollowConfig = &cluster.FollowConfig{
		Type: cluster.FollowExternal, StandbySettings: c.StandbySettings, ArchiveRecoverySettings: c.ArchiveRecoverySettings,
	}
}

// followSpec applies a changed role, or another external primary, to the master. The promotion of
// a standby cluster resembles an election that the same DB wins: its standbys follow it to a new
// timeline, and with synchronous replication it waits for them from its first write on
// (doc/protocol.md K5, S10).
func (p *pass) followSpec(master *cluster.DB) {
	if master.Spec.Role == p.settings.Role {
		p.assignMasterRole(master, p.settings.Role)
		return
	}
	at := event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID}
	if p.settings.Role != cluster.RoleMaster {
		at.Why = "its master accepts writes; create a new standby cluster with \"stolonctl init\""
		p.addWaiting(event.InvalidRoleChange, at)
		return
	}
	p.assignMasterRole(master, p.settings.Role)
	p.addEvent(event.StandbyClusterPromoted, at)
	followers := slices.DeleteFunc(p.standbys(master)[good], func(db *cluster.DB) bool { return db.Status.XLogPos > master.Status.XLogPos })
	p.firstSyncStandbys(master, followers)
	p.elected = &ElectionRecord{
		ClusterUID:          p.cd.Cluster.UID,
		DB:                  master.UID,
		SynchronousStandbys: master.Spec.SynchronousStandbys,
		Timeline:            master.Status.TimelineID,
	}
}

// hasAllSincePromotion reports whether the master became a primary by the promotion of a standby
// cluster, and db has every commit that it can have acknowledged since: each of them waited for all
// standbys of its first list, or for the placeholder, which no standby confirms (doc/protocol.md
// S11).
func (p *pass) hasAllSincePromotion(db, master *cluster.DB) bool {
	r := p.validElection(master)
	return r != nil && r.Previous == "" && r.AlwaysWaited && (len(r.SynchronousStandbys) == 0 || slices.Contains(r.SynchronousStandbys, db.UID))
}
