package sentinel

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// clockSamples has the latest heartbeats of each process, by the keys of cluster.SentinelInfo.ClockOffsets. Only a
// process that sees heartbeats arrive can compare clocks, so the sentinel does that for "stolonctl doctor". No decision
// depends on it (protocol.md C2).
type clockSamples map[string]clockSample

type clockSample struct {
	published time.Time // by the clock of the process
	// offsets has, for up to three heartbeats, by how much the time in each was ahead of the time of its observation.
	offsets []time.Duration
}

// observe returns the samples after the heartbeats of st, which the sentinel has seen at the wall-clock time now.
func (c clockSamples) observe(st *store.State, now time.Time) clockSamples {
	next := make(clockSamples, len(c))
	add := func(process string, published time.Time) {
		if published.IsZero() { // a process of 0.17
			return
		}
		sample := c[process]
		if !published.Equal(sample.published) {
			sample.published = published
			sample.offsets = append(sample.offsets[max(0, len(sample.offsets)-2):], published.Sub(now))
		}
		next[process] = sample
	}

	for uid, info := range st.Keepers {
		add("keeper "+uid, info.Published)
	}
	for uid, info := range st.Sentinels {
		add("sentinel "+uid, info.Published)
	}
	for uid, info := range st.Proxies {
		add("proxy "+uid, info.Published)
	}
	return next
}

// offsets returns the value of cluster.SentinelInfo.ClockOffsets. A heartbeat that is observed late makes its clock
// seem behind, so the highest of three offsets counts.
func (c clockSamples) offsets() map[string]cluster.Duration {
	offsets := map[string]cluster.Duration{}
	for process, sample := range c {
		if len(sample.offsets) < 3 {
			continue
		}
		if offset := slices.Max(sample.offsets); offset.Abs() >= cluster.MaxClockSkew {
			offsets[process] = cluster.Duration{Duration: offset.Round(time.Second)}
		}
	}
	return offsets
}
