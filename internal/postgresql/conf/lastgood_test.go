package conf

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
)

type params = map[string]string

func dbWith(parameters params) *cluster.DB {
	return &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{PGParameters: parameters}}
}

func TestRejectedParametersFallBackOrAreOmitted(t *testing.T) {
	r := Renderer{
		DB:       dbWith(params{"work_mem": "9MBB", "wrok_mem": "1", "datestyle": "iso"}),
		LastGood: LastGood{Parameters: params{"work_mem": "8MB", "datestyle": "german"}},
		Rejected: Rejected{Parameters: map[string]RejectedValue{
			"work_mem": {Value: "9MBB"}, "wrok_mem": {Value: "1"}, "datestyle": {Value: "osi"},
		}},
	}

	got, warnings := r.userParameters()
	if want := (params{"work_mem": "8MB", "datestyle": "iso"}); !maps.Equal(got, want) {
		t.Errorf("userParameters = %v, want %v", got, want)
	}
	if len(warnings) != 2 || warnings[0].Parameter != "work_mem" || warnings[1].Parameter != "wrok_mem" {
		t.Errorf("warnings = %v, want those of work_mem and wrok_mem", warnings)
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

// failedStart returns the settings after a failed start with a larger shared_buffers and without max_connections.
func failedStart() (LastGood, *cluster.DB) {
	db := dbWith(params{"shared_buffers": "9TB"})
	inEffect := params{"shared_buffers": "1GB", "max_connections": "200", "port": "5431"}
	return LastGood{}.AfterStart(db, inEffect).AfterFailedStart(db, Config{Parameters: db.Spec.PGParameters}, ""), db
}

// It isn't known which of several new values kept PostgreSQL from starting.
func TestFailedStartRevertsAllParametersUntilOneChanges(t *testing.T) {
	good, _ := failedStart()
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
		if got := good.Reverted(dbWith(tt.desired)); !maps.Equal(got, tt.want) {
			t.Errorf("%s: Reverted = %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestWhenRevertedParametersAreRetried(t *testing.T) {
	good, db := failedStart()
	fallback := Config{Parameters: good.Reverted(db)}
	tests := []struct {
		name         string
		good         LastGood
		wantReverted bool
	}{
		{"the start with the fallbacks succeeds", good.AfterStart(db, nil), true},
		{"the cluster is replaced", good.ForCluster("other"), true},
		{"the start with the fallbacks fails too", good.AfterFailedStart(db, fallback, ""), false},
		{"other values have run since", good.AfterStart(dbWith(params{"shared_buffers": "2GB"}), nil), false},
	}
	for _, tt := range tests {
		if got := tt.good.Reverted(db); (len(got) > 0) != tt.wantReverted {
			t.Errorf("%s: Reverted = %v, want any: %t", tt.name, got, tt.wantReverted)
		}
	}
}

func TestReloadedParameterIsRevertedOnlyIfTheErrorConcernsIt(t *testing.T) {
	good := LastGood{}.StartedWith(Config{Parameters: params{
		"ssl": "on", "ssl_cert_file": "old.crt", "synchronous_commit": "off",
	}})
	desired := params{
		"ssl": "on", "ssl_cert_file": "new.crt", "synchronous_commit": "on", "log_directory": "/logs", "min_wal_size": "2",
	}
	db := dbWith(desired)

	for message, want := range map[string][]string{
		`could not load server certificate file "new.crt"`:         {"ssl_cert_file"},
		`could not open log file "/logs/postgresql.log"`:           {"log_directory"},
		`"min_wal_size" must be at least twice "wal_segment_size"`: {"min_wal_size"},
		`could not create any TCP/IP sockets`:                      nil,
	} {
		got := maps.Clone(desired)
		good.AfterFailedStart(db, Config{Parameters: desired}, message).AfterStart(db, nil).revert(got, db)
		if !slices.Equal(Changed(desired, got), want) || len(cluster.Intersect(Changed(good.AtStart, got), want)) > 0 {
			t.Errorf("%s: got %v, want %v as at the last start", message, got, want)
		}
	}
}

func TestLastGoodEqual(t *testing.T) {
	one := params{"a": "1"}
	all := []LastGood{
		{}, {ClusterUID: "c"}, {Parameters: one}, {InEffect: one}, {AtStart: one}, {FailedStart: one},
		{HBA: []string{}}, {HBA: []string{"host a"}}, {FailedLibraries: []string{"a"}},
	}
	for i, a := range all {
		for j, b := range all {
			if got := a.Equal(b); got != (i == j) {
				t.Errorf("%+v equals %+v: got %t", a, b, got)
			}
		}
	}
}

// protocol.md K36.
func TestUserHBA(t *testing.T) {
	desired, old := []string{"host a", "host b"}, []string{"host old"}
	rejection := Rejected{HBA: desired, HBAIndex: 1}
	tests := []struct {
		name     string
		accepted []string
		inEffect *UserHBA
		rejected Rejected
		desired  []string
		running  bool
		want     string
	}{
		{"untried lines are reloaded", nil, nil, Rejected{}, desired, true, "host a,host b"},
		{"untried lines are omitted from a start", old, nil, Rejected{}, desired, false, ""},
		{"good lines are used for a start", desired, nil, Rejected{}, desired, false, "host a,host b"},
		{"a running instance keeps its lines", old, &UserHBA{old}, rejection, desired, true, "host old"},
		{"a running instance keeps the default", old, &UserHBA{}, rejection, desired, true, "default"},
		{"a running instance keeps no lines", nil, &UserHBA{[]string{}}, rejection, desired, true, ""},
		{"a start gets the valid prefix", old, &UserHBA{old}, rejection, desired, false, "host a"},
		{"lines from before the start don't return", old, nil, rejection, desired, true, "host a"},
		{"other lines after a rejection", old, &UserHBA{old}, rejection, []string{"host c"}, true, "host c"},
		{"unset pgHBA", old, nil, Rejected{}, nil, false, "default"},
	}
	for _, tt := range tests {
		r := Renderer{DB: dbWith(nil), LastGood: LastGood{HBA: tt.accepted}, RunningHBA: tt.inEffect, Rejected: tt.rejected}
		r.DB.Spec.PGHBA, r.Instance.Running = tt.desired, tt.running
		lines := r.userHBA()
		if lines == nil {
			lines = []string{"default"}
		}
		if got := strings.Join(lines, ","); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
