package report

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	trafficInterval = 2 * time.Second
	// trafficReadings is the number of readings that the published traffic spans at most. TCP sends few segments while
	// many are lost, so this is longer than the time that a cluster.Latency covers.
	trafficReadings = 15
)

// A trafficReading has the kernel's counters of the WAL senders, by process ID.
type trafficReading struct {
	at       mono.Time
	counters map[int]cluster.Traffic
}

// RunTrafficChecks measures cluster.PostgresState.Traffic while a standby is slow, until ctx ends. The time that a
// standby takes to confirm WAL doesn't show whether the network or a process is slow, but the kernel's counters do.
func (r *Reporter) RunTrafficChecks(ctx context.Context) {
	var readings []trafficReading
	for mono.Sleep(ctx, trafficInterval) {
		senders := sendersToMeasure(r.opts.Snapshots.Load().Instance)
		if len(senders) == 0 {
			readings = nil
			r.traffic.Set(nil)
			continue
		}

		counters, err := r.opts.TCPTraffic(slices.Collect(maps.Keys(senders)))
		if err != nil {
			r.opts.Log.Debug("cannot measure the standbys' connections", zap.Error(err))
		}
		latest := trafficReading{r.opts.Clock(), counters}

		traffic := map[string]cluster.Traffic{}
		for pid, now := range counters {
			hasSender := func(reading trafficReading) bool { return reading.counters[pid] != cluster.Traffic{} }
			if i := slices.IndexFunc(readings, hasSender); i >= 0 {
				traffic[senders[pid]] = now.Since(readings[i].counters[pid], latest.at.Sub(readings[i].at))
			}
		}
		r.traffic.Set(traffic)
		readings = append(readings[max(0, len(readings)+1-trafficReadings):], latest)
	}
}

// sendersToMeasure returns the DB UIDs of all standbys by the process IDs of their WAL senders, if any standby is slow.
func sendersToMeasure(o postgresql.Observation) map[int]string {
	isSlow := func(l cluster.Latency) bool { return l.Mean >= cluster.MinSlowLatency }
	if !slices.ContainsFunc(slices.Collect(maps.Values(o.Latencies)), isSlow) {
		return nil
	}

	senders := map[int]string{}
	for _, row := range o.Standbys {
		if uid, ours := conf.DBUID(row.Slot); ours {
			senders[row.PID] = uid
		}
	}
	return senders
}
