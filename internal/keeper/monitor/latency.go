package monitor

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// latencyRounds is the number of rounds that a cluster.Latency summarizes.
	latencyRounds = 20
	// latencyExpiry is how long measurements are kept while there is no WAL to confirm.
	latencyExpiry = 10 * time.Second
	// followUpDelay is the time from the start of a round to its second sample. Each further sample doubles that time.
	followUpDelay = 25 * time.Millisecond
	// replacementRounds is the least number of rounds that shows whether a replacement has made commits faster.
	replacementRounds = 8
	// replacementCooldown is how long a standby keeps the latency that it had while listed, if they are not faster.
	replacementCooldown = 5 * time.Minute
)

// latencyTracker measures how long the standbys of a synchronous primary take to confirm WAL. A round begins every
// syncPollInterval. Its result for a standby is the time for which later samples show that the standby lacks the
// primary's position at that beginning, and at least flush_lag.
//
// flush_lag alone is not enough, because it describes only the latest confirmation. A standby that works in bursts or
// loses packets confirms the last WAL before each delay quickly, and shows that lag throughout the delay.
type latencyTracker struct {
	began    mono.Time // the current round
	position wal.LSN   // of the primary at that time
	standbys map[string]*standbyLatency
}

// standbyLatency is what has been measured of one connected standby.
type standbyLatency struct {
	rounds     []time.Duration // the results, the latest last
	measuredAt mono.Time       // when the latest of those rounds began
	confirmed  wal.LSN         // at the beginning of the current round
	pending    bool            // the standby lacks the position of the current round
	best       time.Duration

	listed   bool
	replaced bool // cluster.Latency.Replaced
	removal  removal
}

// A removal remembers the latency with which a standby left the list. A fault of all standbys may show only in the
// listed one: it receives no further WAL while commits wait, so TCP needs a timeout to detect a lost packet. Such
// standbys would otherwise keep replacing each other.
type removal struct {
	at     mono.Time
	mean   time.Duration
	rounds int // since then
}

// observe returns Followers.Latencies.
func (t *latencyTracker) observe(r postgresql.Observation) map[string]cluster.Latency {
	if !r.Queried {
		return nil
	}
	if !r.Primary || r.SyncNames == "" {
		*t = latencyTracker{}
		return nil
	}

	beginsRound := t.began.IsZero() || r.At.Sub(t.began) >= syncPollInterval
	names, _ := conf.ParseSyncNames(r.SyncNames) // PostgreSQL has accepted it
	connected := map[string]*standbyLatency{}
	for uid, row := range standbys(r) {
		confirmed, lag := row.Flush, row.FlushDelay
		if r.CommitsAwaitReplay() {
			confirmed, lag = row.Replay, row.ReplayDelay
		}
		s := cmp.Or(t.standbys[uid], &standbyLatency{confirmed: confirmed})
		connected[uid] = s

		s.pending = s.pending && confirmed < t.position
		if last := len(s.rounds) - 1; s.pending {
			s.rounds[last] = max(s.rounds[last], r.Began.Sub(t.began))
		}
		if beginsRound {
			s.beginRound(r, confirmed, lag)
		}
		s.setListed(slices.Contains(names, row.ApplicationName), r.At)
	}
	t.standbys = connected
	if beginsRound {
		t.began = r.At
		t.position = r.Position
	}

	latencies := map[string]cluster.Latency{}
	for uid, s := range t.standbys {
		if r.At.Sub(s.removal.at) >= replacementCooldown || t.isFasterSince(s.removal) {
			s.removal = removal{}
		}
		if len(s.rounds) == latencyRounds {
			latencies[uid] = s.summary()
		}
	}
	return latencies
}

// isFasterSince reports whether all listed standbys have been much faster since a removal than the removed one was.
func (t *latencyTracker) isFasterSince(removed removal) bool {
	for _, s := range t.standbys {
		since := s.rounds[max(0, len(s.rounds)-removed.rounds):]
		if s.listed && cluster.SlowFactor*mean(since) > removed.mean {
			return false
		}
	}
	return removed.rounds >= replacementRounds
}

// limitInterval shortens the interval until the next sample if the current round needs that. Only a standby that delays
// commits, or was replaced for that, causes additional samples.
func (t *latencyTracker) limitInterval(interval time.Duration, now mono.Time) time.Duration {
	elapsed := now.Sub(t.began)
	if elapsed >= syncPollInterval {
		return interval
	}
	for _, s := range t.standbys {
		if s.measuredAt == t.began {
			interval = min(interval, syncPollInterval-elapsed)
		}
		if s.pending && (s.listed || s.replaced) {
			interval = min(interval, max(elapsed, followUpDelay))
		}
	}
	return interval
}

// beginRound adds a result, unless the standby has had nothing to confirm since the previous round.
func (s *standbyLatency) beginRound(r postgresql.Observation, confirmed wal.LSN, lag time.Duration) {
	advanced := confirmed > s.confirmed
	var result time.Duration
	switch {
	case advanced: // otherwise the lag is that of an earlier round
		result = lag
		if lag > 0 {
			s.best = min(cmp.Or(s.best, lag), lag)
		}
	case s.pending:
		result = s.rounds[len(s.rounds)-1] + r.At.Sub(s.measuredAt)
	}
	s.confirmed = confirmed
	s.pending = confirmed < r.Position

	if r.At.Sub(s.measuredAt) > latencyExpiry {
		s.rounds = nil
	}
	if advanced || s.pending {
		s.rounds = append(s.rounds[max(0, len(s.rounds)+1-latencyRounds):], result)
		s.measuredAt = r.At
		s.removal.rounds++
	}
}

func (s *standbyLatency) setListed(listed bool, now mono.Time) {
	switch latency := mean(s.rounds); {
	case listed:
		s.replaced = false
		s.removal = removal{}
	case latency < cluster.MinSlowLatency:
		s.replaced = false
	case s.listed:
		s.replaced = true
		s.removal = removal{at: now, mean: latency}
	}
	s.listed = listed
}

func (s *standbyLatency) summary() cluster.Latency {
	overall := mean(s.rounds)
	lasting := overall
	for quarter := range slices.Chunk(s.rounds, latencyRounds/4) {
		lasting = min(lasting, mean(quarter))
	}
	return cluster.Latency{Mean: max(overall, s.removal.mean), Lasting: lasting, Best: s.best, Replaced: s.replaced}
}

// mean returns 0 for no durations.
func mean(durations []time.Duration) time.Duration {
	var sum time.Duration
	for _, d := range durations {
		sum += d
	}
	return sum / time.Duration(max(len(durations), 1))
}
