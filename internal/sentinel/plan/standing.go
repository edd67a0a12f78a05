package plan

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// standing is the state of a DB in relation to the master.
type standing int

const (
	good         standing = iota
	converging            // healthy, but has not applied its generation yet
	failed                // unhealthy, or did not converge in time
	initialising          // has not applied its first generation; its data is unknown
	invalid               // has other data than the master
)

// standingOf returns the standing of the DB.
func (p *pass) standingOf(db, master *cluster.DB) standing {
	switch {
	case p.needsCopy(db) && db.UID != master.UID:
		return invalid
	case db.Status.CurrentGeneration == 0:
		if !p.keeperOf(db).Status.Healthy || p.convergenceFailed(db) || p.forced[db.Spec.KeeperUID] {
			return failed
		}
		return initialising
	case p.divergedFrom(db, master):
		return invalid
	case !p.keeperOf(db).Status.Healthy || p.forced[db.Spec.KeeperUID] || p.convergenceFailed(db):
		return failed
	case !converged(db):
		return converging
	case !db.Status.Healthy:
		return failed
	}
	return good
}

// needsCopy reports whether the DB's keeper says that its data can't follow the master. This is
// possible before the DB has applied anything.
func (p *pass) needsCopy(db *cluster.DB) bool {
	rep := p.report(db)
	return rep != nil && rep.Forked
}

// divergedFrom reports whether db has WAL that isn't in the master's history.
func (p *pass) divergedFrom(db, master *cluster.DB) bool {
	if db.UID == master.UID {
		return false
	}
	if id := db.Status.SystemID; id != "" && master.Status.SystemID != "" && id != master.Status.SystemID {
		return true
	}
	own := branch(db)
	if rep := p.mem.dbs[db.UID].last; rep != nil && !rep.Primary && rep.ReplayPos != 0 {
		// WAL that was received but not replayed may be an incomplete record, which PostgreSQL
		// discards, or may come from the previous master (doc/protocol.md S9).
		own.Position = min(own.Position, rep.ReplayPos)
	}
	return wal.Diverged(branch(master), own)
}

func branch(db *cluster.DB) wal.Branch {
	b := wal.Branch{Timeline: db.Status.TimelineID, Position: db.Status.XLogPos}
	for _, h := range db.Status.TimelinesHistory {
		b.History = append(b.History, wal.HistoryEntry{Timeline: h.TimelineID, SwitchPoint: h.SwitchPoint})
	}
	return b
}

// isMasterType reports whether the DB is or was a master. The master of a standby cluster counts
// too.
func isMasterType(db *cluster.DB) bool {
	f := db.Spec.FollowConfig
	return db.Spec.Role == cluster.RoleMaster || f != nil && f.Type == cluster.FollowExternal
}

// standbys returns the standbys by standing, each list sorted by UID.
func (p *pass) standbys(master *cluster.DB) map[standing][]*cluster.DB {
	out := map[standing][]*cluster.DB{}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		if db := p.cd.DBs[uid]; !isMasterType(db) && uid != master.UID {
			st := p.standingOf(db, master)
			out[st] = append(out[st], db)
		}
	}
	return out
}

// lagAcceptable reports whether an asynchronous standby may be elected, because no more than
// maxStandbyLag would be lost. Positions from different moments can't be compared: after the cut
// the master's report may be newer than the standby's, which then gets time to report.
func (p *pass) lagAcceptable(db, master *cluster.DB) bool {
	if p.cd.Proxy.Spec.MasterDBUID == "" && p.Now <= p.reportDeadline() && (!p.reportedSinceCut(db) || p.isReceiving(db)) {
		return true
	}
	return int64(master.Status.XLogPos)-int64(db.Status.XLogPos) <= int64(p.settings.MaxStandbyLag)
}

// byProgress sorts DBs, the most advanced first. Among equal positions the order is: keepers of
// this version before 0.17, whose promotion isn't protected (doc/protocol.md V3); healthy disks;
// DBs that can accept writes soon; the preferred keeper (S17); less WAL to replay; and the lowest
// UID, so that every sentinel chooses the same DB.
func (p *pass) byProgress(dbs []*cluster.DB) {
	slices.SortFunc(dbs, func(a, b *cluster.DB) int {
		return cmp.Or(
			cmp.Compare(b.Status.XLogPos, a.Status.XLogPos),
			cmp.Compare(boolInt(p.runsOurKeeper(b)), boolInt(p.runsOurKeeper(a))),
			cmp.Compare(boolInt(p.hasGoodDisks(b.Spec.KeeperUID)), boolInt(p.hasGoodDisks(a.Spec.KeeperUID))),
			cmp.Compare(boolInt(p.hasMuchToReplay(a)), boolInt(p.hasMuchToReplay(b))),
			cmp.Compare(p.priority(b), p.priority(a)),
			cmp.Compare(p.replayed(b), p.replayed(a)),
			cmp.Compare(a.UID, b.UID),
		)
	})
}

// isReceiving reports whether the DB's WAL receiver is still connected, so that its position may
// still grow.
func (p *pass) isReceiving(db *cluster.DB) bool {
	rep := p.report(db)
	return rep != nil && rep.ReceiverUp && p.Now <= p.mem.route.since+finalWait
}

// hasMuchToReplay reports whether the DB has so much WAL to replay that clients would notice the
// delay of its promotion. Keepers of 0.17 don't report this, and are only compared with each other.
func (p *pass) hasMuchToReplay(db *cluster.DB) bool {
	return p.replayed(db)+mostBehind < db.Status.XLogPos
}

func (p *pass) replayed(db *cluster.DB) wal.LSN {
	if rep := p.report(db); rep != nil {
		return rep.ReplayPos
	}
	return 0
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func canBeMaster(k *cluster.Keeper) bool {
	return k.Status.CanBeMaster == nil || *k.Status.CanBeMaster
}

func canBeSynchronous(k *cluster.Keeper) bool {
	return k.Status.CanBeSynchronousReplica == nil || *k.Status.CanBeSynchronousReplica
}
