package conf

import (
	"maps"
	"strings"
	"testing"

	"stolon/internal/cluster"
)

type params = map[string]string

func dbWith(parameters params) *cluster.DB {
	return &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{PGParameters: parameters}}
}

func TestRolloutResolve(t *testing.T) {
	good := Rollout[string]{}.Accept("good")
	bad := Rejection[string]{Value: "bad"}
	tests := []struct {
		name       string
		rollout    Rollout[string]
		desired    string
		wantStatus RolloutStatus
		want       string // "" if there is no value to use
	}{
		{"new value", good, "new", Untried, "new"},
		{"empty value is not good by default", Rollout[string]{}, "", Untried, ""},
		{"accepted value", good, "good", Good, "good"},
		{"rejected value falls back", good.Reject(bad), "bad", Rejected, "good"},
		{"rejected value without a fallback", Rollout[string]{}.Reject(bad), "bad", Rejected, ""},
		{"new value after a rejection", good.Reject(bad), "new", Untried, "new"},
		{"rejection outlasts another value", good.Reject(bad).Accept("new"), "bad", Rejected, "new"},
		{"rejected value is accepted later", good.Reject(bad).Accept("bad"), "bad", Good, "bad"},
		{"accepted value is rejected later", good.Accept("bad").Reject(bad), "bad", Rejected, ""},
	}
	for _, tt := range tests {
		if got := tt.rollout.Status(tt.desired); got != tt.wantStatus {
			t.Errorf("%s: Status = %d, want %d", tt.name, got, tt.wantStatus)
		}
		wantOK := tt.want != "" || tt.wantStatus != Rejected
		if got, ok := tt.rollout.Resolve(tt.desired); got != tt.want || ok != wantOK {
			t.Errorf("%s: Resolve = %q, %t, want %q, %t", tt.name, got, ok, tt.want, wantOK)
		}
	}
}

func TestRejectedParametersFallBackOrAreOmitted(t *testing.T) {
	accepted := ParameterRollouts{}.Accept(params{"work_mem": "8MB", "datestyle": "german"})
	rollouts := accepted.Reject(map[string]Refusal{
		"work_mem": {Value: "9MBB"}, "wrok_mem": {Value: "1"}, "datestyle": {Value: "osi"},
	})

	got, warnings := rollouts.resolve(params{"work_mem": "9MBB", "wrok_mem": "1", "datestyle": "iso"})
	if want := (params{"work_mem": "8MB", "datestyle": "iso"}); !maps.Equal(got, want) {
		t.Errorf("resolve = %v, want %v", got, want)
	}
	if len(warnings) != 2 || warnings[0].Parameter != "work_mem" || warnings[1].Parameter != "wrok_mem" {
		t.Errorf("warnings = %v, want those of work_mem and wrok_mem", warnings)
	}
	if accepted["work_mem"].Rejected != nil {
		t.Error("Reject modified its receiver")
	}
}

func TestAcceptReplacesAllGoodValues(t *testing.T) {
	rollouts := ParameterRollouts{}.Accept(params{"a": "1", "b": "1"}).Accept(params{"b": "2"})
	if got, want := rollouts.LastGood(), (params{"b": "2"}); !maps.Equal(got, want) || len(rollouts) != 1 {
		t.Errorf("LastGood = %v of %v, want %v", got, rollouts, want)
	}
}

func TestSpecOverridesInitParameters(t *testing.T) {
	db := dbWith(params{"work_mem": "8MB"})
	db.Spec.IncludePreviousConfig = true
	got := DesiredParameters(db, params{"work_mem": "1MB", "datestyle": "iso, mdy"})
	if want := (params{"work_mem": "8MB", "datestyle": "iso, mdy"}); !maps.Equal(got, want) {
		t.Errorf("DesiredParameters = %v, want %v", got, want)
	}
}

// failedStart returns the rollouts after a failed start with a larger shared_buffers and without max_connections.
func failedStart() (Rollouts, *cluster.DB) {
	db := dbWith(params{"shared_buffers": "9TB"})
	inEffect := params{"shared_buffers": "1GB", "max_connections": "200", "port": "5431"}
	return Rollouts{}.AfterStart(db, inEffect).AfterFailedStart(db, Config{Parameters: db.Spec.PGParameters}), db
}

// It isn't known which of several new values kept PostgreSQL from starting.
func TestFailedStartRevertsAllParametersUntilOneChanges(t *testing.T) {
	rollouts, _ := failedStart()
	tests := []struct {
		name    string
		desired params
		want    params
	}{
		{
			"unchanged", params{"shared_buffers": "9TB", "work_mem": "1MB"},
			params{"shared_buffers": "1GB", "max_connections": "200"},
		},
		{"one is corrected", params{"shared_buffers": "2GB"}, nil},
		{"a removed one is set again", params{"shared_buffers": "9TB", "max_connections": "100"}, nil},
	}
	for _, tt := range tests {
		if got := rollouts.Reverted(dbWith(tt.desired)); !maps.Equal(got, tt.want) {
			t.Errorf("%s: Reverted = %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestWhenRevertedParametersAreRetried(t *testing.T) {
	rollouts, db := failedStart()
	fallback := Config{Parameters: rollouts.Reverted(db)}
	tests := []struct {
		name         string
		rollouts     Rollouts
		wantReverted bool
	}{
		{"the start with the fallbacks succeeds", rollouts.AfterStart(db, nil), true},
		{"the keeper restarts", rollouts.Durable(), true},
		{"the start with the fallbacks fails too", rollouts.AfterFailedStart(db, fallback), false},
		{"a retry is requested", rollouts.RetryStartup(), false},
		{"other values have run since", rollouts.AfterStart(dbWith(params{"shared_buffers": "2GB"}), nil), false},
	}
	for _, tt := range tests {
		if got := tt.rollouts.Reverted(db); (len(got) > 0) != tt.wantReverted {
			t.Errorf("%s: Reverted = %v, want any: %t", tt.name, got, tt.wantReverted)
		}
	}
}

func TestRolloutsRetainState(t *testing.T) {
	startup, _ := failedStart()
	goodParameters := ParameterRollouts{}.Accept(params{"a": "1"})
	rejected := map[string]Refusal{"a": {Value: "x"}}
	goodHBA, badHBA := Rollout[[]string]{}.Accept([]string{"good"}), Rejection[[]string]{Value: []string{"bad"}}
	all := Rollouts{"c", goodParameters.Reject(rejected), startup.Startup, goodHBA.Reject(badHBA)}

	if got, want := all.Durable(), (Rollouts{"c", goodParameters, all.Startup, goodHBA}); !got.Equal(want) {
		t.Errorf("Durable = %+v, want %+v", got, want)
	}
	if got := all.ForCluster("c"); !got.Equal(all) {
		t.Errorf("ForCluster of the same cluster = %+v, want %+v", got, all)
	}
	want := Rollouts{"d", ParameterRollouts{}.Reject(rejected), all.Startup, Rollout[[]string]{}.Reject(badHBA)}
	if got := all.ForCluster("d"); !got.Equal(want) {
		t.Errorf("ForCluster of another cluster = %+v, want %+v", got, want)
	}

	for _, other := range []Rollouts{
		{"d", all.Parameters, all.Startup, all.HBA},
		{"c", goodParameters, all.Startup, all.HBA},
		{"c", all.Parameters, nil, all.HBA},
		{"c", all.Parameters, all.Startup, goodHBA},
	} {
		if all.Equal(other) {
			t.Errorf("%+v equals %+v", all, other)
		}
	}
}

func TestUserHBA(t *testing.T) {
	var none Rollout[[]string]
	desired, old := []string{"host a", "host b"}, none.Accept([]string{"host old"})
	rejection := Rejection[[]string]{Value: desired, Index: 1}
	tests := []struct {
		name    string
		rollout Rollout[[]string]
		desired []string
		running bool
		want    string
	}{
		{"untried lines are reloaded", none, desired, true, "host a,host b"},
		{"untried lines are omitted from a start", none, desired, false, ""},
		{"good lines are used for a start", none.Accept(desired), desired, false, "host a,host b"},
		{"rejected lines fall back", old.Reject(rejection), desired, true, "host old"},
		{"rejected lines fall back at a start", old.Reject(rejection), desired, false, "host old"},
		{"fallback to an unset pgHBA", none.Accept(nil).Reject(rejection), desired, true, "default"},
		{"fallback to an empty pgHBA", none.Accept([]string{}).Reject(rejection), desired, true, ""},
		{"valid prefix without a fallback", none.Reject(rejection), desired, true, "host a"},
		{"other lines after a rejection", old.Reject(rejection), []string{"host c"}, true, "host c"},
		{"unset pgHBA", none, nil, false, "default"},
	}
	for _, tt := range tests {
		lines := userHBA(tt.rollout, tt.desired, tt.running)
		if lines == nil {
			lines = []string{"default"}
		}
		if got := strings.Join(lines, ","); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
