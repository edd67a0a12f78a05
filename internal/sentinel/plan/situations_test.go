package plan

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
)

// TestSituations runs a few scenarios, stops at each step of the sentinel, and records what it would decide
// if one thing were different: a report, a record, a setting, the time. So a condition that is dropped or
// negated changes some line of testdata/situations. Variations that are not listed there change nothing.
// After an intended change of the decisions, run
//
//	go test ./internal/sentinel/plan -update
//
// and review the diff.
func TestSituations(t *testing.T) {
	for name, s := range scenarios {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			w := newWorld(t)
			w.run(s.setup)
			w.onStep = func(in Input, state detector.State) { explore(&out, in, state) }
			w.run(s.script)

			file := "testdata/situations/" + name + ".txt"
			if *update {
				if err := os.WriteFile(file, []byte(out.String()), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			compareLines(t, file, out.String())
		})
	}
}

func compareLines(t *testing.T, file, text string) {
	t.Helper()
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	got, want := strings.Split(text, "\n"), strings.Split(string(golden), "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s:%d: got\n%s\nwant\n%s\nIf that is intended, run this test with -update", file, i+1, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s: %d lines, want %d", file, len(got), len(want))
	}
}

const (
	asyncCluster = "keeper k1 k2 k3\nproxy p1\ntick 30s"
	syncSpec     = `spec {"synchronousReplication":true}` + "\n"
	syncCluster  = syncSpec + asyncCluster
)

// scenarios are scripts. Only the steps after the setup are explored.
var scenarios = map[string]struct{ setup, script string }{
	"failover":      {asyncCluster, "write 500 k1 k2\nsilence k1\ntick 23s"},
	"failover_sync": {syncCluster, "silence k1\ntick 23s"},
	"failover_old":  {syncSpec + "legacy-keeper k1 k2\nkeeper k3\nlegacy-proxy p1\ntick 30s", "silence k1\ntick 30s"},
	"elected_dies":  {syncCluster + "\nhold k2\nsilence k1\ntick 21s", "silence k2\nunsilence k1\ntick 23s"},
	"death":         {syncCluster, "kill k1\nsuspect\nstep 2s"},
	"switchover":    {asyncCluster, "switchover\nstep 2s"},
	"switchover_sync": {
		syncCluster,
		"switchover k2\npause-replay k2\nwrite 100 k1 k2 k3\nstep 1s\nresume-replay k2\nstep 2s",
	},
	"failkeeper":       {asyncCluster, "failkeeper k1\nstep 2s"},
	"failkeeper_stuck": {asyncCluster, "ignore-switchover k1\nwrite 500 k1\nfailkeeper k1\nstep 8s"},
	"standby_dies": {
		`spec {"synchronousReplication":true,"maxSynchronousStandbys":2}` + "\nkeeper k1 k2 k3 k4\nproxy p1\ntick 30s",
		"kill k2\nstep 2s\ntick 25s",
	},
}

// situation is a private copy of the input of a pass.
type situation struct {
	in    Input
	state detector.State
}

func newSituation(in Input, state detector.State) *situation {
	in.Data, in.Records = in.Data.Clone(), in.Records.Clone()
	in.NewUID = func() string { return "new" }
	state.Keepers = maps.Clone(state.Keepers)
	state.DBs = maps.Clone(state.DBs)
	state.Proxies = maps.Clone(state.Proxies)
	return &situation{in: in, state: state}
}

// explore writes the decision, and how each variation changes it. Variations with the same effect share a line.
func explore(out *strings.Builder, in Input, state detector.State) {
	baseline := newSituation(in, state).decide()
	fmt.Fprintf(out, "%s: %s\n", in.Now.Sub(start), strings.Join(baseline, "; "))

	var effects []string
	causes := map[string][]string{}
	for _, v := range variations(in, state) {
		s := newSituation(in, state)
		v.apply(s)
		effect := difference(baseline, s.decide())
		if effect == "" {
			continue
		}
		if causes[effect] == nil {
			effects = append(effects, effect)
		}
		causes[effect] = append(causes[effect], v.name)
	}

	for _, effect := range effects {
		fmt.Fprintf(out, "\t%s: %s\n", strings.Join(causes[effect], ", "), effect)
	}
}

// difference lists the items that got adds to the baseline, and those that it lacks.
func difference(baseline, got []string) string {
	items := slices.DeleteFunc(slices.Clone(got), func(item string) bool { return slices.Contains(baseline, item) })
	for _, item := range baseline {
		head, _, _ := strings.Cut(item, ":")
		if !slices.ContainsFunc(got, func(g string) bool { return strings.HasPrefix(g, head) }) {
			items = append(items, "not "+head)
		}
	}
	return strings.Join(items, "; ")
}

// decide returns the decision as a list of items. What it waits for is in parentheses.
func (s *situation) decide() []string {
	d := Next(s.in, s.state)

	var items []string
	for _, e := range d.Events {
		items = append(items, abbreviate(e))
	}
	for _, e := range d.Waiting {
		items = append(items, "("+abbreviate(e)+")")
	}
	if d.Data == nil {
		return items
	}

	for _, uid := range cluster.SortedKeys(d.Data.DBs) {
		if db := d.Data.DBs[uid]; db.Spec.SynchronousReplication {
			listed := slices.Concat(db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys)
			items = append(items, fmt.Sprintf("%s waits for %v, in sync %v", uid, listed, db.Status.SynchronousStandbys))
		}
	}
	return append(items, changedRecords(s.in.Records, d.Records)...)
}

// changedRecords returns "+name" for each record that is written and "-name" for each that is deleted.
func changedRecords(before, after cluster.Records) []string {
	old, next := encodeRecords(before), encodeRecords(after)

	var changes []string
	for name, value := range next {
		if name != "replayed" && value != old[name] {
			changes = append(changes, "+"+name)
		}
	}
	for name := range old {
		if next[name] == "" {
			changes = append(changes, "-"+name)
		}
	}
	slices.Sort(changes)
	return changes
}

func abbreviate(e event.Event) string {
	why := []rune(e.Why)
	if len(why) > 50 {
		why = append(why[:50], '…')
	}
	return strings.TrimSuffix(summarize(e)+": "+string(why), ": ")
}
