package monitor

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// A standbyModel returns up to which time a standby has confirmed the primary's WAL, and its flush_lag.
type standbyModel func(now time.Duration) (confirmed, lag time.Duration)

func prompt(now time.Duration) (confirmed, lag time.Duration) { return now, time.Millisecond }

func inBursts(now time.Duration) (confirmed, lag time.Duration) {
	return now.Truncate(310 * time.Millisecond), time.Millisecond
}

func behindBy(d time.Duration) standbyModel {
	return func(now time.Duration) (confirmed, lag time.Duration) { return now - d, d }
}

// latencyRun is a primary with the standbys a and b, whose WAL position is the time of its last write.
type latencyRun struct {
	tracker      latencyTracker
	now, written time.Duration
	listed       string
	idle         bool

	latest  map[string]cluster.Latency
	samples int
}

func newLatencyRun() *latencyRun { return &latencyRun{now: time.Hour, listed: "a"} }

// run reports whether the listed standby was at any time much slower than the other one.
func (l *latencyRun) run(d time.Duration, a, b standbyModel) (slower bool) {
	for end := l.now + d; l.now < end; l.samples++ {
		if !l.idle {
			l.written = l.now
		}
		at := mono.Time(0).Add(l.now)
		r := postgresql.Observation{Began: at, At: at, Queried: true,
			Sample: postgresql.Sample{Primary: true, Position: wal.LSN(l.written), SyncNames: "stolon_" + l.listed}}
		for name, model := range map[string]standbyModel{"stolon_a": a, "stolon_b": b} {
			confirmed, lag := model(l.now)
			r.Standbys = append(r.Standbys, postgresql.ReplicationRow{
				ApplicationName: name, Slot: name, Flush: wal.LSN(min(confirmed, l.written)), FlushDelay: lag,
			})
		}
		l.latest = l.tracker.observe(r)
		for _, other := range l.latest {
			slower = slower || l.latest[l.listed].IsMuchSlowerThan(other)
		}
		l.now += l.tracker.limitInterval(syncPollInterval, at)
	}
	return slower
}

func TestOnlyALastingAndLargeDifferenceMakesAStandbySlower(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name  string
		lasts time.Duration
		a, b  standbyModel
		want  bool
	}{
		{"bursts that flush_lag doesn't show", 10 * time.Second, inBursts, prompt, true},
		{"a slow disk or link", 11 * time.Second, behindBy(15 * time.Millisecond), prompt, true},
		{"ten times slower", 3 * time.Second, behindBy(10 * time.Millisecond), prompt, true},
		{"five times slower for a while", 4 * time.Second, behindBy(25 * ms), behindBy(5 * ms), false},
		{"a short delay", 1500 * time.Millisecond, behindBy(300 * time.Millisecond), prompt, false},
		{"a small delay", time.Minute, behindBy(8 * time.Millisecond), prompt, false},
		{"both work in bursts", time.Minute, inBursts, inBursts, false},
		{"both lag in a bulk load", time.Minute, behindBy(3 * time.Second), behindBy(time.Second), false},
	} {
		l := newLatencyRun()
		l.run(time.Minute, tt.b, tt.b)
		if got := l.run(tt.lasts, tt.a, tt.b) || l.run(time.Minute, prompt, prompt); got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestStaleLagOfAnIdlePrimaryIsIgnored(t *testing.T) {
	l := newLatencyRun()
	l.run(time.Minute, prompt, prompt)
	l.idle = true
	if l.run(time.Minute, behindBy(300*time.Millisecond), prompt) || len(l.latest) > 0 {
		t.Errorf("got a slow standby or the latencies %v, want neither", l.latest)
	}
}

func TestDistantSpareCausesNoSamples(t *testing.T) {
	l := newLatencyRun()
	l.run(time.Minute, prompt, behindBy(time.Second))
	if want := int(time.Minute / syncPollInterval); l.samples != want {
		t.Errorf("got %d samples, want %d", l.samples, want)
	}
}

func TestReplacementThatHasNotHelpedIsNotReversed(t *testing.T) {
	l := newLatencyRun()
	l.run(time.Minute, inBursts, prompt)
	l.listed = "b"
	if l.run(replacementCooldown-time.Second, prompt, inBursts) {
		t.Error("a counts as faster, although it was as slow while it was listed")
	}
	if !l.run(time.Minute, prompt, inBursts) {
		t.Errorf("got %v after the cooldown, want a to be faster", l.latest)
	}
}

func TestReplacedStandbyMayReturnAfterItsRecovery(t *testing.T) {
	l := newLatencyRun()
	l.run(time.Minute, inBursts, prompt)
	l.listed = "b"
	l.run(time.Minute, inBursts, prompt)
	if got := l.latest["a"]; !got.Replaced || !got.IsSlow() {
		t.Errorf("got %+v, want a replaced and slow standby", got)
	}
	if !l.run(12*time.Second, prompt, inBursts) || l.latest["a"].Replaced {
		t.Errorf("got %v, want a to be faster", l.latest)
	}
}
