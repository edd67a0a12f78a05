package status_test

import (
	"fmt"
	"stolon/internal/status"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestPlanRestart(t *testing.T) {
	for name, tt := range map[string]struct {
		setup            func(*fixture)
		only             string
		pending, inPlace bool
		want             string // keepers in their order, "+" for a switchover; or the start of the error
	}{
		"standbys first, the synchronous one last": {want: "keeper2 keeper1 keeper0+"},
		"the master in place":                      {inPlace: true, want: "keeper2 keeper1 keeper0"},
		"one keeper":                               {only: "keeper1", want: "keeper1"},
		"only what is due": {
			pending: true, setup: func(s *fixture) { s.Data.DBs["db1"].Status.RestartDue = true },
			want: "keeper1",
		},
		"a lower limit is applied to the master first": {pending: true, setup: func(s *fixture) {
			s.Data.DBs["db0"].Status.RestartDue = true
			s.Data.Cluster.Spec.PGParameters = map[string]string{"max_connections": "50"}
			s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
				k.Checkup = &cluster.Checkup{Settings: map[string]string{"max_connections": "100"}}
			})
		}, want: "keeper0"},
		"none due": {pending: true, want: ""},
		"not while a keeper is silent": {
			setup: func(s *fixture) { s.silenceKeeper("keeper1", 15*time.Second) },
			want:  "keeper keeper1 is not working normally (silent)",
		},
		"not while paused": {setup: (*fixture).pause, want: "the cluster is paused"},
		"no successor": {
			only: "keeper0", setup: func(s *fixture) { s.Leader, s.Sentinels = "", nil },
			want: "keeper keeper0 has the master, and no other keeper can take over: no sentinel is leading",
		},
		"unknown": {only: "keeper9", want: "this keeper doesn't exist"},
	} {
		s := newFixture()
		if tt.setup != nil {
			tt.setup(s)
		}
		plan, err := status.Build(s.Input).PlanRestart(tt.only, tt.pending, tt.inPlace)
		var steps []string
		for _, step := range plan {
			steps = append(steps, step.Keeper+map[bool]string{true: "+"}[step.Switchover])
		}
		got := strings.Join(steps, " ")
		if err != nil {
			got = fmt.Sprint(err)
		}
		if got != tt.want && (err == nil || !strings.HasPrefix(got, tt.want)) {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestRestartedStandbyWithBacklogDoesNotConfirmCommits(t *testing.T) {
	rep := status.Report{Keepers: []status.Keeper{
		{UID: "backlog", Role: status.Standby, Sync: status.Potential, State: status.Replaying},
		{UID: "sync", Role: status.Standby, Sync: status.SyncStandby, State: status.Streaming},
	}}
	for only, want := range map[string]string{"": "writes wait until it is back", "sync": "no client notices"} {
		plan, err := rep.PlanRestart(only, false, false)
		if err != nil || plan[len(plan)-1].Impact != want {
			t.Errorf("restart of %q: got %+v, %v, want %q for the last step", only, plan, err, want)
		}
	}
}
