package invariants

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// maintenance checks pauses (K15), reinit (S19) and the switchovers away from degraded disks (S20).
type maintenance struct {
	w       *world.World
	verdict *Verdict

	pauseID    string            // "" unless the cluster is paused
	acked      map[string]string // the pause that each keeper has acknowledged, by Process.ID
	expendable map[string]bool   // the dbs that may be resynced even as the last standby
	evacuation evacuation        // the latest one
}

// An evacuation is a change of master because of a degraded disk.
type evacuation struct {
	id       string
	keeper   string
	failover bool // the disk took no writes, so a switchover was impossible
	at       time.Time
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
	if p := ch.Planned; p != nil && p.Failed {
		m.checkEvacuation(evacuation{id: p.ID, keeper: p.Keeper, failover: true})
	}
	if s := ch.Switchover; s != nil && s.Cause == cluster.CauseDegradedDisk && s.Phase == cluster.Stopping {
		m.checkEvacuation(evacuation{id: s.ID, keeper: ch.Before.DBs[s.Master].Spec.KeeperUID})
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

func (m *maintenance) checkEvacuation(next evacuation) {
	const cooldown = 15 * time.Minute

	last := m.evacuation
	next.at = time.Now()
	m.evacuation = next
	if last.id != "" && last.id != next.id && next.at.Sub(last.at) < cooldown {
		m.verdict.Failf(NoFlapping, "the master leaves the disk of %s only %s after it left that of %s",
			next.keeper, next.at.Sub(last.at), last.keeper)
	}
}

// diskStillHangs reports whether the master is failed over because its disk hangs, and the disk has
// hung ever since. It has added no commit then, so its successor must have them all.
func (m *maintenance) diskStillHangs(master *cluster.DB) bool {
	last, keeper := m.evacuation, master.Spec.KeeperUID
	if !last.failover || last.keeper != keeper {
		return false
	}
	state, since := m.w.Host(keeper).DiskState()
	return state == cluster.DiskStalled && since.Before(last.at)
}
