package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestWhatConfirmsADeath(t *testing.T) {
	ready := func(s *stage) {
		s.Now = cutAt + time.Second
		s.keeper(s.b, func(k *keeperSight) { k.info.Suspect = "m"; k.since = s.Now })
		s.mem.deathProbe = deathProbe{db: "m", keeper: "km", boot: "boot", infoUID: "i", began: cutAt, refused: []time.Duration{cutAt, cutAt + dialGap + 1}}
	}
	dies := func(s *stage) bool { return s.confirmMasterDeath(s.m) }
	q := func(edit func(*deathProbe)) func(*stage) { return func(s *stage) { edit(&s.mem.deathProbe) } }
	streams := func(s *stage) {
		s.says(s.a).ReceiverUp = true
		s.keeper(s.a, func(k *keeperSight) { k.since = cutAt + 1 })
	}
	heard := func(suspect string, ago time.Duration) func(*stage) {
		return func(s *stage) {
			s.proxy(func(p *proxySight) { p.since, p.info.MasterSeen, p.info.Suspect = s.Now, ago, suspect })
		}
	}
	ask(t, []question{
		{name: "all that is asked for", ready: ready, ask: dies, want: true, turns: []turn{
			{"that is switched off", func(s *stage) { s.cd.Cluster.Spec.FastFailover = new(bool); s.settings = s.cd.Cluster.Spec.Settings() }},
			{"led elsewhere", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "a" }},
			{"of 0.17", func(s *stage) { s.keeper(s.m, old017) }},
			{"never heard", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.proven = false }) }},
			{"that was stopped", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.info.Stopping = true }) }},
			{"that restarts PostgreSQL", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.info.Downtime = "x" }) }},
			{"without a report", func(s *stage) { s.keeper(s.m, silent) }},
			{"whom nobody suspects", func(s *stage) { s.keeper(s.b, func(k *keeperSight) { k.info.Suspect = "" }) }},
			{"whom somebody suspected long ago", func(s *stage) {
				s.keeper(s.b, func(k *keeperSight) { k.since = s.Now - 2*s.settings.SleepInterval.Duration - 1 })
			}},
			{"whom somebody suspects who may be a corpse", func(s *stage) { s.keeper(s.b, func(k *keeperSight) { k.proven = false }) }},
			{"without a candidate", func(s *stage) { s.a.Status.Healthy, s.b.Status.Healthy = false, false }},
			{"soon after a doubt", func(s *stage) { s.mem.nextDeathProbe = s.Now }},
			{"another db was meant", q(func(q *deathProbe) { q.db = "a" })},
			{"another process was meant", q(func(q *deathProbe) { q.boot = "other" })},
			{"not dialled", q(func(q *deathProbe) { q.refused = nil })},
			{"dialled once", q(func(q *deathProbe) { q.refused = q.refused[:1] })},
			{"within the window", q(func(q *deathProbe) { q.began = cutAt + pingTimeout })},
			{"by a slow read", func(s *stage) { s.ReadTook = slowStore }},
			{"a standby streams", streams},
			{"a proxy has heard of it", heard("", time.Millisecond)},
			{"a proxy that is refused has just heard of it", heard("m", pingTimeout)},
		}, same: []turn{
			{"led there", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "m" }},
			{"whom somebody suspected as long ago as counts", func(s *stage) {
				s.keeper(s.b, func(k *keeperSight) { k.since = s.Now - 2*s.settings.SleepInterval.Duration })
			}},
			{"by a read that was just fast enough", func(s *stage) { s.ReadTook = slowStore - 1 }},
			{"a proxy heard the last words of a backend", heard("m", pingTimeout+1)},
			{"a proxy heard of it before", heard("", time.Second)},
			{"down by order, which its keeper announces", func(s *stage) {
				s.keeper(s.m, func(k *keeperSight) { k.info.Downtime = "x" })
				s.Switchover = &cluster.Switchover{Master: "m", Phase: cluster.Stopping}
			}},
		}},
		{name: "a restart that is announced is no death", ready: func(s *stage) { ready(s); s.keeper(s.m, func(k *keeperSight) { k.info.Downtime = "x" }) }, ask: dies, want: false, turns: []turn{
			{"but for a switchover that stops it", func(s *stage) { s.Switchover = &cluster.Switchover{Master: "m", Phase: cluster.Shipping} }},
			{"or has given that up", func(s *stage) { s.Switchover = &cluster.Switchover{Master: "m", Phase: cluster.RollingBack} }},
		}, same: []turn{
			{"nor for one that only prepares", func(s *stage) { s.Switchover = &cluster.Switchover{Master: "m", Phase: cluster.Preparing} }},
			{"nor for another master's", func(s *stage) { s.Switchover = &cluster.Switchover{Master: "a", Phase: cluster.Stopping} }},
		}},
		{name: "a proxy's suspicion", ready: func(s *stage) { s.proxy(func(p *proxySight) { p.info.Suspect = "m" }) }, ask: func(s *stage) bool { return len(s.suspectingProxies(s.m)) == 1 }, want: true, turns: []turn{
			{"of another db", func(s *stage) { s.proxy(func(p *proxySight) { p.info.Suspect = "a" }) }},
			{"without a key", func(s *stage) { s.proxy(func(p *proxySight) { p.present = false }) }},
			{"that may be a corpse's", func(s *stage) { s.proxy(func(p *proxySight) { p.proven = false }) }},
			{"of long ago", func(s *stage) { s.Now = cutAt + 2*s.settings.ProxyCheckInterval.Duration + 1 }},
		}, same: []turn{{"of a moment ago", func(s *stage) { s.Now = cutAt + 2*s.settings.ProxyCheckInterval.Duration }}}},
	})
}

func TestWhoIsAskedWhetherTheMasterLives(t *testing.T) {
	ready := func(s *stage) { s.says(s.a).ReceiverUp, s.mem.deathProbe.began = true, cutAt }
	asked := func(at time.Duration) func(*stage) {
		return func(s *stage) { s.mem.deathProbe.asked = map[string]time.Duration{"ka": at} }
	}
	ask(t, []question{
		{name: "a standby that said it streams", ready: ready, ask: func(s *stage) bool { return s.unheardStreamer(s.m) == s.a }, want: true, turns: []turn{
			{"once", asked(cutAt)},
			{"not one that receives nothing", func(s *stage) { s.says(s.a).ReceiverUp = false }},
			{"not one that follows another db", func(s *stage) { s.a.Spec.FollowConfig.DBUID = "b" }},
			{"not one that follows nobody", func(s *stage) { s.a.Spec.FollowConfig = nil }},
			{"not one without a report", func(s *stage) { s.keeper(s.a, silent) }},
			{"not one heard since", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.since++ }) }},
			{"not one of 0.17", func(s *stage) { s.keeper(s.a, old017) }},
		}},
		{name: "it has not answered", ready: func(s *stage) { ready(s); asked(cutAt + 1)(s); s.Now = cutAt + pingTimeout + 2 }, ask: func(s *stage) bool { return s.leftPingUnanswered(s.a) }, want: true, turns: []turn{
			{"nor was it asked", func(s *stage) { s.mem.deathProbe.asked = nil }},
			{"yet", func(s *stage) { s.Now-- }},
			{"but was heard since", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.since++ }) }},
		}},
		{name: "a confirmed death", ready: func(s *stage) { s.mem.deathProbe = deathProbe{db: "m", dead: true, began: cutAt} }, ask: func(s *stage) bool { return s.isConfirmedDead(s.m) }, want: true, turns: []turn{
			{"not confirmed yet", func(s *stage) { s.mem.deathProbe.dead = false }},
			{"of another db", func(s *stage) { s.mem.deathProbe.db = "a" }},
			{"taken back by a standby that streams", func(s *stage) {
				s.says(s.a).ReceiverUp = true
				s.keeper(s.a, func(k *keeperSight) { k.since++ })
			}},
		}, same: []turn{{"not by what it said before", func(s *stage) { s.says(s.a).ReceiverUp = true }}}},
	})
}

func TestASignOfLifeTakesADeathBack(t *testing.T) {
	// before is what was remembered of the keeper when it was taken for dead.
	before := func(s *stage) keeperSight {
		k := s.mem.keepers["km"]
		k.infoUID, k.info.BootUUID, k.dead, k.since = "before", "boot", true, cutAt-time.Second
		return k
	}
	asked := func(edit func(*keeperSight)) func(*stage) bool {
		return func(s *stage) bool {
			k := before(s)
			edit(&k)
			return s.mem.refuted(k, s.cd)
		}
	}
	recorded := func(s *stage) { s.cd.Keepers["km"].Status.Healthy = false }
	ask(t, []question{
		{name: "of the same process", ask: asked(func(*keeperSight) {}), want: true, turns: []turn{
			{"not of another one", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.info.BootUUID = "other" }) }},
			{"not by what was known", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.infoUID = "before" }) }},
		}},
		{name: "that the leader before had confirmed", ready: recorded, ask: asked(func(k *keeperSight) { k.dead = false }), want: true, turns: []turn{
			{"not without that", func(s *stage) { s.cd.Keepers["km"].Status.Healthy = true }},
			{"not of a keeper that has gone", func(s *stage) { delete(s.cd.Keepers, "km") }},
			{"not after a silence that counts", func(s *stage) {
				s.keeper(s.m, func(k *keeperSight) { k.since = cutAt + s.settings.FailInterval.Duration })
			}},
		}, same: []turn{{"at the last moment of it", func(s *stage) {
			s.keeper(s.m, func(k *keeperSight) { k.since = cutAt - time.Second + s.settings.FailInterval.Duration })
		}}}},
	})
}

func TestADeathThatAnotherSentinelConfirmedIsThatOfItsMaster(t *testing.T) {
	ask(t, []question{{name: "the master is dead", ready: func(s *stage) { s.cd.Keepers["km"].Status.DiedAfter = "i" }, ask: func(s *stage) bool {
		s.mem.learnDeaths(s.cd, s.Now)
		return s.isConfirmedDead(s.cd.Master())
	}, want: true, turns: []turn{
		{"not its successor", func(s *stage) { s.cd.Cluster.Status.Master = "a" }},
		{"nor when the dead one was removed", func(s *stage) { s.cd.Cluster.Status.Master = "a"; delete(s.cd.DBs, "m") }},
		{"not when its keeper has reported since", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.infoUID = "later" }) }},
	}}, {name: "whether its successor is dead too is still being found out", ready: func(s *stage) {
		s.cd.Keepers["km"].Status.DiedAfter, s.cd.Cluster.Status.Master = "i", "a"
		s.mem.deathProbe = deathProbe{db: "a", refused: []time.Duration{cutAt}}
	}, ask: func(s *stage) bool {
		s.mem.learnDeaths(s.cd, s.Now)
		return s.mem.deathProbe.db == "a" && len(s.mem.deathProbe.refused) == 1
	}, want: true}})
}

func TestASlowCallBeginsTheWindowAnew(t *testing.T) {
	for _, tt := range []struct {
		took time.Duration
		dead bool
		want time.Duration
	}{{slowStore, false, 9}, {slowStore - 1, false, 5}, {slowStore, true, 5}} {
		mem := StoreCallTook(Memory{deathProbe: deathProbe{db: "m", began: 5, dead: tt.dead}}, tt.took, 9)
		if mem.deathProbe.began != tt.want {
			t.Errorf("a call of %s (dead %t): the window begins at %d, want %d", tt.took, tt.dead, mem.deathProbe.began, tt.want)
		}
	}
}
