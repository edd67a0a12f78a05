package plan

import (
	"maps"
	"strconv"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
)

// FailureMode is a way in which the master's machine can fail.
type FailureMode int

const (
	// Crash means that the keeper and PostgreSQL die, and the machine refuses connections.
	Crash FailureMode = iota
	// Partition means that the machine no longer answers at all.
	Partition
)

// Forecast is the result of a simulated failure of the master.
type Forecast struct {
	// DB and Keeper are the new master, or "" if no DB would be elected.
	DB, Keeper string
	// After is the time from the failure to the election.
	After time.Duration
	// Behind is how many bytes of the master's WAL the DB lacked according to the last reports.
	Behind uint64
	// Why says why no DB would be elected.
	Why string
}

const (
	// maxPasses limits the passes of a simulation, not counting those that wait for a timeout.
	maxPasses = 200
	// crashDetection is how long keepers take to confirm a suspicion after a Crash (doc/protocol.md D2).
	crashDetection = 100 * time.Millisecond
	// simulationStart leaves room for heartbeats from before the simulation.
	simulationStart = mono.Time(1000 * time.Hour)
)

// SimulateFailover returns what would happen if the master failed now. It has no rules of its own: it
// simulates the other processes and calls Next, as the leading sentinel would. silent has the keepers
// and proxies that already send no heartbeats, by UID, and for how long.
func SimulateFailover(in Input, silent map[string]time.Duration, mode FailureMode) Forecast {
	master := in.Data.Master()
	if master == nil || in.Data.Cluster.Status.Phase != cluster.Normal {
		return Forecast{Why: "the cluster has no master yet"}
	}
	if in.Pause != nil {
		return Forecast{Why: "the cluster is paused"}
	}

	s := newSimulation(in, silent, mode)
	settings := in.Data.Cluster.Spec.Settings()
	timeouts := settings.FailInterval.Duration + detector.LegacyProxyTimeout(settings.ProxyTimeout.Duration)
	for range maxPasses + int(timeouts/settings.SleepInterval.Duration) {
		s.publishHeartbeats()
		s.state.Observe(s.in.View, s.in.Now, true)

		d := Next(s.in, s.state)
		if d.WhyNotReplaced != "" {
			return Forecast{Why: d.WhyNotReplaced}
		}
		if d.Data != nil && d.Data.Master().UID != master.UID {
			elected, last := d.Data.Master(), d.Data.DBs[master.UID].Status.XLogPos
			return Forecast{
				DB:     elected.UID,
				Keeper: elected.Spec.KeeperUID,
				After:  s.in.Now.Sub(simulationStart),
				Behind: uint64(last - min(last, elected.Status.XLogPos)),
			}
		}
		s.apply(d)
	}
	return Forecast{Why: "no election would succeed"}
}

// simulation is a cluster whose master has failed.
type simulation struct {
	in     Input
	state  detector.State
	silent map[string]time.Duration
	passes int
	// From confirmedAt on, keepers suspect the master for that cause.
	confirmedAt mono.Time
	cause       cluster.SuspicionCause

	initial          *cluster.ClusterData
	lastMasterReport *cluster.PostgresState
}

func newSimulation(in Input, silent map[string]time.Duration, mode FailureMode) *simulation {
	s := &simulation{silent: silent, initial: in.Data}
	s.cause, s.confirmedAt = expectedSuspicion(in, silent, mode)

	in.Data = in.Data.Clone()
	in.Keepers = maps.Clone(in.Keepers)
	in.Proxies = maps.Clone(in.Proxies)
	in.Now = simulationStart
	in.NewUID = func() string { return "simulated" }
	in.Pick = func(int) int { return 0 }

	// Nothing but the failure may change the master.
	in.Operations, in.Suspicions = nil, nil
	in.Switchover, in.Scheduled = nil, nil
	for _, k := range in.Data.Keepers {
		k.Status.ForceFail = false
	}
	s.in = in

	// After a read of an empty store, every info that appears counts as a heartbeat.
	s.state.Observe(cluster.View{}, in.Now, true)
	s.state.Observe(in.View, in.Now, true)
	for uid, k := range s.state.Keepers {
		k.HeartbeatAt = k.HeartbeatAt.Add(-silent[uid])
		if !k.LegacySince.IsZero() {
			k.LegacySince = k.LegacySince.Add(-cluster.GrantWait) // it has not started just now
		}
		s.state.Keepers[uid] = k
	}
	for uid, p := range s.state.Proxies {
		p.HeartbeatAt = p.HeartbeatAt.Add(-silent[uid])
		s.state.Proxies[uid] = p
	}

	s.lastMasterReport = s.state.Report(s.initial.Master())
	return s
}

// expectedSuspicion returns why and when keepers would confirm a suspicion. The cause is "" if they would not: a
// failure that has begun without a suspicion is one that they don't detect.
func expectedSuspicion(
	in Input, silent map[string]time.Duration, mode FailureMode,
) (cluster.SuspicionCause, mono.Time) {
	if mode == Crash {
		return cluster.CauseExited, simulationStart.Add(crashDetection)
	}

	keeper := in.Data.Master().Spec.KeeperUID
	_, isSilent := silent[keeper]
	report := in.Keepers[keeper].PostgresState
	refutes := !isSilent && report != nil && !report.Healthy
	if refutes || (isSilent && len(in.Suspicions) == 0) {
		return "", 0
	}
	return cluster.CauseSilent, simulationStart.Add(in.Data.Cluster.Spec.Settings().EffectiveSilenceTimeout())
}

// apply does what the sentinel's loop would do with the decision, and advances the clocks.
func (s *simulation) apply(d Decision) {
	elapsed := time.Millisecond
	if d.Data != nil {
		s.in.Data, s.in.Records = d.Data, d.Records
	} else {
		elapsed = s.in.Data.Cluster.Spec.Settings().SleepInterval.Duration
		for _, wake := range []mono.Time{d.Wake, s.confirmedAt} {
			if wake > s.in.Now {
				elapsed = min(elapsed, wake.Sub(s.in.Now))
			}
		}
	}

	s.in.Now = s.in.Now.Add(elapsed)
	s.in.Wall = s.in.Wall.Add(elapsed)
}

// publishHeartbeats lets every process that still runs apply the cluster data and report.
func (s *simulation) publishHeartbeats() {
	s.passes++
	s.in.Newest++
	infoUID, master := "simulated"+strconv.Itoa(s.passes), s.initial.Master()

	s.in.Suspicions = map[string]cluster.Suspicion{}
	for uid, info := range s.in.Keepers {
		if _, silent := s.silent[uid]; silent || uid == master.Spec.KeeperUID {
			continue
		}
		info.InfoUID = infoUID
		probes := !info.Protocol.IsLegacy() && s.in.Data.DBOf(uid) != nil
		if probes && s.cause != "" && s.in.Now >= s.confirmedAt {
			s.in.Suspicions[uid] = cluster.Suspicion{
				ClusterUID: info.ClusterUID, DB: master.UID, Generation: s.in.Data.Master().Generation,
				BootUUID: info.BootUUID, Count: cluster.ConfirmedCount, Cause: s.cause,
			}
		}
		if info.PostgresState != nil {
			info.PostgresState = s.disconnectedReport(*info.PostgresState)
		}
		s.in.Keepers[uid] = info
	}

	for uid, info := range s.in.Proxies {
		if _, silent := s.silent[uid]; silent {
			continue
		}
		info.InfoUID, info.Generation = infoUID, s.in.Data.Proxy.Generation
		s.in.Proxies[uid] = info
	}
}

// disconnectedReport returns a standby's report after it has lost the master. It uses the position that
// the master reported for the standby, because their own reports are from different moments.
func (s *simulation) disconnectedReport(report cluster.PostgresState) *cluster.PostgresState {
	report.ReceiverUp = false
	if db := s.in.Data.DBs[report.UID]; db != nil && report.Generation == s.initial.DBs[report.UID].Generation {
		report.Generation = db.Generation
	}
	if master := s.lastMasterReport; master != nil && report.TimelineID == master.TimelineID {
		report.XLogPos = max(report.XLogPos, master.Flushed[report.UID])
		report.ReplayPos = max(report.ReplayPos, report.XLogPos)
	}
	return &report
}
