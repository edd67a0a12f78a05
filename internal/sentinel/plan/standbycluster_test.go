package plan

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
)

// Its standbys follow it to a new timeline, and commits wait for them from the first one
// on. One that is ahead of it can't follow (doc/protocol.md S10).
func TestAPromotedStandbyClusterWaitsForItsStandbys(t *testing.T) {
	ask(t, []question{{name: "both are listed", sync: true, ready: func(s *stage) {
		s.m.Spec.Role, s.m.Spec.FollowConfig = cluster.RoleStandby, &cluster.FollowConfig{Type: cluster.FollowExternal}
		s.settings.MaxSynchronousStandbys = 2
	}, ask: func(s *stage) bool {
		s.followSpec(s.m)
		return slices.Equal(s.m.Spec.SynchronousStandbys, []string{"a", "b"})
	}, want: true, turns: []turn{
		{"one is ahead of it", func(s *stage) { s.a.Status.XLogPos = 1001 }},
		{"one is down", func(s *stage) { s.a.Status.Healthy = false }},
	}}})
}

func TestWhoHasAllSinceAStandbyClusterWasPromoted(t *testing.T) {
	ask(t, []question{{name: "one of the first list", sync: true, ready: func(s *stage) {
		s.elected()
		s.Election.Previous, s.Election.AlwaysWaited, s.Election.SynchronousStandbys = "", true, []string{"a"}
	}, ask: func(s *stage) bool { return s.hasAllSincePromotion(s.a, s.m) }, want: true, turns: []turn{
		{"not one that no commit waited for", func(s *stage) { s.Election.SynchronousStandbys = []string{"b"} }},
		{"not once a commit waited for none", func(s *stage) { s.Election.AlwaysWaited = false }},
		{"not after a failover", func(s *stage) { s.Election.Previous = "before" }},
	}, same: []turn{{"any one where the placeholder was listed, as nothing was acknowledged", func(s *stage) { s.Election.SynchronousStandbys = nil }}}}})
}
