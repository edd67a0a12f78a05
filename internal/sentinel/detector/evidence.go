package detector

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
)

// FailureEvidence summarizes, for the history, what each process last reported about a failed
// master. No decision depends on the result.
func (d *Detector) FailureEvidence(master *cluster.DB) *event.Evidence {
	s := summary{detector: d, master: master}
	s.addHeartbeat()
	s.addReport()
	s.addSuspicion()
	s.addProxies()
	s.addStandbys()
	return s.evidence.Bounded()
}

// summary builds the evidence of a master's failure.
type summary struct {
	detector *Detector
	master   *cluster.DB
	evidence event.Evidence
}

func (s *summary) add(format string, args ...any) {
	s.evidence.Facts = append(s.evidence.Facts, fmt.Sprintf(format, args...))
}

func (s *summary) age(t mono.Time) time.Duration {
	return max(0, s.detector.Timer.Now.Sub(t)).Round(time.Millisecond)
}

func (s *summary) keeper() KeeperObservation {
	return s.detector.State.Keepers[s.master.Spec.KeeperUID]
}

func (s *summary) addHeartbeat() {
	k := s.keeper()
	if k.HeartbeatSeen {
		healthyUntil := k.HeartbeatAt
		if failing := s.detector.State.DBs[s.master.UID].Failing; failing.Active && !k.Info.Stopping {
			healthyUntil = min(healthyUntil, failing.Since)
		}
		s.evidence.LastHealthy = s.detector.Timer.WallAt(healthyUntil)
	}

	switch age := s.age(k.HeartbeatAt); {
	case k.Info.Stopping && k.HeartbeatSeen:
		s.evidence.Stopped = true
		s.add("its keeper was stopped normally %s earlier, and not started again", age)
	case k.Info.Stopping:
		s.add("its keeper was stopped normally at least %s earlier, and not started again", age)
	case k.HeartbeatSeen:
		s.add("its keeper last reported %s earlier", age)
	default: // it may have died long before this sentinel started
		s.add("its keeper had not reported for at least %s", age)
	}
}

func (s *summary) addReport() {
	info := s.keeper().Info
	failingFor := s.age(s.detector.State.DBs[s.master.UID].Failing.Since)

	switch report := s.detector.State.Report(s.master); {
	case report == nil || report.Healthy || info.Stopping:
	case report.StartFailures > 0 && report.StartError != "":
		s.add("its keeper reported that PostgreSQL had failed to start %d times: %s", report.StartFailures, report.StartError)
	case report.StartFailures > 0:
		s.add("its keeper reported that PostgreSQL had failed to start %d times", report.StartFailures)
	case report.Login.IsFatal():
		s.add("its keeper reported that PostgreSQL had answered no new connections for %s; "+
			"clients that were connected may have been served until now", failingFor)
	default:
		s.add("its keeper reported that PostgreSQL had not answered for %s", failingFor)
	}

	for _, disk := range info.DegradedDisks {
		s.add("its keeper reported that the disk at %s %s", disk.Path, describeDisk(disk.State))
	}
}

func (s *summary) addSuspicion() {
	d := s.detector
	if !d.Suspected(s.master) {
		return
	}

	suspicion := d.State.Suspicion
	lostAt := suspicion.ConfirmedAt.Add(-suspicion.Lost)
	s.evidence.Lost = d.Timer.WallAt(lostAt)
	s.add("keeper %s had lost it %s earlier (%s), and no process refuted its %d suspicions",
		suspicion.Keeper, s.age(lostAt), suspicion.Cause, suspicion.Count)
}

func (s *summary) addProxies() {
	proxies := s.detector.State.Proxies
	for _, uid := range cluster.SortedKeys(proxies) {
		p := proxies[uid]
		switch age := s.age(p.HeartbeatAt); {
		case !p.Present || !p.HeartbeatSeen:
		case p.Info.Refused == s.master.UID:
			s.add("proxy %s reported %s earlier that its connections were refused", uid, age)
		case p.Info.Unanswered == s.master.UID:
			s.add("proxy %s reported %s earlier that it accepted connections, but did not answer", uid, age)
		case p.Info.MasterSeen != 0:
			received := p.HeartbeatAt.Add(-p.Info.MasterSeen)
			s.add("proxy %s last connected to it or received data from it %s earlier", uid, s.age(received))
		}
	}
}

func (s *summary) addStandbys() {
	d := s.detector
	for _, uid := range cluster.SortedKeys(d.Data.DBs) {
		db := d.Data.DBs[uid]
		name := db.Spec.KeeperUID
		k := d.State.Keepers[name]

		switch age := s.age(k.HeartbeatAt); {
		case uid == s.master.UID || !k.HeartbeatSeen || d.State.Report(db) == nil:
		case d.Suspects(name):
			s.add("standby %s reported %s earlier, and had lost the master", name, age)
		case d.State.Report(db).ReceiverUp:
			s.add("standby %s reported %s earlier that its connection to the master was open", name, age)
		default:
			s.add("standby %s reported %s earlier that it received nothing from the master", name, age)
		}
	}
}
