package plan

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/fixture"
)

// A cluster can be paused only in a stable state, and if every process that could change it supports pauses.
func TestWhyNotPausable(t *testing.T) {
	type state struct {
		cluster.View
		sentinels map[string]cluster.SentinelInfo
	}
	pausing := cluster.CurrentProtocol

	for _, tt := range []struct {
		name string
		edit func(*state)
		want string // a part of the reason, or "" for none
	}{
		{"healthy", func(*state) {}, ""},
		{"initializing", func(s *state) { s.Data.Cluster.Status.Phase = cluster.Initializing }, "no master yet"},
		{"no master", func(s *state) { s.Data.Cluster.Status.Master = "" }, "no master yet"},
		{
			"switchover requested", func(s *state) { s.Operations = cluster.Operations{cluster.OpSwitchover: {}} },
			"a switchover is in progress",
		},
		{
			"upgrade stops the master", func(s *state) { s.Switchover = &cluster.Switchover{Purpose: cluster.ForUpgrade} },
			"an upgrade is in progress",
		},
		{"old sentinel", func(s *state) { s.sentinels["s2"] = cluster.SentinelInfo{} }, "sentinel s2 runs a version"},
		{"old keeper", func(s *state) { s.Keepers["k2"] = cluster.KeeperInfo{} }, "keeper k2 runs a version"},
		{"old keeper has stopped", func(s *state) { s.Keepers["k2"] = cluster.KeeperInfo{Stopping: true} }, ""},
	} {
		s := state{
			Data: fixture.New().Data, Keepers: map[string]cluster.KeeperInfo{"km": {Protocol: pausing}},
			sentinels: map[string]cluster.SentinelInfo{"s1": {Protocol: pausing}},
		}
		tt.edit(&s)
		if got := PauseRefusal(s.View, s.sentinels); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
