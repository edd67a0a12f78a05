package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// While a synchronous standby is gone, every write waits. The master's keeper sees at once that
// the standby's WAL sender has ended. For clients it makes no difference whether the standby has
// died, restarts or is cut off. So another streaming standby replaces it before failInterval is
// over (doc/protocol.md S16). That is safe whatever the first one does: the other standby must be
// in sync before the first one is removed, and only standbys in sync can be elected.
const (
	// missingLimit is how long a standby in sync may be without its master before the sentinel
	// continues without it. A standby that is not listed yet can replace it at once.
	missingLimit = 300 * time.Millisecond
	// Standbys that were never in sync, as after an election, get one sleepInterval, because they
	// must connect to their new master first.
)

// justLost reports whether a standby has lost the master, while another suitable standby has not.
func (p *pass) justLost(uid string, master *cluster.DB) bool {
	db := p.cd.DBs[uid]
	return db != nil && p.mem.dbs[uid].missing && p.anotherStreams(db, master)
}

// isMissingForLong reports whether a standby has been without the master for too long, while
// another suitable standby was streaming.
func (p *pass) isMissingForLong(db, master *cluster.DB) bool {
	s := p.mem.dbs[db.UID]
	if !p.justLost(db.UID, master) {
		return false
	}
	limit := s.missingSince + p.settings.SleepInterval.Duration
	if slices.Contains(master.Status.SynchronousStandbys, db.UID) {
		limit = s.missingSince + missingLimit
	}
	p.wakeAt(limit)
	return p.Now > limit
}

// masterSendsNothing reports whether the master has reported that it sends nothing to the DB.
func (m *Memory) masterSendsNothing(cd *cluster.ClusterData, uid string) bool {
	master := cd.Master()
	if master == nil || master.Spec == nil {
		return false
	}
	rep := m.report(master)
	return rep != nil && rep.Healthy && slices.Contains(rep.Missing, uid)
}

// isLeaving reports whether the DB's keeper is about to stop it and asks that no commit wait for
// it, or whether an operator wants the DB replaced.
func (p *pass) isLeaving(db *cluster.DB) bool {
	info := p.mem.keepers[db.Spec.KeeperUID].info
	return info.Draining || info.Stopping || p.Reinit != nil && p.Reinit.DB == db.UID
}

// canConfirmCommits reports whether the DB is streaming from the master and may be synchronous.
func (p *pass) canConfirmCommits(db, master *cluster.DB) bool {
	return canBeSynchronous(p.keeperOf(db)) && p.isStreaming(db) && !p.mem.dbs[db.UID].missing && !p.isLeaving(db) && !p.isDoubted(db.UID, master) &&
		db.Status.TimelineID == master.Status.TimelineID
}

// anotherStreams reports whether a standby other than db can confirm commits.
func (p *pass) anotherStreams(db, master *cluster.DB) bool { return p.streamingBeside(db, master) > 0 }

// enoughWithout reports whether enough other standbys can confirm commits, as the spec requires.
func (p *pass) enoughWithout(db, master *cluster.DB) bool {
	return p.streamingBeside(db, master) >= max(1, int(p.settings.MinSynchronousStandbys))
}

// streamingBeside returns the number of standbys other than db that can confirm commits.
func (p *pass) streamingBeside(db, master *cluster.DB) int {
	n := 0
	for _, other := range p.standbys(master)[good] {
		if other.UID != db.UID && p.canConfirmCommits(other, master) {
			n++
		}
	}
	return n
}

// tellWhoIsAwaited reports that writes wait, and for which keeper.
func (p *pass) tellWhoIsAwaited(master *cluster.DB) {
	var keepers []string
	for _, uid := range master.Spec.SynchronousStandbys {
		if db := p.cd.DBs[uid]; db != nil && p.mem.dbs[uid].missing {
			keepers = append(keepers, db.Spec.KeeperUID)
		}
	}
	why := ""
	switch {
	case len(keepers) > 0:
		why = fmt.Sprintf("the master sends nothing to the standby of %s; writes continue when it is back, or when another standby has taken its place", strings.Join(keepers, ", "))
	case len(master.Spec.ExternalSynchronousStandbys) > 0 && len(p.cd.DBs)-1 < int(p.settings.MinSynchronousStandbys):
		why = fmt.Sprintf("minSynchronousStandbys is %d, and there are %d standbys: start another keeper", p.settings.MinSynchronousStandbys, len(p.cd.DBs)-1)
	default:
		return
	}
	p.addWaiting(event.WritesBlocked, event.Event{DB: master.UID, Why: why})
}
