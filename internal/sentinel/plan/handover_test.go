package plan

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// served is a stage at rest: clients are led to m, from which the standbys stream.
func (s *stage) served() {
	s.cd.Proxy.Spec.MasterDBUID = "m"
	s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
}

func TestWhatASwitchoverIsRefusedFor(t *testing.T) {
	req := cluster.SwitchoverRequest{ID: "r", ClusterUID: "c", Master: "m", Target: "ka", Timeout: time.Minute}
	ready := func(s *stage) { r := req; s.served(); s.Request = &r }
	may := func(s *stage) bool {
		target, why, _ := s.mayHandOver(s.m, s.Request)
		return target == s.a && why == ""
	}
	anybody := func(s *stage) { s.Request.Target = "" }
	silentProxy := func(s *stage) { s.proxy(func(p *proxySight) { p.since = cutAt - 12*time.Second }) }
	ask(t, []question{
		{name: "for nothing", ready: ready, ask: may, want: true, turns: []turn{
			{"of another cluster", func(s *stage) { s.Request.ClusterUID = "other" }},
			{"from another master", func(s *stage) { s.Request.Master = "a" }},
			{"a standby cluster is asked for", func(s *stage) { s.settings.Role = cluster.RoleStandby }},
			{"a standby cluster's master", func(s *stage) { s.m.Spec.Role = cluster.RoleStandby; s.says(s.m).Primary = false }},
			{"clients are led elsewhere", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }},
			{"the master does not serve", func(s *stage) { s.says(s.m).Healthy = false }},
			{"the master's keeper is of 0.17", func(s *stage) { s.keeper(s.m, old017) }},
			{"the master's keeper stops", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.info.Stopping = true }) }},
			{"the master's keeper was never heard", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.proven = false }) }},
			{"replay is delayed", func(s *stage) { s.settings.PGParameters = map[string]string{"recovery_min_apply_delay": "1h"} }},
			{"a proxy is silent", silentProxy},
			{"an unknown keeper", func(s *stage) { s.Request.Target = "other" }},
			{"the master's own keeper", func(s *stage) { s.Request.Target = "km" }},
			{"a keeper without a db", func(s *stage) { delete(s.cd.DBs, "a") }},
			{"one that can't be master", func(s *stage) { s.cd.Keepers["ka"].Status.CanBeMaster = new(bool) }},
			{"a sick one", func(s *stage) { s.a.Status.Healthy = false }},
			{"one behind its generation", func(s *stage) { s.a.Generation++; s.sight(s.a, func(d *dbSight) { d.unappliedSince = s.Now }) }},
			{"one whose keeper is of 0.17", func(s *stage) { s.keeper(s.a, old017) }},
			{"one that says nothing", func(s *stage) { s.keeper(s.a, silent) }},
			{"one whose instance is sick", func(s *stage) { s.says(s.a).Healthy = false }},
			{"one that does not stream", func(s *stage) { s.says(s.a).ReceiverUp = false }},
			{"one that is far behind", func(s *stage) { s.says(s.m).XLogPos = 1001 + mostBehind + 1 }},
			{"one that can't be elected", func(s *stage) { s.Forked = []string{"a"} }},
		}, same: []turn{
			{"no delay of replay", func(s *stage) { s.settings.PGParameters = map[string]string{"recovery_min_apply_delay": "0"} }},
			{"a silent proxy, by force", func(s *stage) { silentProxy(s); s.Request.Force = true }},
			{"one that is as far behind as is allowed", func(s *stage) { s.says(s.m).XLogPos = 1001 + mostBehind }},
			{"to anybody", anybody},
			{"to anybody but the one that does not stream", func(s *stage) { anybody(s); s.says(s.b).ReceiverUp = false }},
		}},
		{name: "for a standby that is not in sync", sync: true, ready: ready, ask: may, want: true, turns: []turn{
			{"not listed", func(s *stage) { s.m.Spec.SynchronousStandbys = []string{"b"} }},
			{"not known in sync", func(s *stage) { s.m.Status.SynchronousStandbys = []string{"b"} }},
		}},
		{name: "to anybody, where nobody streams", ready: func(s *stage) { ready(s); anybody(s); s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = false, false }, ask: func(s *stage) bool {
			_, why, _ := s.mayHandOver(s.m, s.Request)
			return strings.Contains(why, "no standby")
		}, want: true},
	})
}

func TestWhichProxyWouldSeeASwitchoverLate(t *testing.T) {
	limit := 2*newStage(false).settings.ProxyCheckInterval.Duration + time.Second
	ask(t, []question{
		{name: "none that speaks", ready: func(s *stage) { s.proxy(func(*proxySight) {}) }, ask: func(s *stage) bool { return s.unsureProxy() != "" }, want: false, turns: []turn{
			{"one of 0.17", func(s *stage) { s.proxy(func(p *proxySight) { p.info.Features = nil }) }},
			{"one without a key", func(s *stage) { s.proxy(func(p *proxySight) { p.present = false }) }},
			{"a silent one", func(s *stage) { s.Now = cutAt + limit + 1 }},
			{"as long as anything depends on it", func(s *stage) { s.Now = cutAt + 15*time.Second + 750*time.Millisecond }},
		}, same: []turn{
			{"one that is due", func(s *stage) { s.Now = cutAt + limit }},
			{"one that leads nowhere any more", func(s *stage) { s.proxy(func(p *proxySight) { p.present, p.since = false, 0 }) }},
		}},
	})
}

// phase is a stage in which a switchover from m to a is under way.
func phase(phase cluster.SwitchoverPhase, h cluster.Handover) func(*stage) {
	return func(s *stage) {
		s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
		s.Switchover = &cluster.Switchover{ID: "r", Attempt: "t", ClusterUID: "c", Master: "m", Target: "a", Phase: phase, Timeout: time.Minute, Position: h.Position}
		s.Request = &cluster.SwitchoverRequest{ID: "r", ClusterUID: "c", Master: "m"}
		s.mem.handover = handoverSight{id: "t", phase: phase, since: cutAt}
		told := h
		told.Attempt = "t"
		s.keeper(s.m, func(k *keeperSight) { k.info.Handover = &told })
	}
}

// becomes asks whether the pass takes the switchover to this phase; "" ends it, and
// "none" leaves it.
func becomes(want string) func(*stage) bool {
	return func(s *stage) bool {
		s.switchover(s.m)
		got := "none"
		for _, x := range s.out.Ext {
			if x.Name != cluster.ExtSwitchover {
				continue
			}
			got = ""
			if st, ok := x.Value.(cluster.Switchover); ok {
				got = string(st.Phase)
			}
		}
		return got == want
	}
}

func TestHowASwitchoverGoesOn(t *testing.T) {
	at := func(after time.Duration) func(*stage) { return func(s *stage) { s.Now = cutAt + after } }
	says := func(edit func(*cluster.Handover)) func(*stage) {
		return func(s *stage) { edit(s.mem.keepers["km"].info.Handover) }
	}
	preparing := func(s *stage) { phase(cluster.Preparing, cluster.Handover{Prepared: true})(s); s.served() }
	down := func(p cluster.SwitchoverPhase) func(*stage) {
		return func(s *stage) {
			phase(p, cluster.Handover{Stopped: true, Position: 1000})(s)
			s.says(s.m).Healthy = false
		}
	}
	ask(t, []question{
		{name: "prepared, clients are cut off", ready: preparing, ask: becomes("cutting"), want: true, turns: []turn{
			{"not prepared", says(func(h *cluster.Handover) { h.Prepared = false })},
			{"prepared for another attempt", says(func(h *cluster.Handover) { h.Attempt = "other" })},
			{"the target says nothing", func(s *stage) { s.keeper(s.a, silent) }},
			{"the target has more to replay", func(s *stage) { s.says(s.m).XLogPos = 1001 + nearlyThere + 1 }},
			{"the target can't be elected", func(s *stage) { s.Forked = []string{"a"} }},
			{"clients are led elsewhere", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }},
			{"nobody asks any more", func(s *stage) { s.Request = nil }},
			{"somebody asks for another one", func(s *stage) { s.Request.ID = "other" }},
			{"it takes too long", at(time.Minute + 1)},
		}, same: []turn{
			{"the target has little to replay", func(s *stage) { s.says(s.m).XLogPos = 1001 + nearlyThere }},
			{"it takes long", at(time.Minute)},
		}},
		{name: "it ends when it can't be", ready: preparing, ask: becomes(""), want: false, turns: []turn{
			{"of another cluster", func(s *stage) { s.Switchover.ClusterUID = "other" }},
			{"from another master", func(s *stage) { s.Switchover.Master = "other" }},
			{"the target is sick", func(s *stage) { s.a.Status.Healthy = false }},
			{"nobody asks any more", func(s *stage) { s.Request = nil }},
			{"somebody asks for another one", func(s *stage) { s.Request.ID = "other" }},
			{"it takes too long", at(time.Minute + 1)},
			{"the master's keeper is silent", func(s *stage) { s.cd.Keepers["km"].Status.Healthy = false }},
			{"an operator fails it", func(s *stage) { s.forced["km"] = true }},
		}},
		{name: "all have cut, the master stops", ready: phase(cluster.Cutting, cluster.Handover{}), ask: becomes("stopping"), want: true, turns: []turn{
			{"one has not", func(s *stage) { s.proxy(func(*proxySight) {}) }},
			{"one has not for a second", func(s *stage) { s.proxy(func(*proxySight) {}); s.Now = cutAt + cuttingLimit }},
		}, same: []turn{{"one has not for longer", func(s *stage) { s.proxy(func(*proxySight) {}); s.Now = cutAt + cuttingLimit + 1 }}}},
		{name: "stopped and replayed, the target is elected", ready: down(cluster.Stopping), ask: becomes("electing"), want: true, turns: []turn{
			{"not stopped", says(func(h *cluster.Handover) { h.Stopped = false })},
			{"the last record is not replayed", func(s *stage) { s.says(s.a).ReplayPos = 1000 }},
			{"the master runs again", func(s *stage) { s.says(s.m).Healthy = true }},
			{"the target says nothing", func(s *stage) { s.keeper(s.a, silent) }},
			{"the target can't be elected", func(s *stage) { s.Forked = []string{"a"} }},
			{"the target has gone", func(s *stage) { delete(s.cd.DBs, "a") }},
			{"it could not be stopped", says(func(h *cluster.Handover) { h.Failed = "it hangs" })},
			{"synchronous replication was switched on", func(s *stage) { s.settings.SynchronousReplication = true }},
		}, same: []turn{{"the master says nothing of its db", func(s *stage) { s.says(s.m).UID = "other" }}}},
		{name: "stopped and not replayed, the rest is shipped", ready: func(s *stage) { down(cluster.Stopping)(s); s.says(s.a).ReplayPos = 1000 }, ask: becomes("shipping"), want: true},
		{name: "replayed at last, the target is elected", ready: down(cluster.Shipping), ask: becomes("electing"), want: true, turns: []turn{
			{"the master stopped elsewhere", says(func(h *cluster.Handover) { h.Position = 999 })},
			{"the master's keeper says nothing of it", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.info.Handover = nil }) }},
			{"the master's keeper says it doesn't stop", says(func(h *cluster.Handover) { h.Stopped = false })},
		}, same: []turn{{"even late", at(shippingLimit + 1)}}},
		{name: "what does not come about is taken back", ready: phase(cluster.Stopping, cluster.Handover{}), ask: becomes("rollback"), want: false, turns: []turn{
			{"it could not be stopped", says(func(h *cluster.Handover) { h.Failed = "it hangs" })},
			{"it takes too long", at(stoppingLimit + 1)},
			{"the target has gone", func(s *stage) { delete(s.cd.DBs, "a") }},
		}, same: []turn{{"it takes long", at(stoppingLimit)}, {"its keeper is slow to answer", func(s *stage) {
			s.keeper(s.m, func(k *keeperSight) { k.info.Handover = nil })
			s.Now = cutAt + answerLimit + 1
		}}}},
		{name: "what is not shipped is taken back", ready: func(s *stage) {
			down(cluster.Shipping)(s)
			s.says(s.a).ReplayPos = 1000
			s.Now = cutAt + shippingLimit + 1
		}, ask: becomes("rollback"), want: true, turns: []turn{
			{"not at once", at(shippingLimit)},
		}},
		{name: "a failed master that does not answer is replaced", ready: func(s *stage) {
			phase(cluster.Stopping, cluster.Handover{})(s)
			s.Switchover.Failed, s.forced["km"] = true, true
			s.keeper(s.m, func(k *keeperSight) { k.info.Handover = nil })
			s.Now = cutAt + answerLimit + 1
		}, ask: becomes(""), want: true, turns: []turn{
			{"not at once", at(answerLimit)},
			{"not one that answers", func(s *stage) {
				s.keeper(s.m, func(k *keeperSight) { k.info.Handover = &cluster.Handover{Attempt: "t"} })
			}},
		}},
		{name: "back in service it is over", ready: func(s *stage) { phase(cluster.RollingBack, cluster.Handover{})(s); s.served() }, ask: becomes(""), want: true, turns: []turn{
			{"not before clients are led there", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }},
			{"not before it serves", func(s *stage) { s.says(s.m).Healthy = false }},
		}},
	})
}

func TestAFailedMasterStopsInOrderIfItCan(t *testing.T) {
	ask(t, []question{
		{name: "one that answers", ready: func(s *stage) { s.served(); s.forced["km"] = true }, ask: becomes("cutting"), want: true, turns: []turn{
			{"not failed by an operator", func(s *stage) { s.forced = nil }},
			{"without a candidate", func(s *stage) { s.Forked = []string{"a", "b"} }},
			{"without clients", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }},
			{"without a report", func(s *stage) { s.keeper(s.m, silent) }},
			{"that is sick", func(s *stage) { s.says(s.m).Healthy = false }},
			{"of 0.17", func(s *stage) { s.keeper(s.m, old017) }},
			{"whose heirs are of 0.17", func(s *stage) { s.keeper(s.a, old017); s.keeper(s.b, old017) }},
			{"of a standby cluster", func(s *stage) { s.settings.Role = cluster.RoleStandby }},
			{"for which that was tried", func(s *stage) { s.mem.handover = handoverSight{id: "t", phase: cluster.Stopping} }},
		}, same: []turn{{"for which a switchover was only asked", func(s *stage) { s.mem.handover.id = "r" }}}},
	})
}
