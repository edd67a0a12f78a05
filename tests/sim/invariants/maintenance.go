package invariants

import (
	"slices"

	"stolon/tests/sim/world"
)

// maintenance checks pauses (S18) and reinit (S19).
type maintenance struct {
	w       *world.World
	verdict *Verdict

	pauseID    string            // "" unless the cluster is paused
	acked      map[string]string // the pause that each keeper has acknowledged, by Process.ID
	expendable map[string]bool   // the dbs that may be resynced even as the last standby
}

func (m *maintenance) storeChanged(ch world.Change) {
	if ch.Resumed {
		m.pauseID = ""
	}
	if ch.Pause != nil {
		m.pauseID = ch.Pause.ID
	}
	for _, info := range ch.Keepers {
		m.acked[info.BootUUID] = info.Paused
	}

	for _, resync := range ch.Resyncs {
		m.checkReinit(resync.Replaces, ch)
	}
}

func (m *maintenance) checkPauseHonored(p *world.Process, op world.Operation) {
	if m.pauseID != "" && m.acked[p.ID] == m.pauseID {
		m.verdict.Failf(KeeperHonorsPause, "%s began a %s during a pause that it has acknowledged", p.ID, op)
	}
}

// checkReinit checks that a working standby is resynced only if another one could take over.
func (m *maintenance) checkReinit(uid string, ch world.Change) {
	db, master := ch.Before.DBs[uid], ch.Before.Master()
	if db == nil || m.expendable[uid] {
		return
	}
	if ch.Before.Keepers[db.Spec.KeeperUID].Status.ForceFail { // the operator has declared it unhealthy
		return
	}
	if !isConverged(db) || !m.w.Host(db.Spec.KeeperUID).Instance.State().Streaming {
		return
	}

	for otherUID := range ch.Before.DBs {
		other := ch.After.DBs[otherUID] // it may have recovered in this very change
		if otherUID == master.UID || otherUID == uid || other == nil {
			continue
		}
		eligible := !master.Spec.SynchronousReplication || slices.Contains(master.Spec.SynchronousStandbys, otherUID)
		if eligible && other.Status.Healthy && other.Status.CurrentGeneration > 0 {
			return
		}
	}
	m.verdict.Failf(ReinitKeepsStandby, "%s is resynced although no other standby could take over", db.Spec.KeeperUID)
}
