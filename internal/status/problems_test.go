package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

func TestOverlappingProblemsAreSuppressed(t *testing.T) {
	publish := func(s *fixture, uid string, code event.Code) {
		s.editInfo(uid, func(k *cluster.KeeperInfo) { k.Problems = []event.Problem{code.Problem()} })
	}
	disconnectStandbys := func(s *fixture) {
		s.postgres("keeper1").ReceiverUp = false
		s.postgres("keeper2").ReceiverUp = false
	}
	stallStandbys := func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageFlush, DB: "db1"})
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageFlush, DB: "db2"})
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
		"a step fails because the keeper refuses it": {func(s *fixture) {
			s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
				k.Refusal = &event.Problem{Code: event.KeeperRefuses, Text: "no space for a base backup"}
				k.Problems = []event.Problem{event.NewProblem(event.StepFails, "it fails, retrying: "+k.Refusal.Text)}
			})
		}, []event.Code{event.KeeperRefuses}},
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
		"slow standbys stall": {func(s *fixture) {
			s.slowDownStandbys()
			stallStandbys(s)
		}, []event.Code{event.StandbyWithoutWAL, event.StandbyWithoutWAL}},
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

func TestReinitIsOfferedOnlyWhereNewDataCanHelp(t *testing.T) {
	symptoms := map[string]func(*cluster.PostgresState){
		"it doesn't start": func(st *cluster.PostgresState) { st.Healthy, st.StartFailures = false, 3 },
		"it isn't ready":   func(st *cluster.PostgresState) { st.Healthy = false },
		"it doesn't stream": func(st *cluster.PostgresState) {
			st.ReceiverUp = false
			st.Stages = cluster.Stages{{Kind: cluster.StageReceive, Cause: cluster.WaitsForUpstream, Idle: time.Minute}}
		},
	}
	failsWith := func(fault cluster.HostFault) func(standby, master *cluster.KeeperInfo) {
		return func(k, _ *cluster.KeeperInfo) { k.PostgresState.StartError, k.HostFault = "an error", fault }
	}
	hasDisk := func(state cluster.DiskState) func(standby, master *cluster.KeeperInfo) {
		return func(k, _ *cluster.KeeperInfo) {
			k.DegradedDisks = []cluster.DegradedDisk{{Path: "/data", State: state}}
		}
	}

	for cause, tt := range map[string]struct {
		setup            func(standby, master *cluster.KeeperInfo)
		reinit, makeRoom bool
	}{
		"damaged data":    {failsWith(""), true, false},
		"no space":        {failsWith(cluster.HostLacksSpace), false, true},
		"a port in use":   {failsWith(cluster.HostLacksResource), false, false},
		"a full disk":     {hasDisk(cluster.DiskFull), false, true},
		"a disk in error": {hasDisk(cluster.DiskFailing), false, false},
		"a disk that has just filled up": {func(k, _ *cluster.KeeperInfo) {
			k.Checkup = &cluster.Checkup{Volumes: []cluster.Volume{{Path: "/data", Total: 10e9}}}
		}, false, true},
		"no WAL sender": {func(_, master *cluster.KeeperInfo) {
			master.Problems = []event.Problem{event.NoWALSender.Problem()}
		}, false, false},
	} {
		for symptom, show := range symptoms {
			s := newFixture()
			standby, master := s.Keepers["keeper2"], s.Keepers["keeper0"]
			show(standby.PostgresState)
			tt.setup(&standby, &master)
			s.Keepers["keeper2"], s.Keepers["keeper0"] = standby, master

			got := fmt.Sprint(s.build().Problems)
			if strings.Contains(got, "stolonctl reinit") != tt.reinit || strings.Contains(got, "Make room") != tt.makeRoom {
				t.Errorf("%s because of %s: got %s, want reinit: %t, make room: %t",
					symptom, cause, got, tt.reinit, tt.makeRoom)
			}
		}
	}
}

func TestNearlyFullDiskIsReportedDespiteInvalidData(t *testing.T) {
	s := newFixture()
	s.editInfo("keeper1", func(k *cluster.KeeperInfo) {
		k.DegradedDisks = []cluster.DegradedDisk{{Path: "/data", State: cluster.DiskFull}}
		k.Checkup = &cluster.Checkup{Volumes: []cluster.Volume{{Path: "/data", Free: 1e6, Total: 10e9, Fsync: 1}}}
	})

	problems := status.BuildInvalid(s.Input, "invalid").Problems
	if p := problems[0]; p.Code != event.DiskNearlyFull || p.Severity != event.Critical {
		t.Errorf("got %+v, want a critical %s first", problems, event.DiskNearlyFull)
	}
}
