// Package suspicion decides for a keeper's failure detector: when to probe the master, when to write which suspicion,
// and which suspicions to refute (protocol.md D1 to D4). Package masterwatch executes the decisions.
//
// Start with Evidence, which turns the results of probes into a Loss. A Counter turns a Loss into suspicions, and a
// Refuter deletes those of other keepers. Each has a method that returns what is due now and when to ask again; the
// other methods record events.
package suspicion

import (
	"math"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// Never is the time of the next decision if only an event can make anything due.
const Never = mono.Time(math.MaxInt64)

const (
	// exitedGap and refusedGap are the times between two suspicions with these causes.
	exitedGap  = cluster.MinSuspicionGap
	refusedGap = 250 * time.Millisecond
	// maxFirstDelay bounds the silence before the first suspicion.
	maxFirstDelay = 500 * time.Millisecond
	// retryInterval is the delay after a failed call to the store.
	retryInterval = 250 * time.Millisecond
)

// Timing has the settings from which all other times derive.
type Timing struct {
	Silence      time.Duration // the effective silenceTimeout
	FailInterval time.Duration
}

// TimingOf returns the Timing of a cluster.
func TimingOf(s cluster.Settings) Timing {
	return Timing{Silence: s.EffectiveSilenceTimeout(), FailInterval: s.FailInterval.Duration}
}

// ProbeTimeout is how long a probe or a login may take.
func (t Timing) ProbeTimeout() time.Duration { return 12 * t.probeInterval() }

func (t Timing) probeInterval() time.Duration { return min(t.Silence/12, time.Second) }

// firstDelay is how long probes must have failed before the first suspicion.
func (t Timing) firstDelay(cause cluster.SuspicionCause) time.Duration {
	if cause == cluster.CauseSilent {
		return min(t.Silence/6, maxFirstDelay)
	}
	return 0
}

// gap is the time that other processes have for refuting each suspicion.
func (t Timing) gap(cause cluster.SuspicionCause) time.Duration {
	switch cause {
	case cluster.CauseExited:
		return exitedGap
	case cluster.CauseRefused:
		return refusedGap
	default:
		return t.Silence / 4
	}
}

// slowGap is the gap of a keeper whose suspicion has been refuted.
func (t Timing) slowGap() time.Duration { return max(t.Silence, t.FailInterval) / 4 }

// Lasting is the duration after which a Loss is no longer attributed to a restart or a short outage.
func (t Timing) Lasting() time.Duration { return t.FailInterval / 2 }
