package plan

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// The history describes each change of master: what was known about the old master, and which DBs
// were compared. An operator can understand it later. Nothing is decided here.

// accountOfFailure returns what each process last reported about the master.
func (p *pass) accountOfFailure(master *cluster.DB) *event.Evidence {
	f := failure{pass: p, master: master}
	f.addKeeper()
	f.addProxies()
	f.addStandbys()
	if len(f.lost) > 0 {
		f.account.Lost = p.Wall.Add(slices.Min(f.lost) - p.Now)
	}
	return f.account.Bounded()
}

// failure collects what was known about a failed master.
type failure struct {
	*pass
	master  *cluster.DB
	account event.Evidence
	lost    []time.Duration // when others began to say that they had lost it
}

func (f *failure) add(format string, args ...any) {
	f.account.Facts = append(f.account.Facts, fmt.Sprintf(format, args...))
}

func (f *failure) since(t time.Duration) string {
	return max(0, f.Now-t).Round(time.Millisecond).String()
}

func (f *failure) ago(t time.Duration) string { return f.since(t) + " earlier" }

// addKeeper adds what the master's own keeper reported, and what a probe of the master found.
func (f *failure) addKeeper() {
	own := f.mem.keepers[f.master.Spec.KeeperUID]
	if own.proven {
		well := own.since
		if s := f.mem.dbs[f.master.UID]; s.failing && !own.info.Stopping {
			well = min(well, s.failingSince)
		}
		f.account.Heard = f.Wall.Add(well - f.Now)
	}
	switch {
	case own.info.Stopping && own.proven:
		f.account.Stopped = true
		f.add("its keeper was stopped normally %s, and not started again", f.ago(own.since))
	case own.info.Stopping:
		f.add("its keeper was stopped normally at least %s, and not started again", f.ago(own.since))
	case own.proven:
		f.add("its keeper last reported %s", f.ago(own.since))
	default: // it may have died long before this sentinel first looked
		f.add("its keeper had not reported for at least %s", f.since(own.since))
	}
	failing := f.since(f.mem.dbs[f.master.UID].failingSince)
	switch rep := f.report(f.master); {
	case rep == nil || rep.Healthy || own.info.Stopping:
	case rep.Killed:
		f.add("its keeper reported that it had killed PostgreSQL for a drill")
	case rep.StartFailures > 0:
		why := ""
		if rep.StartError != "" {
			why = ": " + rep.StartError
		}
		f.add("its keeper reported that PostgreSQL had failed to start %d times%s", rep.StartFailures, why)
	case rep.Hung:
		f.add("its keeper reported that PostgreSQL had answered no new connections for %s; clients that were connected may have been served until now", failing)
	default:
		f.add("its keeper reported that PostgreSQL had not answered for %s", failing)
	}
	for _, d := range own.info.DegradedDisks {
		f.add("its keeper reported that the disk at %s %s", d.Path, inWords(d.State))
	}
	dead := f.isConfirmedDead(f.master) || f.out.Death
	switch {
	case dead && own.container == ContainerEnded:
		f.lost = append(f.lost, own.containerSuspect)
		f.add("its container had ended, according to its lifeline, and its keeper did not answer a ping for %s", pingTimeout)
	case dead:
		f.add("its keeper did not answer a ping for %s, and its PostgreSQL refused the sentinel's connections", pingTimeout)
	}
}

// addProxies adds what the proxies reported about the master.
func (f *failure) addProxies() {
	for _, uid := range cluster.SortedKeys(f.mem.proxies) {
		switch s := f.mem.proxies[uid]; {
		case !s.present || !s.proven:
		case s.info.Suspect == f.master.UID:
			f.lost = append(f.lost, s.suspect)
			f.add("proxy %s reported %s that its connections were refused", uid, f.ago(s.since))
		case s.info.Unanswered == f.master.UID:
			f.add("proxy %s reported %s that it accepted connections, but did not answer", uid, f.ago(s.since))
		case s.info.MasterSeen != 0:
			f.add("proxy %s last connected to it or received data from it %s", uid, f.ago(s.since-s.info.MasterSeen))
		}
	}
}

// addStandbys adds what the keepers of the other DBs reported about the master.
func (f *failure) addStandbys() {
	for _, uid := range cluster.SortedKeys(f.cd.DBs) {
		db := f.cd.DBs[uid]
		s := f.mem.keepers[db.Spec.KeeperUID]
		switch {
		case uid == f.master.UID || !s.proven || f.report(db) == nil:
		case s.info.Suspect == f.master.UID && f.keeperOf(db).Status.Healthy: // else it may have been about an earlier failure
			f.lost = append(f.lost, s.suspect)
			f.add("standby %s reported %s that it had lost the master, and that its connections were refused", db.Spec.KeeperUID, f.ago(s.since))
		case f.saysItStreams(db, f.master):
			f.add("standby %s reported %s that its connection to the master was open", db.Spec.KeeperUID, f.ago(s.since))
		default:
			f.add("standby %s reported %s that it received nothing from the master", db.Spec.KeeperUID, f.ago(s.since))
		}
	}
}

// accountOfElection returns the state of all DBs at the election. Call it before the cluster data
// is changed for the election.
func (p *pass) accountOfElection(elected, master *cluster.DB) *event.Evidence {
	out := &event.Evidence{
		Synchronous: master.Spec.SynchronousReplication,
		Behind:      uint64(max(master.Status.XLogPos, elected.Status.XLogPos) - elected.Status.XLogPos),
	}
	if down := p.shutDownAt(master); down != 0 {
		out.Complete = p.report(elected).ReplayPos > down
	}
	out.Facts = []string{fmt.Sprintf("%s had WAL up to %s and was elected", elected.Spec.KeeperUID, wal.LSN(elected.Status.XLogPos))}
	cands := p.candidates(master)
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if uid == elected.UID || uid == master.UID {
			continue
		}
		fact := db.Spec.KeeperUID + " "
		if db.Status.XLogPos != 0 {
			fact += fmt.Sprintf("had WAL up to %s and ", wal.LSN(db.Status.XLogPos))
		}
		if slices.Contains(cands, db) {
			fact += "could have been elected too"
		} else {
			fact += "could not be elected, because " + p.whyNot(db, master)
		}
		out.Facts = append(out.Facts, fact)
	}
	return out.Bounded()
}

// shutDownAt returns where the last record of a master begins that was shut down normally; 0 if
// that isn't known.
func (p *pass) shutDownAt(master *cluster.DB) wal.LSN {
	if st := p.Switchover; st != nil && st.Master == master.UID {
		if h := p.reportedHandover(master, st); h != nil && h.Stopped {
			return h.Position
		}
	}
	return p.mem.keepers[master.Spec.KeeperUID].info.ShutDownAt
}

// whyNot returns why a DB is no candidate. The conditions have the same order as in candidates.
func (p *pass) whyNot(db, master *cluster.DB) string {
	switch {
	case slices.Contains(p.Forked, db.UID):
		return "its timeline may differ from the master's despite the same number"
	case !db.Status.Healthy:
		return "it was not healthy"
	case !converged(db):
		return "it had not applied its last change"
	case !canBeMaster(p.keeperOf(db)):
		return "its keeper can't have the master"
	case p.standingOf(db, master) == invalid:
		return "its data had diverged from the master's"
	case master.Spec.SynchronousReplication:
		return "it was not known to have every acknowledged commit"
	case !p.lagAcceptable(db, master):
		return "it lagged more than maxStandbyLag allows"
	}
	return "another standby had more"
}
