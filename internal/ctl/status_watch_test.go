package ctl

import (
	"context"
	"errors"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/status"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestWatchFailsIfStoreIsUnreachableAtStart(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.hook = func(context.Context, memory.Request) error { return errors.New("store unreachable") }
	f.mustFail("cannot get cluster data: read stolon/cluster/bench/: memory store: list stolon/cluster/bench/: "+
		"store unreachable", "", "status",
		"--watch")
}

// triggerWriter calls then when the text at is written.
type triggerWriter struct {
	strings.Builder
	at   string
	then func()
}

func (s *triggerWriter) Write(b []byte) (int, error) {
	n, err := s.Builder.Write(b)
	if s.then != nil && strings.Contains(string(b), s.at) {
		then := s.then
		s.then = nil
		then()
	}
	return n, err
}

// A terminal is redrawn in place. Other outputs get a new status only when a process has changed its state.
func TestWatchShowsChanges(t *testing.T) {
	for _, columns := range []int{0, 80} {
		f := newFixture(t)
		f.load("async")
		f.columns, f.env["NO_COLOR"] = columns, "1"
		ctx, cancel := context.WithCancel(t.Context())
		f.signals = func() (context.Context, func()) { return ctx, func() {} }
		out := &triggerWriter{at: "keeper2"}
		out.then = func() {
			cd := f.data()
			cd.Keepers["keeper2"].Status.Ended = cluster.Died
			out.at, out.then = " dead ", cancel
			f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
		}
		f.stdout = out
		if r := f.run("", "status", "--watch", "-f", "table"); r.code != 0 || r.stderr != "" {
			t.Errorf("status --watch: %+v", r)
		}
		text, onTerminal := out.String(), columns > 0
		redraws := strings.Contains(text, clearScreen)
		listsTransition := strings.Contains(text, "impaired     Clients are served by keeper1.\n")
		wrongCount := !onTerminal && strings.Count(text, "Cluster bench") != 2
		if redraws != onTerminal || listsTransition != onTerminal || wrongCount {
			t.Errorf("with %d columns status --watch printed %q", columns, text)
		}
		cancel()
	}
}

func TestTransitionLogIsWrapped(t *testing.T) {
	var s transitionLog
	s.record(status.Status{Condition: status.Healthy, Summary: "Clients are served by keeper0."})
	s.record(status.Status{
		Condition: status.Interrupted,
		Summary:   "A switchover to keeper1 is in progress: the master is writing a checkpoint, and still serves clients.",
	})
	text := s.text(status.Style{Width: 80})
	if !strings.Contains(text, "\n                           writing a checkpoint, and still serves clients.\n") {
		t.Errorf("the changes are %q", text)
	}
	for line := range strings.Lines(text) {
		if len(line) > 81 {
			t.Errorf("a line of %d columns: %q", len(line)-1, line)
		}
	}
}
