package reconcile

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestOutageLastsWhileUsersAreLockedOut(t *testing.T) {
	s := State{Outage: Outage{Code: event.PostgresStartedAgain}}
	for _, s.UsersLockedOut = range []bool{true, false} {
		if got := s.OutageIsOver(); got == s.UsersLockedOut {
			t.Errorf("with UsersLockedOut %t, OutageIsOver = %t", s.UsersLockedOut, got)
		}
	}
	if (State{}).OutageIsOver() {
		t.Error("OutageIsOver = true without an outage")
	}
}

func TestOutageSummary(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 600e6, time.UTC)
	ago := func(ms time.Duration) time.Time { return now.Add(-ms * time.Millisecond) }
	tests := []struct {
		outage  Outage
		primary bool
		want    string
	}{
		{Outage{Cause: "x", Since: ago(1234)}, false, "x. It was down for 1.23s"},
		{Outage{Cause: "x", Since: ago(1234)}, true, "x. Clients had no master for 1.23s"},
		{Outage{Cause: "x", Since: ago(200), Approximate: true}, true, "x. Clients had no master for about 1s"},
		{Outage{Cause: "x", Since: now.Add(time.Hour), Approximate: true}, true, "x"},
		{Outage{Cause: "x"}, true, "x"},
	}
	for _, tt := range tests {
		if got := tt.outage.Summary(now, tt.primary); got != tt.want {
			t.Errorf("Summary of %+v = %q, want %q", tt.outage, got, tt.want)
		}
	}
}

// With synchronous replication, clients may be routed to the master before it admits users and its outage ends.
func TestOutageBehindTheFenceOfAnUpgradeIsNotThatOfClients(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	data := func(upgrade *cluster.Upgrade, routed string) *cluster.ClusterData {
		cd := &cluster.ClusterData{Cluster: &cluster.Cluster{}, Proxy: &cluster.Proxy{}}
		cd.Cluster.Status.Upgrade = upgrade
		cd.Proxy.Spec.MasterDBUID = routed
		return cd
	}
	upgrade := &cluster.Upgrade{ID: "u"}
	tests := []struct {
		name  string
		first *cluster.ClusterData
		want  string
	}{
		{"fenced for an upgrade", data(upgrade, ""), "x. It was down for 1s"},
		{"routed during an upgrade", data(upgrade, "db1"), "x. Clients had no master for 1s"},
		{"fenced without an upgrade", data(nil, ""), "x. Clients had no master for 1s"},
	}
	for _, tt := range tests {
		s := State{Outage: Outage{Code: event.PostgresStartedAgain, Cause: "x", Since: now.Add(-time.Second)}}
		s = applyAll(s, ClusterSeen(0, tt.first, "k1"), ClusterSeen(0, data(nil, "db1"), "k1"))
		if got := s.Outage.Summary(now, true); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}

	if got := Apply(State{}, ClusterSeen(0, data(upgrade, ""), "k1")).Outage; got != (Outage{}) {
		t.Errorf("without an outage: got %+v, want none", got)
	}
}
