package cluster

import (
	"reflect"
	"testing"
)

func TestOperationIsOnlyForItsTarget(t *testing.T) {
	self := OperationTarget{ClusterUID: "c", DBUID: "db"}
	targets := []OperationTarget{self, {ClusterUID: "other", DBUID: "db"}, {ClusterUID: "c", DBUID: "other"}, {}}
	want := map[OperationKind][]bool{ // by target
		OpSwitchover: {false, false, false, false},
		OpReinit:     {false, false, false, false},
		OpRestart:    {true, false, false, false},
		OpReload:     {true, false, false, false},
		"unknown":    {false, false, false, false},
	}
	for kind, want := range want {
		for i, target := range targets {
			if got := (Operation{ID: "1", Kind: kind, Target: target}).IsFor(self); got != want[i] {
				t.Errorf("%s with target %+v: IsFor() = %t, want %t", kind, target, got, want[i])
			}
		}
	}
}

func TestResultsBelongToOneOperation(t *testing.T) {
	first := Operation{ID: "1", Kind: OpReload}
	second := Operation{ID: "2", Kind: OpReload}
	restart := Operation{ID: "1", Kind: OpRestart}

	results := Results(nil).With(first, Result{State: OperationSucceeded})
	if !results.Has(first) || results.Has(second) || results.Has(restart) {
		t.Errorf("results %v must answer only %+v", results, first)
	}
	if got := results.Without(second); !got.Has(first) {
		t.Errorf("Without(another operation) = %v, want %v", got, results)
	}
	if got := results.Without(first); got.Has(first) {
		t.Errorf("Without(the operation) = %v, want none", got)
	}
	if got := results.For(Operations{OpReload: second}); got != nil {
		t.Errorf("For(another operation) = %v, want nil", got)
	}

	both := results.With(restart, Result{State: OperationStarted})
	want := Results{OpReload: {ID: "1", State: OperationSucceeded}}
	if got := both.For(Operations{OpReload: first}); !reflect.DeepEqual(got, want) {
		t.Errorf("For(one operation) = %v, want %v", got, want)
	}
	if !reflect.DeepEqual(results, want) {
		t.Errorf("the receiver was modified: got %v, want %v", results, want)
	}
}
