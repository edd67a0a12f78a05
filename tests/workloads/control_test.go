//go:build integration

package workloads

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/tests/lib/harness"
)

// The control of the observer: the test itself does to a cluster what stolon must not do.
func TestObserverFindsEachIntervention(t *testing.T) {
	t.Parallel()
	c := conditions{postgres15, asynchronous, threeKeepers, fastDisks, idleProcessors, othersWrite}
	s := newSite(t, c, new(sync.Mutex))
	s.acquire(t)
	r := newRun(t, s)
	s.settle()
	r.begin()

	for _, step := range []struct {
		want      findingKind
		intervene func()
	}{
		{sessionEnded, func() {
			r.target.SQL().Query("select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'idle'")
		}},
		{unreportedOutage, func() { r.master.SQL().Hold("begin; lock table written in share mode") }},
		{restarted, func() { r.otherStandby.Restart() }},
		{resynced, func() {
			s.awaitHealthy()
			s.Ctl("reinit", "--yes", r.otherStandby.UID)
		}},
		{masterChanged, func() {
			r.otherStandby.SignalServer("checkpointer", unix.SIGKILL)
			s.Ctl("failkeeper", "--yes", r.master.UID)
		}},
	} {
		if r.observer.hasFound(step.want) {
			t.Fatalf("got %v before the intervention, want no %s", r.observer.findings(), step.want)
		}
		step.intervene()
		harness.Await(t, waitTimeout, "the observer finds: "+string(step.want), func() (string, bool) {
			return fmt.Sprint(r.observer.findings()), r.observer.hasFound(step.want)
		})
	}

	r.observer.stop()
	if !r.observer.hasFound(crashed) {
		t.Errorf("got %v, want a crash", r.observer.findings())
	}
}

func TestObserverComparesTheStatusWithCommits(t *testing.T) {
	began := time.Now()
	at := func(second int) time.Time { return began.Add(time.Duration(second) * time.Second) }
	advising := func(action event.Action) status.Status {
		return status.Status{Condition: status.Impaired, Problems: []event.Problem{{Remedy: []event.Action{action}}}}
	}
	healthy := status.Status{Condition: status.Healthy}
	outage := status.Status{Condition: status.Interrupted, Outage: cluster.OutageCommitsFail}

	// The writer commits each second, except in a pause that begins at second 10. The report is that of second 30.
	for _, tt := range []struct {
		name        string
		pauseEndsAt int
		report      status.Status
		want        []findingKind
	}{
		{"service", 10, healthy, nil},
		{"an outage", 40, outage, nil},
		{"an outage that has just ended", 25, outage, nil},
		{"an outage that has ended long ago", 15, outage, []findingKind{falseOutage}},
		{"an outage without a pause", 10, outage, []findingKind{falseOutage}},
		{"a pause without an outage", 40, healthy, []findingKind{unreportedOutage}},
		{"advice to inspect", 10, advising(event.Action{Command: "iostat -x 5"}), nil},
		{"advice to fail over", 10, advising(event.Action{Command: "stolonctl failkeeper a"}), []findingKind{harmfulAdvice}},
		{"a last resort", 10, advising(event.Action{LastResort: true}), []findingKind{harmfulAdvice}},
	} {
		l := timeline{began: began, hasWriter: true, reports: []statusSample{{at: at(30), Status: tt.report}}}
		for second := range 50 {
			if second <= 10 || second >= tt.pauseEndsAt {
				l.commits = append(l.commits, at(second))
			}
		}

		var got []findingKind
		for _, f := range l.findings() {
			got = append(got, f.kind)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
