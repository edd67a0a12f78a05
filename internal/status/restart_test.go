package status_test

import (
	"fmt"
	"stolon/internal/status"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestTheOrderOfRestarts(t *testing.T) {
	for name, tt := range map[string]struct {
		is               func(*scene)
		only             string
		pending, inPlace bool
		want             string // keepers in their order, "+" for a handover; or the refusal
	}{
		"standbys first, the synchronous one last of them": {want: "keeper2 keeper1 keeper0+"},
		"the master in place":                              {inPlace: true, want: "keeper2 keeper1 keeper0"},
		"one keeper":                                       {only: "keeper1", want: "keeper1"},
		"only what is due":                                 {pending: true, is: func(s *scene) { s.Data.DBs["db1"].Status.RestartDue = true }, want: "keeper1"},
		"a lower limit is first the master's": {pending: true, is: func(s *scene) {
			s.Data.DBs["db0"].Status.RestartDue = true
			s.Data.Cluster.Spec.PGParameters = map[string]string{"max_connections": "50"}
			s.info("keeper0", func(k *cluster.KeeperInfo) {
				k.Checkup = &cluster.Checkup{Settings: map[string]string{"max_connections": "100"}}
			})
		}, want: "keeper0"},
		"none due":              {pending: true, want: ""},
		"not while one is away": {is: func(s *scene) { s.silence("keeper1", 15*time.Second) }, want: "keeper keeper1 is not working normally (silent)"},
		"not while paused":      {is: (*scene).pause, want: "the cluster is paused"},
		"nobody takes over":     {only: "keeper0", is: func(s *scene) { s.Leader, s.Sentinels = "", nil }, want: "keeper keeper0 has the master, and no other keeper can take over: no sentinel is leading"},
		"unknown":               {only: "keeper9", want: "this keeper doesn't exist"},
	} {
		s := newScene()
		if tt.is != nil {
			tt.is(s)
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
