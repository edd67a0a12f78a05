package plan

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
)

// assignMasterRole makes the DB a primary or, in a standby cluster, a standby of the external primary.
func assignMasterRole(master *cluster.DB, role cluster.Role, settings *cluster.Settings) {
	if role == cluster.RoleMaster {
		master.Spec.Role = cluster.RoleMaster
		master.Spec.FollowConfig = nil
		return
	}

	master.Spec.Role = cluster.RoleStandby
	master.Spec.FollowConfig = &cluster.FollowConfig{
		Type:                    cluster.FollowExternal,
		StandbySettings:         settings.StandbyConfig.StandbySettings,
		ArchiveRecoverySettings: settings.StandbyConfig.ArchiveRecoverySettings,
	}
}

// applyClusterRole applies the cluster's role and external primary to the master. It reports whether it has promoted a
// standby cluster. Such a promotion is like an election that the present master wins: the standbys follow the master to
// a new timeline, and synchronous commits wait for them from the start (protocol.md K5, S10).
func applyClusterRole(d *draft, c *election.Cluster) (promoted bool) {
	master, role := c.Master, d.settings.Role
	if master.DB.Spec.Role == role {
		assignMasterRole(master.DB, role, d.settings) // the external primary may have changed
		return false
	}
	if role != cluster.RoleMaster {
		d.wait(master.Event(event.InvalidRoleChange,
			`its master accepts writes; create a new standby cluster with "stolonctl init"`))
		return false
	}

	assignMasterRole(master.DB, role, d.settings)
	d.emit(master.Event(event.StandbyClusterPromoted, ""))

	followers := slices.DeleteFunc(c.Standbys(election.Ready), func(m *election.Member) bool {
		return m.Position > master.Position
	})
	record := &cluster.ElectionRecord{ClusterUID: d.data.Cluster.UID, DB: master.UID, Timeline: master.Timeline}
	preparePromotion(d, c, record, followers)
	return true
}
