package detector

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
)

// FailureEvidence summarizes, for the history, what each process last reported about a failed
// master. dead is true if its death is confirmed. No decision depends on the result.
func (d *Detector) FailureEvidence(master *cluster.DB, dead bool) *event.Evidence {
	s := summary{detector: d, master: master}
	s.addHeartbeat()
	s.addReport()
	if dead {
		s.addProbe()
	}
	s.addProxies()
	s.addStandbys()

	if len(s.lostAt) > 0 {
		s.evidence.Lost = d.Timer.WallAt(slices.Min(s.lostAt))
	}
	return s.evidence.Bounded()
}

// summary builds the evidence of a master's failure.
type summary struct {
	detector *Detector
	master   *cluster.DB
	evidence event.Evidence
	lostAt   []mono.Time // when each observer lost contact with the master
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
	case report.Killed:
		s.add("its keeper reported that it had killed PostgreSQL for a drill")
	case report.StartFailures > 0 && report.StartError != "":
		s.add("its keeper reported that PostgreSQL had failed to start %d times: %s", report.StartFailures, report.StartError)
	case report.StartFailures > 0:
		s.add("its keeper reported that PostgreSQL had failed to start %d times", report.StartFailures)
	case report.Hung:
		s.add("its keeper reported that PostgreSQL had answered no new connections for %s; "+
			"clients that were connected may have been served until now", failingFor)
	default:
		s.add("its keeper reported that PostgreSQL had not answered for %s", failingFor)
	}

	for _, disk := range info.DegradedDisks {
		s.add("its keeper reported that the disk at %s %s", disk.Path, DescribeDisk(disk.State))
	}
}

func (s *summary) addProbe() {
	if k := s.keeper(); k.Container == ContainerEnded {
		s.lostAt = append(s.lostAt, k.ContainerLostAt)
		s.add("its container had ended, according to its lifeline, and its keeper did not answer a ping for %s", PingTimeout)
		return
	}
	s.add("its keeper did not answer a ping for %s, and its PostgreSQL refused the sentinel's connections", PingTimeout)
}

func (s *summary) addProxies() {
	proxies := s.detector.State.Proxies
	for _, uid := range cluster.SortedKeys(proxies) {
		p := proxies[uid]
		switch age := s.age(p.HeartbeatAt); {
		case !p.Present || !p.HeartbeatSeen:
		case p.Info.Suspect == s.master.UID:
			s.lostAt = append(s.lostAt, p.SuspectSince)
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
		case k.Info.Suspect == s.master.UID && d.Data.Keepers[name].Status.Healthy:
			// The suspicion of an unhealthy keeper may be about an earlier failure.
			s.lostAt = append(s.lostAt, k.SuspectSince)
			s.add("standby %s reported %s earlier that it had lost the master, and that its connections were refused", name, age)
		case d.reportsStreamingFrom(db, s.master):
			s.add("standby %s reported %s earlier that its connection to the master was open", name, age)
		default:
			s.add("standby %s reported %s earlier that it received nothing from the master", name, age)
		}
	}
}
