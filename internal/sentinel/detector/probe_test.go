package detector_test

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

const fencedAt = fixture.FencedAt

// probed has b suspect the master, and a probe that has found everything that confirms the death.
func probed(f *fixture.Cluster) {
	f.Now = fencedAt.Add(time.Second)
	f.B.Heartbeat.Info.Suspect, f.B.Heartbeat.HeartbeatAt = "m", f.Now
	f.State.Probe = detector.DeathProbe{
		DB: "m", Keeper: "km", BootUUID: "boot", InfoUID: "i", Since: fencedAt,
		Refusals: []mono.Time{fencedAt, fencedAt.Add(detector.DialInterval + 1)},
	}
}

func isDead(f *fixture.Cluster) bool { return f.Detector().ProbeMaster(f.M.DB, 0).Dead }

func streamsSinceProbe(f *fixture.Cluster) {
	f.A.Report.ReceiverUp, f.A.Heartbeat.HeartbeatAt = true, fencedAt+1
}

func TestProbeConfirmsDeath(t *testing.T) {
	suspectedAgo := func(d time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) { f.B.Heartbeat.HeartbeatAt = f.Now.Add(-d) }
	}
	proxyReceived := func(ago time.Duration, suspect string) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Proxy().HeartbeatAt = f.Now
			f.Proxy().Info.MasterSeen, f.Proxy().Info.Suspect = ago, suspect
		}
	}

	p := fixture.Check(t, isDead, probed)
	p.True("all evidence agrees")
	p.False("fastFailover is off", func(f *fixture.Cluster) { f.Settings.FastFailover = false })
	p.True("routed to it", fixture.RoutedTo("m"))
	p.False("routed elsewhere", fixture.RoutedTo("a"))
	p.False("0.17", fixture.Legacy("m"))
	p.False("no heartbeat seen", fixture.NoHeartbeat("m"))
	p.False("stopped", fixture.Stopping("m"))
	p.False("no report", fixture.NoReport("m"))
	p.False("not suspected", func(f *fixture.Cluster) { f.B.Heartbeat.Info.Suspect = "" })
	p.True("suspected two intervals ago", suspectedAgo(2*sleepInterval))
	p.False("suspected before that", suspectedAgo(2*sleepInterval+1))
	p.False("suspected in an info of unknown age", fixture.NoHeartbeat("b"))
	p.False("during the backoff", func(f *fixture.Cluster) { f.State.NextProbe = f.Now })
	p.False("probe of another DB", func(f *fixture.Cluster) { f.State.Probe.DB = "a" })
	p.False("probe of another process", func(f *fixture.Cluster) { f.State.Probe.BootUUID = "other" })
	p.False("not dialed", func(f *fixture.Cluster) { f.State.Probe.Refusals = nil })
	p.False("dialed once", func(f *fixture.Cluster) { f.State.Probe.Refusals = f.State.Probe.Refusals[:1] })
	p.False("ping pending", func(f *fixture.Cluster) { f.State.Probe.Since = fencedAt.Add(detector.PingTimeout) })
	p.False("a standby streams", streamsSinceProbe)
	p.False("a proxy received data", proxyReceived(time.Millisecond, ""))
	p.True("a proxy received data before the probe", proxyReceived(time.Second, ""))
	p.False("a refused proxy just received data", proxyReceived(detector.PingTimeout, "m"))
	p.True("a refused proxy received a backend's last data", proxyReceived(detector.PingTimeout+1, "m"))

	f := fixture.New(probed)
	const limit = detector.MaxStoreLatency
	for latency, want := range map[time.Duration]bool{limit - 1: true, limit: false} {
		if got := f.Detector().ProbeMaster(f.M.DB, latency).Dead; got != want {
			t.Errorf("after a read of %s, dead is %t, want %t", latency, got, want)
		}
	}
}

func TestAnnouncedDowntimeIsProbedOnlyInASwitchover(t *testing.T) {
	switchover := func(master string, phase cluster.SwitchoverPhase) fixture.Edit {
		return func(f *fixture.Cluster) { f.Records.Switchover = &cluster.Switchover{Master: master, Phase: phase} }
	}

	p := fixture.Check(t, isDead, probed, func(f *fixture.Cluster) { f.M.Heartbeat.Info.Downtime = "restart" })
	p.False("restart")
	p.True("stopping", switchover("m", cluster.Stopping))
	p.True("shipping", switchover("m", cluster.Replaying))
	p.True("rolling back", switchover("m", cluster.RollingBack))
	p.False("preparing", switchover("m", cluster.Preparing))
	p.False("switchover from another master", switchover("a", cluster.Stopping))
}

func TestProxySuspicion(t *testing.T) {
	interval := fixture.New().Settings.ProxyCheckInterval.Duration

	suspected := func(f *fixture.Cluster) bool { return f.Detector().Suspicion(f.M.DB) != "" }
	p := fixture.Check(t, suspected, func(f *fixture.Cluster) { f.Proxy().Info.Suspect = "m" })
	p.True("two intervals ago", fixture.After(2*interval))
	p.False("before that", fixture.After(2*interval+1))
	p.False("of another DB", func(f *fixture.Cluster) { f.Proxy().Info.Suspect = "a" })
	p.False("key expired", func(f *fixture.Cluster) { f.Proxy().Present = false })
	p.False("info of unknown age", func(f *fixture.Cluster) { f.Proxy().HeartbeatSeen = false })
}

func pingedStandby(at mono.Time) fixture.Edit {
	return func(f *fixture.Cluster) {
		f.State.RecordPing(detector.ProbeRequest{Keeper: "ka", Standby: true}, at)
	}
}

func TestProbePingsStandbysThatClaimToStream(t *testing.T) {
	pingsA := func(f *fixture.Cluster) bool {
		r := f.Detector().ProbeMaster(f.M.DB, 0).Request
		return r != nil && r.Keeper == "ka" && r.Standby
	}

	p := fixture.Check(t, pingsA, probed, fixture.Streaming("a"))
	p.True("streaming before the probe")
	p.False("already pinged", pingedStandby(fencedAt))
	p.False("not streaming", fixture.NotStreaming("a"))
	p.False("follows another DB", func(f *fixture.Cluster) { f.A.Spec.FollowConfig.DBUID = "b" })
	p.False("follows nothing", func(f *fixture.Cluster) { f.A.Spec.FollowConfig = nil })
	p.False("no report", fixture.NoReport("a"))
	p.False("reported since", streamsSinceProbe)
	p.False("0.17", fixture.Legacy("a"))
}

func TestPingTimeout(t *testing.T) {
	timedOut := func(f *fixture.Cluster) bool { return f.Detector().PingTimedOut("ka") }
	answered := func(at mono.Time) fixture.Edit { return func(f *fixture.Cluster) { f.A.Heartbeat.HeartbeatAt = at } }

	p := fixture.Check(t, timedOut, pingedStandby(fencedAt+1), fixture.After(detector.PingTimeout+2))
	p.True("no answer")
	p.False("at the deadline", fixture.After(detector.PingTimeout+1))
	p.False("not pinged", func(f *fixture.Cluster) { f.State.Probe.StandbyPings = nil })
	p.False("answer observed together with the write of the ping", answered(fencedAt+1))
	p.False("answer observed later", answered(fencedAt+2))
}

func TestConfirmedDead(t *testing.T) {
	dead := func(f *fixture.Cluster) bool { return f.Detector().ConfirmedDead(f.M.DB) }

	p := fixture.Check(t, dead, fixture.ConfirmedDead("m"))
	p.True("confirmed")
	p.False("not written yet", func(f *fixture.Cluster) { f.State.Probe.Confirmed = false })
	p.False("another DB", fixture.ConfirmedDead("a"))
	p.False("a standby has streamed since", streamsSinceProbe)
	p.True("a standby streamed before", fixture.Streaming("a"))
}

// observe returns the state after the cluster's current infos were observed. next changes them before.
func observe(f *fixture.Cluster, next func(infos map[string]cluster.KeeperInfo)) detector.State {
	state := f.Detector().State
	state.Store = detector.StoreObservation{}

	view := cluster.View{Data: f.Data, Keepers: map[string]cluster.KeeperInfo{}}
	for uid, k := range state.Keepers {
		view.Keepers[uid] = k.Info
	}
	next(view.Keepers)
	state.Observe(view, f.Now, true)
	return state
}

func TestHeartbeatRefutesDeath(t *testing.T) {
	refutedBy := func(infoUID, boot string) func(*fixture.Cluster) bool {
		return func(f *fixture.Cluster) bool {
			state := observe(f, func(infos map[string]cluster.KeeperInfo) {
				info := infos["km"]
				info.InfoUID, info.BootUUID = infoUID, boot
				infos["km"] = info
			})
			return state.DBs["m"].DeathRefuted
		}
	}
	down := fixture.ReportedUnhealthy("m")
	dead := func(f *fixture.Cluster) { f.M.Heartbeat.Dead = true }

	fixture.Check(t, refutedBy("next", "other"), down, dead).False("another process")
	fixture.Check(t, refutedBy("i", "boot"), down, dead).False("no new heartbeat")

	p := fixture.Check(t, refutedBy("next", "boot"), down)
	p.True("the same process", dead)
	p.False("not confirmed")
	p.True("confirmed by the previous leader", fixture.KeeperUnhealthy("m"), fixture.After(failInterval))
	p.False("unhealthy because of its timeout", fixture.KeeperUnhealthy("m"), fixture.After(failInterval+1))
	p.False("keeper removed", func(f *fixture.Cluster) { delete(f.Data.Keepers, "km") })
}

func TestDeathConfirmedByAnotherSentinelIsAdopted(t *testing.T) {
	died := func(f *fixture.Cluster) { f.M.Keeper.Status.DiedAfter = "i" }
	unchanged := func(map[string]cluster.KeeperInfo) {}

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return observe(f, unchanged).Probe.Confirmed }, died)
	p.True("the master")
	p.False("a former master", fixture.MasterIs("a"))
	p.False("a removed master", fixture.MasterIs("a"), fixture.Removed("m"))
	p.False("later heartbeat", func(f *fixture.Cluster) { f.M.Heartbeat.Info.InfoUID = "later" })

	f := fixture.New(died, fixture.MasterIs("a"))
	f.State.Probe = detector.DeathProbe{DB: "a", Refusals: []mono.Time{fencedAt}}
	if probe := observe(f, unchanged).Probe; probe.DB != "a" || len(probe.Refusals) != 1 {
		t.Errorf("the probe of the successor became %+v", probe)
	}
}

func TestSlowStoreCallRestartsTheProbe(t *testing.T) {
	for _, tt := range []struct {
		latency   time.Duration
		confirmed bool
		want      mono.Time
	}{
		{detector.MaxStoreLatency, false, 9},
		{detector.MaxStoreLatency - 1, false, 5},
		{detector.MaxStoreLatency, true, 5},
	} {
		state := detector.State{Probe: detector.DeathProbe{DB: "m", Since: 5, Confirmed: tt.confirmed}}
		if state.RecordStoreCall(tt.latency, 9); state.Probe.Since != tt.want {
			t.Errorf("latency %s, confirmed %t: probe since %d, want %d", tt.latency, tt.confirmed, state.Probe.Since, tt.want)
		}
	}
}
