package plan

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/fixture"
)

// The defaults of the cluster spec.
const (
	sleepInterval = 5 * time.Second
	failInterval  = 20 * time.Second
)

func inputOf(f *fixture.Cluster) Input {
	return Input{
		Data: f.Stored, Records: f.Records,
		Now:          f.Now,
		Wall:         f.Wall,
		StoreTimeout: fixture.StoreTimeout,
		NewUID:       func() string { return "new" },
		Pick:         func(int) int { return 0 },
	}
}

// draftOf returns a draft whose steps so far have turned f.Stored into f.Data. It edits f.Data and f.Progress.
func draftOf(f *fixture.Cluster) *draft {
	det := f.Detector()
	return &draft{
		in:       inputOf(f),
		data:     f.Data,
		records:  f.Records.Clone(),
		wal:      walProgress{dbs: f.Progress},
		detector: det,
		settings: &det.Settings,
		timer:    det.Timer,
	}
}

// check is fixture.Check for a predicate of a draft.
func check(t *testing.T, eval func(*draft) bool, setup ...fixture.Edit) fixture.Predicate {
	return fixture.Check(t, func(f *fixture.Cluster) bool { return eval(draftOf(f)) }, setup...)
}

// next runs a whole pass on f.Data.
func next(f *fixture.Cluster) Decision {
	in := inputOf(f)
	in.Data = f.Data
	return Next(in, f.Detector().State)
}

func initializing(f *fixture.Cluster) { f.Data.Cluster.Status.Phase = cluster.Initializing }

func storedRoute(uid string) fixture.Edit {
	return func(f *fixture.Cluster) { f.Stored.Proxy.Spec.MasterDBUID = uid }
}

func noStoredProxy(f *fixture.Cluster) { f.Stored.Proxy = nil }

func TestInvalidDecisionIsNotWritten(t *testing.T) {
	w := newWorld(t)
	w.run("keeper k1 k2\ntick 10s")
	invalid := w.cd.Clone()
	invalid.Cluster.Status.Master = "gone"

	for _, tt := range []struct {
		name                  string
		data                  *cluster.ClusterData
		wantWrite, wantReport bool
	}{
		{"no data", nil, false, false},
		{"valid data", w.cd, true, false},
		{"unknown master", invalid, false, true},
	} {
		d := Decision{Data: tt.data}.Validated()
		write, report := d.Data != nil, hasCode(d.Waiting, event.InvalidDecision)
		if write != tt.wantWrite || report != tt.wantReport {
			t.Errorf("%s: write %t, report %t; want %t and %t", tt.name, write, report, tt.wantWrite, tt.wantReport)
		}
	}
}

func TestIncompleteClusterDataIsNormalized(t *testing.T) {
	f := fixture.New()
	f.Data.Keepers["ka"], f.Data.DBs["b"] = nil, nil
	f.Data.DBs["c"], f.Data.Proxy = &cluster.DB{UID: "c"}, nil

	cd := next(f).Data
	if got := cluster.SortedKeys(cd.Keepers); !slices.Equal(got, []string{"ka", "kb", "km"}) {
		t.Errorf("keepers are %q, want ka registered again", got)
	}
	if got := cluster.SortedKeys(cd.DBs); !slices.Equal(got, []string{"m"}) || cd.Proxy == nil {
		t.Errorf("dbs are %q and the proxy is %v, want only the master, and a proxy", got, cd.Proxy)
	}

	f.Data.Keepers, f.Data.DBs = nil, nil
	if normalize(draftOf(f)); f.Data.Keepers == nil || f.Data.DBs == nil {
		t.Error("the maps are still nil")
	}
}

func TestSpecFieldsOfALaterVersionAreKept(t *testing.T) {
	kept := func(d *draft) bool {
		restoreSpecFields(d)
		fields := d.records.SpecExtensions.Fields
		return string(fields["later"]) == "1" && string(fields["fastFailover"]) == "false"
	}

	p := check(t, kept, func(f *fixture.Cluster) {
		f.Data.Cluster.Spec.FastFailover = new(false)
		fields := map[string]json.RawMessage{"later": json.RawMessage("1"), "fastFailover": json.RawMessage("true")}
		f.Records.SpecExtensions = &cluster.SpecExtensions{ClusterUID: "c", Fields: fields}
	})
	p.True("beside a changed field")
	p.False("of another cluster", func(f *fixture.Cluster) { f.Records.SpecExtensions.ClusterUID = "old" })
	p.False("none stored", func(f *fixture.Cluster) { f.Records.SpecExtensions = nil })
}

func TestIdleSentinelWakesNoEarlierThanItsRegularPass(t *testing.T) {
	w := newWorld(t)
	w.run(syncCluster + "\nprobe admitted p1\ntick 120s")
	for range 120 {
		if w.run("tick 1s"); !w.wake.IsZero() && w.wake.Sub(w.now) < sleepInterval {
			t.Fatalf("at %s the sentinel wakes after %s", w.now.Sub(start), w.wake.Sub(w.now))
		}
	}
}
