package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

// reports reports whether the step waits for an event with that code.
func reports(code event.Code, step func(*draft)) func(*draft) bool {
	return func(d *draft) bool {
		step(d)
		return hasCode(d.out.Waiting, code)
	}
}

func TestRefusalsAndInvalidSpecsAreReported(t *testing.T) {
	logs := func(message string) func(*fixture.Cluster) bool {
		return func(f *fixture.Cluster) bool {
			return slices.ContainsFunc(next(f).Waiting, func(e event.Event) bool { return e.Message == message })
		}
	}

	p := fixture.Check(t, logs("keeper refuses to apply the cluster data"))
	p.False("no refusal")
	p.True("refusal", func(f *fixture.Cluster) { f.A.Heartbeat.Info.Refusal = &event.Problem{Text: "no"} })

	p = fixture.Check(t, logs("cluster spec has invalid values"))
	p.False("valid spec")
	p.True("invalid", func(f *fixture.Cluster) { f.Data.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: -1} })
}

func TestProxyProblemsAreReported(t *testing.T) {
	const twoIntervals = 10 * time.Second

	p := check(t, reports(event.ProxySilent, reportProxyProblems), fixture.WithProxy)
	p.False("heartbeat due", fixture.After(twoIntervals+time.Second))
	p.True("silent", fixture.After(twoIntervals+time.Second+1))
	p.True("silent until its deadline", fixture.After(fenceDeadline))
	p.False("fenced by its timeout", fixture.After(fenceDeadline+1))
	p.True("0.17 for longer", legacyProxy, fixture.After(50*time.Second))
	p.True("enabled, never observed", fixture.After(25*time.Second), func(f *fixture.Cluster) {
		*f.Proxy() = detector.ProxyObservation{HeartbeatAt: fixture.FencedAt}
	})
}

func TestBlockedWritesAreReported(t *testing.T) {
	placeholder := func(f *fixture.Cluster) { f.M.Spec.ExternalSynchronousStandbys = []string{conf.FakeStandby} }
	minimum := func(n uint16) fixture.Edit { return func(f *fixture.Cluster) { f.Settings.MinSynchronousStandbys = n } }

	p := check(t, reports(event.WritesBlocked, reportBlockedWrites), fixture.Synchronous)
	p.False("all connected")
	p.True("a listed standby is missing", fixture.NoSender("a"))
	p.False("an unlisted standby is missing", fixture.NoSender("a"), fixture.Listed("b"))
	p.False("a removed standby is missing", fixture.NoSender("a"), fixture.Removed("a"))
	p.True("too few standbys", placeholder, minimum(3))
	p.False("enough standbys, not in sync yet", placeholder, minimum(2))
	p.False("the minimum is not applied yet", minimum(3))
}

func TestUnverifiedStandbyIsReportedUnlessRemoved(t *testing.T) {
	d := draftOf(fixture.New(fixture.Synchronous, fixture.Listed("gone", "a"), fixture.Unverified("gone", "a")))
	confirmSyncStandbys(d, d.members())
	if w := d.out.Waiting; len(w) != 1 || w[0].Code != event.SyncStandbyIneligible || w[0].DB != "a" {
		t.Errorf("reported %+v, want only that a is ineligible", w)
	}
}
