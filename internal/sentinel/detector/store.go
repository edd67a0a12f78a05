package detector

import (
	"maps"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// The numbers of consecutive store calls for which timeouts allow (protocol.md C9).
const (
	// gapCalls are the calls between two heartbeats or reads: a renewal, a write or a read, and one more after a
	// conflict.
	gapCalls = 3
	// ReportCalls are needed by a keeper that has restarted or reconnected: two reads, a lease and the write.
	ReportCalls = 4
	// ConvergenceCalls are needed by a keeper to apply a change.
	ConvergenceCalls = cluster.ConvergenceCalls
)

// Delay returns the extra time that this number of consecutive calls may take because the store is slow. The latency of
// other processes is unknown, so this sentinel's own recent calls serve as the estimate.
func (o *StoreObservation) Delay(calls int) time.Duration {
	return cluster.StoreDelay(o.MaxLatency.Value, calls)
}

// MaxHeartbeatGap returns the longest interval between two heartbeats, or two reads of the store,
// that is not an outage. They are one sleepInterval apart, and may be late.
func (o *StoreObservation) MaxHeartbeatGap(settings *cluster.Settings) time.Duration {
	return settings.SleepInterval.Duration*3/2 + o.Delay(gapCalls)
}

// WriteDue returns when the leading sentinel must write to test the store, unless it observes another write before. The
// time is slightly longer than sleepInterval, so in a healthy cluster the keepers' heartbeats always come first.
func (s *State) WriteDue(settings cluster.Settings) mono.Time {
	return s.Store.LastWrite.Add(settings.SleepInterval.Duration * 11 / 10)
}

// RecordWrite records that the store has accepted a write of this sentinel. If that ends an outage
// of the store, all timeouts start again.
func (s *State) RecordWrite(settings cluster.Settings, now mono.Time) {
	if s.Store.responseOverdue(&settings, now) || s.Store.writeOverdue(&settings, now) {
		s.resetTimeouts(now)
		s.Service.recordGap(now)
	}
	s.Store.LastResponse = now
	s.Store.LastWrite = now
}

// RecordLatency records that the store has answered a call of this sentinel that was sent at that time.
func (s *State) RecordLatency(settings cluster.Settings, sent, now mono.Time) {
	latency, slowest := now.Sub(sent), s.Store.MaxLatency
	isOutdated := now.Sub(slowest.Since) > settings.SleepInterval.Duration*3/2
	if latency >= slowest.Value || isOutdated {
		s.Store.MaxLatency = Tracked[time.Duration]{Value: latency, Since: now}
	}
}

// slowStoreMargin returns how long the store may take for the heartbeat of a keeper that has restarted or reconnected.
// A keeper that has already failed gets no margin, because a slow call would otherwise make it healthy again.
func (d *Detector) slowStoreMargin(keeperUID string) time.Duration {
	if stored := d.Data.Keepers[keeperUID]; stored == nil || !stored.Status.Healthy {
		return 0
	}
	return d.State.Store.Delay(ReportCalls)
}

// resetTimeouts restarts the timeouts of all keepers and DBs.
func (s *State) resetTimeouts(now mono.Time) {
	s.Keepers = maps.Clone(s.Keepers)
	for uid, k := range s.Keepers {
		k.HeartbeatAt = now
		k.HeartbeatSeen = false
		s.Keepers[uid] = k
	}

	s.DBs = maps.Clone(s.DBs)
	for uid, db := range s.DBs {
		db.resetTimeouts(now)
		s.DBs[uid] = db
	}
}

// observe adds a view of the store, and reports whether it ends an outage. An outage is a gap between two observed
// writes, or between two responses to this sentinel, that is longer than MaxHeartbeatGap.
func (o *StoreObservation) observe(v cluster.View, now mono.Time, linearizable bool) (recovered bool) {
	settings := v.Data.Cluster.Spec.Settings()
	if v.Newest != o.Revision {
		recovered = o.writeOverdue(&settings, now)
		o.Revision = v.Newest
		o.LastWrite = now
	}
	if linearizable {
		recovered = recovered || o.responseOverdue(&settings, now)
		o.HasRead = true
		o.LastResponse = now
	}
	return recovered
}

func (o *StoreObservation) responseOverdue(settings *cluster.Settings, now mono.Time) bool {
	return !o.LastResponse.IsZero() && now.Sub(o.LastResponse) > o.MaxHeartbeatGap(settings)
}

func (o *StoreObservation) writeOverdue(settings *cluster.Settings, now mono.Time) bool {
	return !o.LastWrite.IsZero() && now.Sub(o.LastWrite) > o.MaxHeartbeatGap(settings)
}

// StoreRejectsWrites reports whether no write was observed for so long that missing heartbeats are no evidence.
//
// A store can answer reads and reject writes: etcd does so when it is out of space, when its disk stalls, or when a
// role was lost. Every keeper then seems silent, and a working master would be replaced (protocol.md S7). A write by
// any process shows that writes work. If no process writes, the leading sentinel writes its own info; see
// [State.WriteDue].
func (d *Detector) StoreRejectsWrites() bool {
	return d.State.Store.writeOverdue(&d.Settings, d.Timer.Now)
}
