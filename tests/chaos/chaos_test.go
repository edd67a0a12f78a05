package main

import (
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"stolon/internal/status"
)

func mustDraw(t *testing.T, seed uint64, n int, fixed restrictions) []choices {
	t.Helper()
	trials, err := draw(seed, n, fixed)
	if err != nil {
		t.Fatalf("seed %d with %v: %v", seed, fixed, err)
	}
	return trials
}

func TestSameSeedGivesSameChoices(t *testing.T) {
	for seed := range uint64(20) {
		want := mustDraw(t, seed, 10, nil)
		if got := mustDraw(t, seed, 4, nil); !reflect.DeepEqual(got, want[:4]) {
			t.Errorf("seed %d: got %v, want %v", seed, got, want[:4])
		}
		if other := mustDraw(t, seed+1, 10, nil); reflect.DeepEqual(other, want) {
			t.Errorf("seeds %d and %d have the same choices", seed, seed+1)
		}
	}
}

func TestFixingADimensionKeepsTheOthers(t *testing.T) {
	for seed := range uint64(20) {
		free := mustDraw(t, seed, 5, nil)
		for i, got := range mustDraw(t, seed, 5, restrictions{dimPostgres: {"13"}}) {
			want := maps.Clone(free[i])
			want[dimPostgres] = "13"
			if !maps.Equal(got, want) {
				t.Errorf("seed %d, trial %d: got %v, want %v", seed, i+1, got, want)
			}
		}
	}
}

func TestEveryValueIsDrawnAndCanBeFixed(t *testing.T) {
	var all []choices
	for seed := range uint64(300) {
		all = append(all, mustDraw(t, seed, 10, nil)...)
	}
	for _, d := range slices.Concat(clusterDimensions, trialDimensions) {
		for value := range d.weights {
			if !slices.ContainsFunc(all, func(c choices) bool { return c[d.name] == value }) {
				t.Errorf("-%s=%s is never drawn", d.name, value)
			}
			for _, c := range mustDraw(t, 1, 3, restrictions{d.name: {value}}) {
				if c[d.name] != value || !c.isPossible() {
					t.Errorf("-%s=%s gives %v", d.name, value, c)
				}
			}
		}
	}
}

func TestImpossibleCombinationIsRefused(t *testing.T) {
	if trials, err := draw(1, 1, restrictions{dimKeepers: {"2"}, dimReplication: {"2"}}); err == nil {
		t.Errorf("got %v, want an error", trials)
	}
}

func TestEveryFaultIsAnEvent(t *testing.T) {
	for _, f := range allFaults() {
		if !f.benchmarkOnly && events[f.name].weight == 0 {
			t.Errorf("chaos never draws the fault %s", f.name)
		}
	}
	for name, e := range events {
		if e.inject == nil && faultNamed(name).inject == nil {
			t.Errorf("the event %s has no fault", name)
		}
	}
}

func TestOutageLimitFollowsTheSpec(t *testing.T) {
	for _, test := range []struct {
		keepers, replication, condition, event string
		want                                   time.Duration
	}{
		{"3", "1", none, "kill-master", fastLimit},
		{"3", "1", none, "silent-master", slowLimit},
		{"2", "1", none, "kill-master", noLimit},
		{"2", "0", none, "kill-master", slowLimit},
		{"3", "2", none, "kill-sync-standby", noLimit},
		{"3", "1", receiveLag, "kill-master", noLimit},
		{"3", "1", receiveLag, "switchover", fastLimit},
		{"3", "0", receiveLag, "drop-replication", noLimit},
		{"3", "0", keeperDown, "drop-replication", slowLimit},
		{"4", "0", receiveLag, "drop-replication", fastLimit},
		{"2", "async", keeperDown, "kill-master", noLimit},
		{"3", "async", keeperDown, "freeze-store", noLimit},
	} {
		c := choices{
			dimKeepers: test.keepers, dimReplication: test.replication, dimCondition: test.condition, dimEvent: test.event,
		}
		if got := outageLimit(c, nil); got != test.want {
			t.Errorf("%v: got %s, want %s", c, got, test.want)
		}
	}
}

func TestRateMustRecoverIfCommitsCanDoWithoutTheSlowInstance(t *testing.T) {
	for _, test := range []struct {
		replication, condition, event string
		want                          bool
	}{
		{"1", none, "slow-sync-standby", true},
		{"async", none, "slow-sync-standby", true},
		{"1-2", none, "slow-sync-standby", false},
		{"1", receiveLag, "slow-sync-standby", false},
		{"1", none, "slow-disk-master", false},
		{"1", none, "stop-backend", true},
	} {
		c := choices{dimKeepers: "3", dimReplication: test.replication, dimCondition: test.condition, dimEvent: test.event}
		if got := c.rateMustRecover(); got != test.want {
			t.Errorf("%v: got %t, want %t", c, got, test.want)
		}
	}
}

func TestStatusMayContradictClientsOnlyBriefly(t *testing.T) {
	for _, test := range []struct {
		condition status.Condition
		isServed  bool
		seconds   int
		want      []symptom
	}{
		{status.Healthy, true, 30, nil},
		{status.Healthy, false, 15, nil},
		{status.Healthy, false, 30, []symptom{falseService}},
		{status.Down, false, 30, nil},
		{status.Interrupted, true, 5, nil},
		{status.Interrupted, true, 15, []symptom{falseOutage}},
		{"", false, 30, nil},
	} {
		var samples []statusSample
		var served []time.Time
		for i := range int64(test.seconds) {
			samples = append(samples, statusSample{statusReport{Condition: test.condition}, time.Unix(i, 0)})
			if test.isServed {
				served = append(served, time.Unix(i, 1))
			}
		}

		var got []symptom
		for _, f := range contradictions(samples, served) {
			got = append(got, f.symptom)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestOnlyReadsAroundTheDeathOfAPostmasterAreExcused(t *testing.T) {
	const log = "backend> 2026-01-02 15:21:33.721 GMT [2118] FATAL:  " +
		"terminating connection due to unexpected postmaster exit\n"
	died := time.Date(2026, 1, 2, 15, 21, 33, 721e6, time.UTC)
	for offset, want := range map[time.Duration]bool{
		62 * time.Millisecond: true, -time.Second: false, time.Second: false,
	} {
		if got := postmasterDiedAround(log, died.Add(offset)); got != want {
			t.Errorf("%s after the death: got %t, want %t", offset, got, want)
		}
	}
}
