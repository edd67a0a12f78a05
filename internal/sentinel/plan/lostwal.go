package plan

import (
	"fmt"
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// A synchronous standby confirms commits by flushing them. If its disk is restored from a
// snapshot or loses flushed writes, its confirmations are void until the master has seen it in
// sync again. This shows in its replay position, which never decreases otherwise (doc/protocol.md
// S9).

// replaySight is what was seen of a DB's replay position.
type replaySight struct {
	position wal.LSN // the highest position, or the highest since it decreased
	// lostFrom is the position from which the DB has gone back since the last loss that the store
	// has recorded; 0 for none.
	lostFrom wal.LSN
	recorded int
	told     wal.LSN // the last LostWAL that its keeper reported
	// lacked reports that the store has recorded, since lostFrom was set, that the DB lacks WAL.
	lacked bool
}

// withReport returns the sight with a report added, which is nil if the DB was not reported as
// healthy. A standby that still replays the WAL from before its start reports no position. But if
// its keeper reports lost WAL, that counts at once, because the standby could be elected earlier.
//
// A sentinel that joins late can't distinguish a new loss from one that the leader has recorded.
// It forgets the loss when the leader has seen the DB in sync again. Otherwise the DB could not
// be elected when this sentinel becomes the leader.
func (s replaySight) withReport(rep *cluster.PostgresState, stored cluster.Replayed) replaySight {
	s.lacked = s.lostFrom != 0 && (s.lacked || stored.LostFrom != 0)
	switch {
	case stored.Losses > s.recorded:
		s.lostFrom = 0 // the store has a record of it
	case s.lacked && stored.LostFrom == 0 && s.position >= s.lostFrom:
		s.lostFrom, s.told = 0, 0 // it has the WAL again, and the leader has seen it in sync
	}
	if s.position < stored.Position && s.lostFrom == 0 {
		s.position = stored.Position
	}
	if rep == nil || rep.ReplayPos == 0 && rep.LostWAL == s.told {
		return s
	}
	from := wal.LSN(0)
	if rep.ReplayPos < s.position && rep.ReplayPos != 0 {
		from = s.position
	}
	if rep.LostWAL != s.told {
		from = max(from, rep.LostWAL)
	}
	if from != 0 {
		s.lostFrom, s.recorded, s.lacked = from, stored.Losses, stored.LostFrom != 0
		s.position = rep.ReplayPos
	}
	s.told = rep.LostWAL
	s.position = max(s.position, rep.ReplayPos)
	return s
}

// noteLostWAL records which DBs lost WAL since the last pass. If the master waits for such a DB,
// the DB no longer counts as in sync. The master's generation increases, so that only a report
// made after this write can prove that the DB is in sync.
func (p *pass) noteLostWAL(master *cluster.DB) {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		sight, r := p.mem.dbs[uid].replay, p.progress[uid]
		if sight.lostFrom == 0 {
			if r.LostFrom != 0 && !master.Spec.SynchronousReplication {
				r.LostFrom = 0 // no standby confirms commits then, so positions are sufficient
				p.progress[uid] = r
			}
			continue
		}
		lost := cluster.Replayed{Position: sight.position, LostFrom: max(sight.lostFrom, r.LostFrom), Losses: r.Losses + 1}
		if !master.Spec.SynchronousReplication {
			lost.LostFrom = 0
		}
		p.progress[uid] = lost
		p.lossNoted = true
		at := "at " + sight.position.String()
		if sight.position == 0 {
			at = "replaying the WAL that is left"
		}
		why := fmt.Sprintf("it is %s, but had reached %s: its disk was restored from an older state, or has lost writes", at, sight.lostFrom)
		if master.Spec.SynchronousReplication && uid != master.UID {
			why += "; it can't be elected until it is known to be in sync again"
		}
		p.addEvent(event.DBLostWAL, event.Event{DB: uid, Keeper: p.cd.DBs[uid].Spec.KeeperUID, Why: why})
		if slices.Contains(master.Spec.SynchronousStandbys, uid) {
			master.Status.SynchronousStandbys = slices.DeleteFunc(slices.Clone(master.Status.SynchronousStandbys), func(known string) bool { return known == uid })
			p.proveAgain = true
		}
	}
}

// recordFlushed records how far each DB has flushed its WAL, according to others: the master
// reports this for its standbys, and has what these have replayed. A disk that was restored may
// also have lost all that its own keeper knew.
func (p *pass) recordFlushed(master *cluster.DB) {
	rep := p.report(master)
	if rep == nil {
		return
	}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		r := p.progress[uid]
		if uid == master.UID {
			r.Attested = max(r.Attested, p.replayedFrom(master, rep))
		} else if at := rep.Flushed[uid]; at > r.Attested {
			r.Attested = at
			// The instance may be started again before the next write.
			p.lossNoted = p.lossNoted || p.mem.dbs[uid].missing
		}
		p.progress[uid] = r
	}
}

// replayedFrom returns how far the standbys have replayed the WAL of the master, whose report rep
// says that it is a primary. It leaves out standbys that never streamed from the master, because
// they may be on another timeline with the same number (doc/protocol.md K7).
func (p *pass) replayedFrom(master *cluster.DB, rep *cluster.PostgresState) wal.LSN {
	furthest := wal.LSN(0)
	for _, db := range p.cd.DBs {
		st := p.report(db)
		_, streamed := rep.Flushed[db.UID]
		if f := db.Spec.FollowConfig; streamed && st != nil && !st.Primary && rep.Primary && st.TimelineID == rep.TimelineID &&
			f != nil && f.DBUID == master.UID && !p.divergedFrom(db, master) {
			furthest = max(furthest, st.ReplayPos)
		}
	}
	return furthest
}

// lacksWAL reports whether the DB lost WAL and was not seen in sync since. It may lack
// acknowledged commits.
func (p *pass) lacksWAL(uid string) bool { return p.progress[uid].LostFrom != 0 }

// mayMissCommits reports whether a synchronous standby may lack commits that were acknowledged
// because it had confirmed them.
func (p *pass) mayMissCommits(db, master *cluster.DB) bool {
	return p.isDoubted(db.UID, master) || p.lacksWAL(db.UID) || p.notBackYet(db)
}

// notBackYet reports whether the DB of a keeper of 0.17 is behind the position that a keeper of
// this version had published for it. Its disk may have been restored from a snapshot, or it may
// still be replaying WAL after a start; 0.17 doesn't report which (doc/protocol.md V6).
func (p *pass) notBackYet(db *cluster.DB) bool {
	return p.report(db) != nil && !p.runsOurKeeper(db) && db.Status.XLogPos < p.mem.dbs[db.UID].replay.position
}

// hasRegainedWAL reports whether the master's current report can prove that the standby has the
// lost WAL again: the report must be newer than the record of the loss, and the standby must have
// reached its earlier position.
func (p *pass) hasRegainedWAL(uid string) bool {
	if !p.lacksWAL(uid) {
		return true
	}
	rep := p.report(p.cd.DBs[uid])
	return !p.proveAgain && rep != nil && max(rep.XLogPos, rep.ReplayPos) >= p.progress[uid].LostFrom
}

// isPositionUnknown reports whether the end of the DB's data is unknown: its instance is down, or
// still replays the WAL from before its start. An earlier position proves little, because the
// disk may have been restored since.
func (p *pass) isPositionUnknown(db *cluster.DB) bool {
	rep := p.report(db)
	return p.runsOurKeeper(db) && rep != nil && rep.ReplayPos == 0
}

// lostWALRemedy returns what an operator can do if the master lacks acknowledged commits
// and no other DB may replace it. Until then no data is replaced by a copy of the master's,
// because it may be the only data with these commits.
func (p *pass) lostWALRemedy(master *cluster.DB) []event.Action {
	var others []*cluster.DB
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		if db := p.cd.DBs[uid]; !p.lacksWAL(uid) { // the master itself lacks WAL
			others = append(others, db)
		}
	}
	p.byProgress(others)
	remedy := []event.Action{{Do: "continue without these commits", Command: event.AdoptCommand(master.Spec.KeeperUID)}}
	if len(others) > 0 {
		newest := others[0]
		remedy = append(remedy, event.Action{
			Do: fmt.Sprintf("continue with the data of keeper %s, which ends at %s",
				newest.Spec.KeeperUID, newest.Status.XLogPos),
			Command: event.AdoptCommand(newest.Spec.KeeperUID),
		})
	}
	return remedy
}

// keepReplayed adds the DBs' positions to a write.
func (p *pass) keepReplayed() {
	next := cluster.ReplayedRecord{ClusterUID: p.cd.Cluster.UID, Master: p.cd.Cluster.Status.Master, DBs: map[string]cluster.Replayed{}}
	for uid := range p.cd.DBs {
		r := p.progress[uid]
		r.Position = p.mem.dbs[uid].replay.position
		if r != (cluster.Replayed{}) {
			next.DBs[uid] = r
		}
	}
	if len(next.DBs) > 0 && (next.Master != p.Replayed.Master || !maps.Equal(next.DBs, p.Replayed.DBs)) {
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtReplayed, Value: next})
	}
}
