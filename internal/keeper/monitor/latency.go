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
	// recentRounds is the number of completed rounds that cluster.Latency.Recent summarizes.
	recentRounds = 4
	// latencyExpiry is how long measurements are kept while there is no WAL to confirm.
	latencyExpiry = 10 * time.Second
	// followUpDelay is the time from the start of a round to its second sample. Each further sample doubles that time.
	followUpDelay = 25 * time.Millisecond
	// replacementRounds is the least number of rounds that shows whether a replacement has made commits faster.
	replacementRounds = 8
	// replacementCooldown is how long a replaced standby keeps the latency that it had while it was listed, unless its
	// replacement has made commits faster.
	replacementCooldown = 5 * time.Minute
)

// latencyTracker measures how long the standbys of a synchronous primary take to confirm WAL. The sentinel uses the
// result to replace a slow synchronous standby.
//
// PostgreSQL's flush_lag is not enough for that, because it describes only the latest confirmation. A standby that
// works in bursts or loses packets confirms the last WAL before each delay quickly, and shows that low lag throughout
// the delay.
//
// So the tracker measures in rounds. Every syncPollInterval it records the primary's position. The result of that round
// for a standby is how long later samples show that the standby lacks this position, and at least its flush_lag.
type latencyTracker struct {
	began    mono.Time // when the current round began; zero before the first
	position wal.LSN   // of the primary at that time
	// standbys has the standbys that were connected in the last sample, by DB UID.
	standbys map[string]*standbyLatency
}

// standbyLatency is what has been measured of one connected standby.
type standbyLatency struct {
	// rounds has at most latencyRounds results, the latest last. It omits the rounds in which there was nothing to
	// confirm, and is not empty while pending is set.
	rounds     []time.Duration
	measuredAt mono.Time     // when the latest of those rounds began
	confirmed  wal.LSN       // what the standby had confirmed when the current round began
	pending    bool          // the standby still lacks the position of the current round
	best       time.Duration // the lowest lag above 0 during this connection

	listing listing
	removal removal
}

// listing is the relation of a standby to synchronous_standby_names. Only observeListing changes it.
//
//	unlisted | replaced -> listed    it was added to the list
//	listed -> replaced               it was removed while it was slow
//	listed | replaced -> unlisted    it is not in the list, and is not slow
type listing int

const (
	unlisted listing = iota
	listed
	replaced // see cluster.Latency.Replaced
)

// A removal remembers the latency with which a slow standby left the list. The zero value means that there is none.
//
// A fault that all standbys share may show only in the listed one. That standby is sent no further WAL while commits
// wait for it, so TCP needs a timeout to detect a lost packet. Each standby would then look fast as soon as it has left
// the list, and they would keep replacing each other. So the standby keeps this latency until replacementCooldown has
// passed, or its replacement has proven to be faster.
type removal struct {
	at     mono.Time
	mean   time.Duration
	rounds int // the number of the standby's rounds since then
}

// observe returns Followers.Latencies.
func (t *latencyTracker) observe(o postgresql.Observation) map[string]cluster.Latency {
	if !o.Queried {
		return nil
	}
	if !o.Primary || o.SyncNames == "" {
		*t = latencyTracker{}
		return nil
	}

	beginsRound := t.began.IsZero() || o.At.Sub(t.began) >= syncPollInterval
	names, _ := conf.ParseSyncNames(o.SyncNames) // PostgreSQL has accepted it
	connected := map[string]*standbyLatency{}
	for uid, row := range standbys(o) {
		confirmed, lag := row.Flush, row.FlushDelay
		if o.CommitsAwaitReplay() {
			confirmed, lag = row.Replay, row.ReplayDelay
		}
		s := cmp.Or(t.standbys[uid], &standbyLatency{confirmed: confirmed})
		connected[uid] = s

		if confirmed >= t.position {
			s.pending = false
		}
		if s.pending {
			s.extendRound(o.Began.Sub(t.began))
		}
		if beginsRound {
			s.beginRound(o, confirmed, lag)
		}
		s.observeListing(slices.Contains(names, row.ApplicationName), o.At)
	}
	t.standbys = connected
	if beginsRound {
		t.began = o.At
		t.position = o.Position
	}

	latencies := map[string]cluster.Latency{}
	for uid, s := range t.standbys {
		if o.At.Sub(s.removal.at) >= replacementCooldown || t.isFasterSince(s.removal) {
			s.removal = removal{}
		}
		if len(s.rounds) > recentRounds {
			latencies[uid] = s.summary()
		}
	}
	return latencies
}

// isFasterSince reports whether all listed standbys have been much faster since a removal than the removed one was.
func (t *latencyTracker) isFasterSince(removed removal) bool {
	for _, s := range t.standbys {
		since := s.rounds[max(0, len(s.rounds)-removed.rounds):]
		if s.listing == listed && cluster.SlowFactor*mean(since) > removed.mean {
			return false
		}
	}
	return removed.rounds >= replacementRounds
}

// limitInterval shortens the interval until the next sample if the measurement needs that. While there is WAL to
// confirm, the next round must begin on time. Additional samples within a round are taken only for a standby that
// delays commits, or that was replaced for doing so.
func (t *latencyTracker) limitInterval(interval time.Duration, now mono.Time) time.Duration {
	elapsed := now.Sub(t.began)
	if elapsed >= syncPollInterval {
		return interval
	}
	for _, s := range t.standbys {
		if s.measuredAt == t.began {
			interval = min(interval, syncPollInterval-elapsed)
		}
		if s.pending && s.listing != unlisted {
			interval = min(interval, max(elapsed, followUpDelay))
		}
	}
	return interval
}

// extendRound records that the standby has lacked the position of the current round for at least that long.
func (s *standbyLatency) extendRound(waited time.Duration) {
	last := len(s.rounds) - 1
	s.rounds[last] = max(s.rounds[last], waited)
}

// beginRound adds a result, unless the standby has had nothing to confirm since the previous round.
func (s *standbyLatency) beginRound(o postgresql.Observation, confirmed wal.LSN, lag time.Duration) {
	advanced := confirmed > s.confirmed
	var result time.Duration
	switch {
	case advanced:
		// The lag describes the latest confirmation, so it belongs to this round only if there has been a new one.
		result = lag
		if lag > 0 {
			s.best = min(cmp.Or(s.best, lag), lag)
		}
	case s.pending:
		// The standby has confirmed nothing during a whole round, so its wait continues.
		result = s.rounds[len(s.rounds)-1] + o.At.Sub(s.measuredAt)
	}
	s.confirmed = confirmed
	s.pending = confirmed < o.Position

	if o.At.Sub(s.measuredAt) > latencyExpiry {
		s.rounds = nil
	}
	if advanced || s.pending {
		oldestKept := max(0, len(s.rounds)+1-latencyRounds)
		s.rounds = append(s.rounds[oldestKept:], result)
		s.measuredAt = o.At
		s.removal.rounds++
	}
}

// observeListing updates s.listing, and records the removal of a slow standby from the list.
func (s *standbyLatency) observeListing(isListed bool, now mono.Time) {
	latency := max(mean(s.rounds), s.recent())
	switch {
	case isListed:
		s.listing = listed
		s.removal = removal{}
	case latency < cluster.MinSlowLatency:
		s.listing = unlisted
	case s.listing == listed:
		s.listing = replaced
		s.removal = removal{at: now, mean: latency}
	}
}

// summary returns what is published. Lasting is the mean of the fastest quarter of the rounds, so one delay doesn't
// raise it.
func (s *standbyLatency) summary() cluster.Latency {
	overall := mean(s.rounds)
	var lasting time.Duration
	if len(s.rounds) == latencyRounds {
		lasting = overall
		for quarter := range slices.Chunk(s.rounds, latencyRounds/4) {
			lasting = min(lasting, mean(quarter))
		}
	}
	return cluster.Latency{
		Mean:     max(overall, s.removal.mean),
		Lasting:  lasting,
		Recent:   s.recent(),
		Best:     s.best,
		Replaced: s.listing == replaced,
	}
}

// recent returns cluster.Latency.Recent, or 0 if there are too few rounds. It leaves out the latest round, whose result
// may still grow.
func (s *standbyLatency) recent() time.Duration {
	latest := len(s.rounds) - 1
	if latest < recentRounds {
		return 0
	}
	return slices.Min(s.rounds[latest-recentRounds : latest])
}

// mean returns 0 for no durations.
func mean(durations []time.Duration) time.Duration {
	var sum time.Duration
	for _, d := range durations {
		sum += d
	}
	return sum / time.Duration(max(len(durations), 1))
}
