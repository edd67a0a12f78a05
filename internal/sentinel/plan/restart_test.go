package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

// restartInput returns a cluster in which "a" is the synchronous standby, and all restarts are due.
func restartInput(edits ...fixture.Edit) (Input, detector.State) {
	f := fixture.New(fixture.Synchronous, fixture.Listed("a"), fixture.InSync("a"), fixture.Serving)
	f.Data.Cluster.Spec.AutomaticPgRestart = new(true)
	for _, n := range []*fixture.Node{f.M, f.A, f.B} {
		n.Spec.MaxStandbys, n.Spec.AdditionalWalSenders = f.Settings.MaxStandbys, f.Settings.AdditionalWalSenders
		n.Report.RestartDue, n.Status.RestartDue = true, true
	}
	fixture.All(edits...)(f)

	state := f.Detector().State
	view := cluster.View{Data: f.Data, Records: f.Records, Keepers: map[string]cluster.KeeperInfo{}}
	for uid, k := range state.Keepers {
		view.Keepers[uid] = k.Info
	}
	return Input{View: view, Now: f.Now, StoreTimeout: fixture.StoreTimeout}, state
}

func restartedB(f *fixture.Cluster) { f.B.Report.RestartDue, f.B.Status.RestartDue = false, false }

func revertedB(f *fixture.Cluster) {
	restartedB(f)
	f.B.Report.Reverted = true
}

func TestRestartPlan(t *testing.T) {
	all := fixture.All
	down := all(fixture.Unhealthy("b"), fixture.ReportedUnhealthy("b"))
	minZero := func(f *fixture.Cluster) { f.Data.Cluster.Spec.MinSynchronousStandbys = new(uint16(0)) }
	lowered := func(f *fixture.Cluster) {
		f.M.Report.LowersLimit, f.A.Report.LowersLimit, f.B.Report.LowersLimit = true, true, true
		f.A.Report.RestartDue, f.B.Report.RestartDue = false, false
	}

	for _, tt := range []struct {
		name  string
		edit  fixture.Edit
		steps string // "+" marks a switchover, and "!" that writes wait
		cause RestartCause
	}{
		{"all are due", all(), "kb ka km+", ""},
		{"one is back", restartedB, "ka km+", ""},
		{"two are required", func(f *fixture.Cluster) {
			f.Data.Cluster.Spec.MinSynchronousStandbys = new(uint16(2))
			f.Data.Cluster.Spec.MaxSynchronousStandbys = new(uint16(2))
		}, "kb! ka! km+!", ""},
		{"a limit is lowered", lowered, "km kb ka", ""},
		{"the master has lowered it", all(lowered, func(f *fixture.Cluster) {
			f.M.Report.LowersLimit, f.M.Report.RestartDue = false, false
		}), "kb ka", LacksLowerLimit},
		{"an external primary keeps it", all(lowered, func(f *fixture.Cluster) { f.M.Report.RestartDue = false }), "", ""},
		{"a dead keeper", all(down, fixture.KeeperUnhealthy("b")), "ka! km+!", ""},
		{"an instance that was down before", all(down, restartedB), "ka! km+!", ""},
		{"an instance that went down since", down, "kb ka! km+!", IsRestarting},
		{"a keeper of 0.17", fixture.Legacy("b"), "ka km+", ""},
		{"a dead master", fixture.KeeperUnhealthy("m"), "kb ka", KeeperIsDown},
		{"a fallback", revertedB, "ka km+", HasReverted},
		{"a fallback, and the spec has changed", all(revertedB, fixture.Converging("b")), "ka km+", LacksSpec},
		{"paused replay", all(revertedB, func(f *fixture.Cluster) { f.A.Report.LimitsTooLow = true }), "ka km+", ""},
		{"no new connection", all(restartedB, fixture.NotStreaming("b")), "ka! km+!", IsDisconnected},
		{"a backlog", all(restartedB, fixture.NotStreaming("b"), func(f *fixture.Cluster) {
			f.B.Report.ReplayPos = 0
		}), "ka! km+!", IsCatchingUp},
		{"a backlog, with a minimum of 0", all(minZero, restartedB, fixture.NotStreaming("b"), func(f *fixture.Cluster) {
			f.B.Report.ReplayPos = 0
		}), "ka km+", IsCatchingUp},
	} {
		in, _ := restartInput(tt.edit)
		got := Restarts(in.View, RestartRequest{Pending: true, IgnoreLag: true})

		steps := got.Keepers()
		for i, step := range got.Steps {
			if step.Method == RestartBySwitchover {
				steps[i] += "+"
			}
			if step.WritesWait {
				steps[i] += "!"
			}
		}
		var cause RestartCause
		if got.Obstacle != nil {
			cause = got.Obstacle.Cause
		}
		if strings.Join(steps, " ") != tt.steps || cause != tt.cause {
			t.Errorf("%s: got %v and %q, want %s and %q", tt.name, steps, cause, tt.steps, tt.cause)
		}
	}
}

func TestRestartTurn(t *testing.T) {
	type turn = cluster.RollingRestart
	all, overdue := fixture.All, RestartWaitTimeout+time.Second
	stored := func(state turn, age time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Data.Cluster.Status.Restart = state
			f.State.Restart = detector.Tracked[turn]{Value: state, Since: f.Now.Add(-age)}
		}
	}
	manual := func(f *fixture.Cluster) { f.Data.Cluster.Spec.AutomaticPgRestart = nil }
	lag := all(restartedB, func(f *fixture.Cluster) { f.M.Report.XLogPos = 1 << 30 })

	for _, tt := range []struct {
		name  string
		edit  fixture.Edit
		want  turn
		stuck bool
	}{
		{"the first", all(), turn{Turn: "b"}, false},
		{"the second", all(stored(turn{Turn: "b"}, 0), restartedB), turn{Turn: "a"}, false},
		{"no standbys", fixture.Removed("a", "b"), turn{Turn: "m"}, false},
		{"a draining standby", all(stored(turn{Turn: "a"}, 0), fixture.Converging("m")), turn{Turn: "a"}, false},
		{"the master after another change", stored(turn{Turn: "m"}, 0), turn{Turn: "b"}, false},
		{"a failover", all(stored(turn{Turn: "b"}, 0), fixture.RoutedTo("")), turn{}, false},
		{"not automatic", manual, turn{}, false},
		{"paused replay", all(manual, func(f *fixture.Cluster) { f.A.Report.LimitsTooLow = true }), turn{Turn: "a"}, false},
		{"a failure", revertedB, turn{Awaited: "b"}, true},
		{"an unused turn", stored(turn{Turn: "b"}, overdue), turn{Turn: "b"}, true},
		{"a new spec", fixture.Converging("b"), turn{Awaited: "b"}, false},
		{"an unapplied spec", all(fixture.Converging("b"), stored(turn{Awaited: "b"}, overdue)), turn{Awaited: "b"}, true},
		{"lag", lag, turn{Awaited: "b"}, false},
		{"not listed again yet", all(restartedB, fixture.Listed(), fixture.InSync()), turn{Awaited: "b"}, false},
		{"lasting lag", all(lag, stored(turn{Awaited: "b"}, overdue)), turn{Turn: "a"}, false},
	} {
		d := newDraft(restartInput(tt.edit))
		updateRestartTurn(d)
		stuck := slices.ContainsFunc(d.out.Waiting, func(e event.Event) bool { return e.Code == event.RestartStuck })
		if got := d.data.Cluster.Status.Restart; got != tt.want || stuck != tt.stuck {
			t.Errorf("%s: got %+v, stuck: %t; want %+v, %t", tt.name, got, stuck, tt.want, tt.stuck)
		}
	}
}
