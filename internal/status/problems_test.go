package status_test

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestOverlappingProblemsAreSuppressed(t *testing.T) {
	publish := func(s *fixture, uid string, code event.Code) {
		s.editInfo(uid, func(k *cluster.KeeperInfo) { k.Problems = []event.Problem{code.Problem()} })
	}
	disconnectStandbys := func(s *fixture) {
		s.postgres("keeper1").ReceiverUp = false
		s.postgres("keeper2").ReceiverUp = false
	}

	for name, tt := range map[string]struct {
		setup func(*fixture)
		want  []event.Code
	}{
		"the keeper says why its PostgreSQL is down": {func(s *fixture) {
			s.postgres("keeper2").Healthy = false
			publish(s, "keeper2", event.StepFails)
		}, []event.Code{event.StepFails}},
		"a step fails on another keeper": {func(s *fixture) {
			s.postgres("keeper2").Healthy = false
			publish(s, "keeper1", event.StepFails)
		}, []event.Code{event.PostgresDown, event.StepFails}},
		"all standbys are disconnected": {disconnectStandbys, []event.Code{event.StandbyWithoutWAL}},
		"the master rejects the login of one of them": {func(s *fixture) {
			disconnectStandbys(s)
			publish(s, "keeper2", event.NoReplication)
		}, []event.Code{event.StandbyWithoutWAL, event.NoReplication}},
		"the leader still reports blocked writes": {func(s *fixture) {
			s.publishLeaderProblem(event.WritesBlocked, "outdated")
		}, nil},
		"the leader repeats a derived problem": {func(s *fixture) {
			disconnectStandbys(s)
			s.publishLeaderProblem(event.StandbyWithoutWAL, "repeated")
		}, []event.Code{event.StandbyWithoutWAL}},
		"a keeper has lost the master": {func(s *fixture) {
			publish(s, "keeper2", event.KeeperLostMaster)
		}, []event.Code{event.KeeperLostMaster}},
		"an upgrade has stopped the master": {func(s *fixture) {
			s.Data.Cluster.Status.Upgrade = &cluster.Upgrade{Phase: cluster.UpgradeRunning}
			publish(s, "keeper2", event.KeeperLostMaster)
		}, nil},
	} {
		s := newFixture()
		tt.setup(s)

		var got []event.Code
		for _, p := range s.build().Problems {
			got = append(got, p.Code)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
