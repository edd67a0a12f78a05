package switchover

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
)

func requested(keeper string) fixture.Edit {
	return func(f *fixture.Cluster) {
		submitRequest(f, keeper)
	}
}

func TestChooseTarget(t *testing.T) {
	const possible, temporary, permanent = "possible", "temporary", "permanent"
	applyDelay := func(value string) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Settings.PGParameters = map[string]string{"recovery_min_apply_delay": value}
		}
	}
	silentProxy := func(f *fixture.Cluster) { f.Proxy().HeartbeatAt = fixture.FencedAt.Add(-12 * time.Second) }
	forced := editRequest(func(op *cluster.Operation) { op.Args.Force = true })
	lagging := func(f *fixture.Cluster) { f.M.Report.XLogPos = 1001 + detector.MaxCatchUpLag + 1 }

	for _, tt := range []struct {
		name string
		edit fixture.Edit
		want string
	}{
		{"named target", fixture.All(), possible},
		{"another cluster", editRequest(func(op *cluster.Operation) { op.Target.ClusterUID = "other" }), permanent},
		{"another master", editRequest(func(op *cluster.Operation) { op.Target.DBUID = "a" }), permanent},
		{"spec of a standby cluster", func(f *fixture.Cluster) { f.Settings.Role = cluster.RoleStandby }, permanent},
		{"master of a standby cluster", func(f *fixture.Cluster) { f.M.Spec.Role = cluster.RoleStandby }, permanent},
		{"master not routed", fixture.RoutedTo(""), permanent},
		{"master not serving", fixture.ReportedUnhealthy("m"), temporary},
		{"master runs 0.17", fixture.Legacy("m"), permanent},
		{"master stopping", fixture.Stopping("m"), permanent},
		{"master's heartbeat not seen", fixture.NoHeartbeat("m"), temporary},
		{"delayed replay", applyDelay("1h"), permanent},
		{"replay delay of zero", applyDelay("0"), possible},
		{"silent proxy", silentProxy, permanent},
		{"silent proxy, forced", fixture.All(silentProxy, forced), possible},

		{"unknown keeper", requested("other"), permanent},
		{"the master's keeper", requested("km"), permanent},
		{"keeper without a DB", fixture.Removed("a"), permanent},
		{"never master", fixture.NeverMaster("a"), permanent},
		{"unhealthy", fixture.Unhealthy("a"), permanent},
		{"converging", fixture.Converging("a"), temporary},
		{"initializing", fixture.Initializing("a"), temporary},
		{"converging, unhealthy", fixture.All(fixture.Converging("a"), fixture.Unhealthy("a")), permanent},
		{"converging, never master", fixture.All(fixture.Converging("a"), fixture.NeverMaster("a")), permanent},
		{"0.17", fixture.Legacy("a"), permanent},
		{"draining", fixture.Draining("a"), permanent},
		{"heartbeat not seen", fixture.NoHeartbeat("a"), temporary},
		{"no report", fixture.NoReport("a"), temporary},
		{"reported unhealthy", fixture.ReportedUnhealthy("a"), temporary},
		{"not streaming", fixture.NotStreaming("a"), temporary},
		{"lagging", lagging, temporary},
		{"not eligible", fixture.Forked("a"), temporary},

		{"sync", fixture.Synchronous, possible},
		{"sync, not listed", fixture.All(fixture.Synchronous, fixture.Listed("b")), temporary},
		{"sync, not seen in sync", fixture.All(fixture.Synchronous, fixture.InSync("b")), temporary},
		{"never sync", fixture.All(fixture.Synchronous, fixture.Listed("b"), fixture.NeverSynchronous("a")), permanent},

		{"any target", requested(""), possible},
		{"any target, b is not streaming", fixture.All(requested(""), fixture.NotStreaming("b")), possible},
		{"any target, none is streaming", fixture.All(requested(""), fixture.NotStreaming("a", "b")), temporary},
		{"any target, all are stopping", fixture.All(requested(""), fixture.Stopping("a", "b")), permanent},
		{"any target, silent proxy", fixture.All(requested(""), silentProxy), permanent},
	} {
		f := fixture.New(fixture.Serving, requested("ka"), tt.edit)
		target, refusal := chooseRequestedTarget(f)

		got := permanent
		switch {
		case refusal == nil && target.UID == "a":
			got = possible
		case refusal == nil:
			got = "target " + target.UID
		case refusal.MayPass():
			got = temporary
		}
		if got != tt.want {
			t.Errorf("%s: got %s (%+v), want %s", tt.name, got, refusal, tt.want)
		}
	}
}

func TestRefusalReportsMissingTarget(t *testing.T) {
	f := fixture.New(fixture.RoutedTo("m"), requested(""))
	if _, refusal := chooseRequestedTarget(f); !strings.Contains(refusal.Why, "no standby") {
		t.Errorf("got %q, want a reason about the standbys", refusal.Why)
	}
}

func TestLeaderAndDryRunNameTheLagOfStandbysInSync(t *testing.T) {
	f := fixture.New(fixture.Serving, fixture.Synchronous, requested(""))
	f.M.Report.XLogPos = 1001 + 2*detector.MaxCatchUpLag

	_, refusal := chooseRequestedTarget(f)
	if !strings.Contains(refusal.Why, "keeper ka can't take over: its replay is") {
		t.Errorf("got %q, want the lag of ka", refusal.Why)
	}
	if got := Refusals(build(f)).WithoutFlags(); got != refusal.Why {
		t.Errorf("the dry run gets %q, want %q", got, refusal.Why)
	}
}

func TestSlowProxy(t *testing.T) {
	const silentAfter, fencedAfter = 11 * time.Second, 15750 * time.Millisecond

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return slowProxy(build(f)) != "" }, fixture.WithProxy)
	p.False("heartbeat due", fixture.After(silentAfter))
	p.True("silent", fixture.After(silentAfter+1))
	p.True("silent until its timeout", fixture.After(fencedAfter))
	p.False("fenced by its timeout", fixture.After(fencedAfter+1))
	p.True("0.17", func(f *fixture.Cluster) { f.Proxy().Info.Protocol = cluster.LegacyProtocol })
	p.True("key expired", func(f *fixture.Cluster) { f.Proxy().Present = false })
}

// submitRequest requests a switchover to the keeper, or to the best standby if it is "".
func submitRequest(f *fixture.Cluster, keeper string) {
	f.Records.Operations = cluster.Operations{cluster.OpSwitchover: {
		ID: "r", Kind: cluster.OpSwitchover,
		Target: cluster.OperationTarget{ClusterUID: "c", DBUID: "m"},
		Args:   cluster.OperationArgs{To: keeper},
	}}
}

func editRequest(edit func(*cluster.Operation)) func(*fixture.Cluster) {
	return func(f *fixture.Cluster) {
		op := f.Records.Operation(cluster.OpSwitchover)
		edit(op)
		f.Records.Operations = cluster.Operations{op.Kind: *op}
	}
}

func chooseRequestedTarget(f *fixture.Cluster) (*election.Member, *cluster.SwitchoverRefusal) {
	op := f.Records.Operation(cluster.OpSwitchover)
	return chooseTarget(build(f), cluster.ForSwitchover, op.Target, op.Args)
}
