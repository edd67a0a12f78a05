package plan

import (
	"fmt"
	"maps"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/election"
)

// walProgress is the next cluster.ReplayedRecord.
//
// A DB whose disk was restored has lost WAL, and with it its own record of how far it had come. The positions in the
// store let its keeper, and a new leader, notice that. A standby's confirmations are void from such a loss until the
// master has seen it in sync again (protocol.md S9).
type walProgress struct {
	// dbs has the record of each DB, by UID. Its Position is brought up to date only by updateReplayedRecord.
	dbs map[string]cluster.Replayed
	// urgent is true if dbs must be written now, and not only with the next change.
	urgent bool
	// syncStandbyLost is true if a listed standby has lost WAL in this pass. The master then gets a
	// new generation, so that only a later report can prove the standby to be in sync.
	syncStandbyLost bool
}

// markIntact records that the DB has every acknowledged commit.
func (w *walProgress) markIntact(uid string) {
	r := w.dbs[uid]
	r.LostFrom = 0
	w.dbs[uid] = r
}

// attest records that the DB has flushed its WAL up to the position, and reports whether that is new.
func (w *walProgress) attest(uid string, position wal.LSN) bool {
	r := w.dbs[uid]
	if position <= r.Attested {
		return false
	}
	r.Attested = position
	w.dbs[uid] = r
	return true
}

// forgetAttested drops the attested positions, which refer to the WAL of a master that was replaced.
func (w *walProgress) forgetAttested() {
	for uid, r := range w.dbs {
		r.Attested = 0
		w.dbs[uid] = r
	}
}

// recordWALProgress records how far each DB has come, and which DBs have lost WAL.
func recordWALProgress(d *draft) {
	c := d.members()
	if c.Master.Report != nil {
		recordAttested(d, c)
	}

	for _, m := range c.Members {
		if m.Observed.Replay.LostFrom != 0 {
			recordLoss(d, c, m)
		}
		if !c.Synchronous() {
			d.wal.markIntact(m.UID) // no commit was confirmed, so the position alone decides the election
		}
	}

	// The next leader must know of a reset even if the master's keeper has died by then (protocol.md K42).
	if r := d.wal.dbs[c.Master.UID]; r.RanAfterReset != c.MasterRanAfterReset {
		r.RanAfterReset = c.MasterRanAfterReset
		d.wal.dbs[c.Master.UID] = r
		d.wal.urgent = true
	}
}

// recordAttested records each DB's position according to other DBs, because a restored disk has also lost what its own
// keeper knew. The master attests the positions of its standbys, and the standbys attest the master's.
func recordAttested(d *draft, c *election.Cluster) {
	for _, m := range c.Members {
		if m == c.Master {
			d.wal.attest(m.UID, replayedFromMaster(c))
			continue
		}

		// A standby that is down may be started before the next write, and its keeper then needs the latest position.
		isNew := d.wal.attest(m.UID, c.Master.Report.FlushPositions[m.UID])
		if isNew && m.Observed.NoSender.Active {
			d.wal.urgent = true
		}
	}
}

// replayedFromMaster returns how far the standbys have replayed the master's WAL. It omits standbys that never streamed
// from the master, because they may be on another timeline with the same number (protocol.md K7). The result also
// counts while the master is down, because the standbys report the master's last WAL only then.
func replayedFromMaster(c *election.Cluster) wal.LSN {
	master := c.Master.Observed.LastHealthy
	if master == nil || !master.Primary {
		return 0
	}

	var furthest wal.LSN
	for _, m := range c.Members {
		if _, streamed := master.FlushPositions[m.UID]; !streamed || m.Report == nil {
			continue
		}
		sameHistory := m.Report.TimelineID == master.TimelineID && !m.Diverged
		if sameHistory && m.DB.Follows(c.Master.UID) && !m.Report.Primary {
			furthest = max(furthest, m.ReplayPosition)
		}
	}
	return furthest
}

// recordLoss records that the member has lost WAL. If it is a listed standby, it no longer counts as in sync.
func recordLoss(d *draft, c *election.Cluster, m *election.Member) {
	replay, before := m.Observed.Replay, d.wal.dbs[m.UID]
	d.wal.dbs[m.UID] = cluster.Replayed{
		Position: replay.Position,
		LostFrom: max(replay.LostFrom, before.LostFrom),
		Losses:   before.Losses + 1,
	}
	d.wal.urgent = true

	where := "at " + replay.Position.String()
	if replay.Position == 0 {
		where = "replaying the WAL that is left"
	}
	why := fmt.Sprintf("it is %s, but had reached %s: its disk was restored from an older state, or has lost writes",
		where, replay.LostFrom)
	if c.Synchronous() && m != c.Master {
		why += "; it can't be elected until it is known to be in sync again"
	}
	d.emit(m.Event(event.DBLostWAL, why))

	if master := c.Master.DB; master.Lists(m.UID) {
		master.Status.SynchronousStandbys = without(master.Status.SynchronousStandbys, m.UID)
		d.wal.syncStandbyLost = true
	}
}

// updateReplayedRecord adds the current positions to a write.
func updateReplayedRecord(d *draft) {
	next := cluster.ReplayedRecord{
		ClusterUID: d.data.Cluster.UID,
		Master:     d.data.Cluster.Status.Master,
		DBs:        map[string]cluster.Replayed{},
	}
	for uid := range d.data.DBs {
		r := d.wal.dbs[uid]
		r.Position = d.detector.State.DBs[uid].Replay.Position
		if r != (cluster.Replayed{}) {
			next.DBs[uid] = r
		}
	}

	stored := d.records.Replayed
	if len(next.DBs) > 0 && (next.Master != stored.Master || !maps.Equal(next.DBs, stored.DBs)) {
		d.records.Replayed = next
	}
}
