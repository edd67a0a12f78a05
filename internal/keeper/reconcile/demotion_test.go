package reconcile

import (
	"errors"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

func testToken() cluster.Token {
	return cluster.Token{SystemID: "7", Timeline: 2, Position: 1000, Checksum: 5}
}

// demoted returns the input of a master that has shut down for a demotion.
func demoted(edit func(*Input)) Input {
	return master(func(in *Input) {
		down(in)
		upstream := &cluster.StandbySettings{PrimaryConninfo: "host=other"}
		in.Data.Cluster.Spec.InitMode = new(cluster.InitNew)
		in.Data.Demote(&cluster.StandbyConfig{StandbySettings: upstream}, testToken())
		spec := in.Data.Master().Spec
		spec.Role = cluster.RoleStandby
		spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowExternal, StandbySettings: upstream}

		dir := &in.Observed.DataDirStatus
		dir.State, dir.SystemID, dir.CheckpointTimeline, dir.Checkpoint = postgresql.ShutDown, "7", 2, 1000
		edit(in)
	})
}

// See protocol.md W5.
func TestDemotedMasterStartsOnlyAtItsToken(t *testing.T) {
	follows := is(func(s Start) bool {
		return s.Config.Recovery.PrimaryConninfo == "host=other" &&
			s.Config.Parameters[conf.TokenParameter] == testToken().String()
	})
	checkNext(t, []nextCase{
		{"at the token", demoted(func(*Input) {}), follows},
		{"killed before it wrote standby.signal", demoted(func(in *Input) { in.Stored.Followed.Standby = true }), follows},
		{"down until after the promotion", demoted(func(in *Input) { in.Data.Cluster.Spec = in.Data.Cluster.PromotedSpec() }),
			is[Start]()},
		{"it has run since", demoted(func(in *Input) { in.Observed.Checkpoint = 2000 }), is[Refuse]()},
		{"it has crashed since", demoted(func(in *Input) { in.Observed.State = postgresql.InProduction }), is[Refuse]()},
		{"0.17 has dropped the token", demoted(func(in *Input) { in.Data.Cluster.Status.Demotion = nil }), is[Refuse]()},
	})
}

// See protocol.md W6.
func TestJudgeReplay(t *testing.T) {
	type record = wal.Record
	standbyAt := func(flush wal.LSN) []postgresql.ReplicationRow {
		return []postgresql.ReplicationRow{{ApplicationName: db2Name, Flush: flush}}
	}
	for _, tt := range []struct {
		name string
		edit func(*postgresql.Observation, *record)
		want cluster.OperationState
	}{
		{"replayed", func(*postgresql.Observation, *record) {}, cluster.OperationSucceeded},
		{"only received", func(o *postgresql.Observation, _ *record) { o.Replayed = 1000 }, cluster.OperationStarted},
		{"earlier timeline", func(o *postgresql.Observation, _ *record) { o.TimelineID = 1 }, cluster.OperationStarted},
		{"its standby lags", func(o *postgresql.Observation, _ *record) { o.Standbys = standbyAt(1000) },
			cluster.OperationStarted},
		{"another system", func(o *postgresql.Observation, _ *record) { o.SystemID = "8" }, cluster.OperationFailed},
		{"later timeline", func(o *postgresql.Observation, _ *record) { o.TimelineID = 3 }, cluster.OperationFailed},
		{"another record there", func(_ *postgresql.Observation, r *record) { r.Checksum = 6 }, cluster.OperationFailed},
		{"no record begins there", func(_ *postgresql.Observation, r *record) { *r = record{} }, cluster.OperationFailed},
		{"WAL follows it", func(o *postgresql.Observation, _ *record) { o.Replayed = 2000 }, cluster.OperationFailed},
	} {
		in, found := masterInput(), record{End: 1120, Checksum: 5}
		o := &in.Observed
		o.SystemID, o.TimelineID, o.Replayed, o.Standbys = "7", 2, 1120, standbyAt(1120)
		tt.edit(o, &found)
		if got := JudgeReplay(in, testToken(), found); got.State != tt.want {
			t.Errorf("%s: got %+v, want %s", tt.name, got, tt.want)
		}
	}
}

// See protocol.md W6.
func TestJudgeUpstream(t *testing.T) {
	type upstream = postgresql.UpstreamState
	const started, succeeded, failed = cluster.OperationStarted, cluster.OperationSucceeded, cluster.OperationFailed
	confirms, unreachable := upstream{Timeline: 2, Token: testToken().String()}, errors.New("unreachable")
	for _, tt := range []struct {
		name         string
		other        upstream
		err          error
		replay, want cluster.OperationState
	}{
		{"confirmed", confirms, nil, succeeded, succeeded},
		{"confirmed before the last WAL", confirms, nil, started, started},
		{"promoted", upstream{Timeline: 3, Primary: true}, nil, succeeded, failed},
		{"promoted before the last WAL", upstream{Timeline: 3, Primary: true}, nil, started, failed},
		{"0.17 has dropped the token", upstream{Timeline: 2}, nil, succeeded, failed},
		{"no answer", upstream{}, unreachable, succeeded, started},
		{"no answer before the last WAL", upstream{}, unreachable, started, started},
	} {
		got := JudgeUpstream(cluster.Result{State: tt.replay}, testToken(), tt.other, tt.err)
		unconfirmed := tt.err != nil
		if got.State != tt.want || got.Unconfirmed != unconfirmed || (got.CommitsAtRisk != "") != unconfirmed {
			t.Errorf("%s: got %+v, want %s, unconfirmed: %t", tt.name, got, tt.want, unconfirmed)
		}
	}
}

func TestCheckOtherSite(t *testing.T) {
	type upstream = postgresql.UpstreamState
	cd := masterInput().Data
	var own postgresql.Observation
	own.SystemID, own.TimelineID = "7", 2
	for _, tt := range []struct {
		name     string
		other    upstream
		err      error
		accepted bool
	}{
		{"a standby cluster without a slot", upstream{SystemID: "7", Timeline: 2}, nil, true},
		{"one with an additional slot", upstream{SystemID: "7", Timeline: 2, Slot: conf.SlotName("site_b")}, nil, true},
		{"a member", upstream{SystemID: "7", Timeline: 2, Slot: conf.SlotName("db2")}, nil, false},
		{"a primary", upstream{SystemID: "7", Timeline: 2, Primary: true}, nil, false},
		{"another system", upstream{SystemID: "8", Timeline: 2}, nil, false},
		{"a later timeline", upstream{SystemID: "7", Timeline: 3}, nil, false},
		{"no answer", upstream{}, errors.New("unreachable"), false},
	} {
		if err := CheckOtherSite(cd, own, tt.other, tt.err); (err == nil) != tt.accepted {
			t.Errorf("%s: got %v, want accepted: %t", tt.name, err, tt.accepted)
		}
	}
}
