package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// proxy adds p, which leads by a route of before and published that at the cut.
func (s *stage) proxy(edit func(*proxySight)) {
	p := s.mem.proxies["p"]
	if !p.present && p.infoUID == "" {
		p = proxySight{infoUID: "i", since: cutAt, proven: true, present: true,
			info: cluster.ProxyInfo{UID: "p", Generation: 1, ProxyTimeout: 15 * time.Second, Features: []cluster.Feature{cluster.AtomicCheck}}}
	}
	edit(&p)
	s.mem.proxies["p"] = p
}

func TestWhichProxiesMayStillLead(t *testing.T) {
	ready := func(s *stage) {
		s.cd.Proxy.Generation = 2
		s.proxy(func(*proxySight) {})
	}
	dead := func(s *stage) { s.mem.deathProbe = deathProbe{db: "m", began: cutAt, dead: true} }
	at := func(after time.Duration) func(*stage) { return func(s *stage) { s.Now = cutAt + after } }
	old := func(then ...func(*stage)) func(*stage) {
		return func(s *stage) {
			s.proxy(func(p *proxySight) { p.info.Features = nil })
			for _, f := range then {
				f(s)
			}
		}
	}
	ask(t, []question{
		{name: "one that has not cut", ready: ready, ask: func(s *stage) bool { return len(s.proxiesNotCut(s.m)) > 0 }, want: true, turns: []turn{
			{"has cut", func(s *stage) { s.proxy(func(p *proxySight) { p.info.Generation = 2 }) }},
			{"is past its promise", at(15*time.Second + 750*time.Millisecond + 1)},
			{"has exited, and the master is dead", func(s *stage) { s.proxy(func(p *proxySight) { p.exited = true }); dead(s) }},
			{"had cut when the master was elected", func(s *stage) { s.elected(); s.Election.AllCut, s.Election.Route = true, 2 }},
		}, same: []turn{
			{"until its promise is over", at(15*time.Second + 750*time.Millisecond)},
			{"and has no key", func(s *stage) { s.proxy(func(p *proxySight) { p.present = false; p.info.Generation = 2 }) }},
			{"has exited, and the master may live", func(s *stage) { s.proxy(func(p *proxySight) { p.exited = true }) }},
			{"lives, and the master is dead", dead},
			{"had not cut when the master was elected", func(s *stage) { s.elected(); s.Election.Route = 2 }},
			{"had cut by another route", func(s *stage) { s.elected(); s.Election.AllCut, s.Election.Route = true, 1 }},
			{"of 0.17, whatever it had cut", old(func(s *stage) { s.elected(); s.Election.AllCut, s.Election.Route = true, 2 })},
			{"of 0.17, for twice as long", old(at(30 * time.Second))},
			{"of 0.17, after the cut", old(func(s *stage) { s.proxy(func(p *proxySight) { p.since = 0 }) }, at(30*time.Second))},
			{"that was enabled and never seen", func(s *stage) { s.mem.proxies["p"] = proxySight{}; s.Now = cutAt + 30*time.Second }},
		}},
		{name: "one of 0.17 in the end", ready: func(s *stage) { ready(s); old(at(30*time.Second + 1))(s) }, ask: func(s *stage) bool { return len(s.proxiesNotCut(s.m)) > 0 }, want: false, turns: []turn{
			{"of a short time", func(s *stage) {
				s.proxy(func(p *proxySight) { p.info.ProxyTimeout = 4 * time.Second })
				s.Now = cutAt + 14*time.Second
			}},
			{"that spoke since", func(s *stage) { s.proxy(func(p *proxySight) { p.since = cutAt + 1 }) }},
		}},
		{name: "a short promise has a margin too", ready: ready, ask: func(s *stage) bool {
			s.proxy(func(p *proxySight) { p.info.ProxyTimeout = time.Second })
			return len(s.proxiesNotCut(s.m)) > 0
		}, want: true, turns: []turn{{"which ends", at(1500*time.Millisecond + 1)}}, same: []turn{{"of half a second", at(1500 * time.Millisecond)}}},
		{name: "it is told aloud when that takes long", ready: ready, ask: func(s *stage) bool {
			s.proxy(func(p *proxySight) { p.since = s.Now }) // it lives, and doesn't cut
			s.cutDone(s.m)
			return s.out.Waiting[0].Code == event.FenceOverdue
		}, want: false, turns: []turn{{"later", at(30*time.Second + 1)}}, same: []turn{{"soon", at(30 * time.Second)}}},
	})
}

func TestWhenTheProxiesAreLedToAMaster(t *testing.T) {
	ready := func(s *stage) { s.cd.Proxy.Generation = 2 }
	leads := func(s *stage) bool {
		return s.routeProxies(s.m) && s.cd.Proxy.Spec.MasterDBUID == "m" && s.cd.Proxy.Generation == 3
	}
	uncut := func(s *stage) { s.proxy(func(*proxySight) {}) }
	down := func(s *stage) { uncut(s); s.elected(); s.Election.PreviousDown, s.Election.Route = true, 2 }
	ask(t, []question{
		{name: "one that serves", ready: ready, ask: leads, want: true, turns: []turn{
			{"sick by its keeper", func(s *stage) { s.says(s.m).Healthy = false }},
			{"sick", func(s *stage) { s.m.Status.Healthy = false }},
			{"without a report", func(s *stage) { s.keeper(s.m, silent) }},
			{"behind its generation", func(s *stage) { s.m.Generation++ }},
			{"whose report is older than what is recorded", func(s *stage) { s.says(s.m).Generation-- }},
			{"whose report is newer than what is recorded", func(s *stage) { s.m.Status.CurrentGeneration-- }},
			{"not a primary", func(s *stage) { s.says(s.m).Primary = false }},
			{"while a proxy has not cut", uncut},
			{"after another master that was shut down by another route", func(s *stage) { down(s); s.Election.Route = 1 }},
			{"after another master that was not shut down", func(s *stage) { down(s); s.Election.PreviousDown = false }},
		}, same: []turn{
			{"of 0.17, which doesn't tell", func(s *stage) { s.keeper(s.m, old017); s.says(s.m).Primary = false }},
			{"after one that was shut down", down},
			{"back from where they were cut off", func(s *stage) { uncut(s); r := s.lastRoute(s.m); s.LastRoute = &r }},
		}},
		{name: "elsewhere they are cut off first", ready: func(s *stage) { ready(s); s.cd.Proxy.Spec.MasterDBUID = "a" }, ask: func(s *stage) bool {
			return s.routeProxies(s.m) && s.cd.Proxy.Spec.MasterDBUID == "" && s.cd.Proxy.Generation == 3 && len(s.out.Events) == 1 && s.out.Events[0].Why != ""
		}, want: true},
		{name: "the list of those that may lead changes", ready: func(s *stage) { ready(s); uncut(s); s.cd.Proxy.Spec.MasterDBUID = "m" }, ask: func(s *stage) bool {
			return s.routeProxies(s.m) && slices.Equal(s.cd.Proxy.Spec.EnabledProxies, []string{"p"}) && s.cd.Proxy.Generation == 3
		}, want: true, turns: []turn{
			{"when no proxy can renew its promise", func(s *stage) { s.mem.written, s.mem.lastWrite = true, 1 }},
			{"when it is so already", func(s *stage) { s.cd.Proxy.Spec.EnabledProxies = []string{"p"} }},
			{"for none that was not seen alive", func(s *stage) { s.proxy(func(p *proxySight) { p.proven = false }) }},
			{"for none without a key", func(s *stage) { s.proxy(func(p *proxySight) { p.present = false }) }},
			{"for none past its promise", func(s *stage) { s.Now = cutAt + 20*time.Second }},
			{"for none of 0.17 that is silent", func(s *stage) {
				s.proxy(func(p *proxySight) { p.info.Features, p.since = nil, cutAt-31*time.Second })
			}},
		}, same: []turn{{"for one of 0.17 until the last moment", func(s *stage) {
			s.proxy(func(p *proxySight) { p.info.Features, p.since = nil, s.Now-30*time.Second })
		}}}},
		{name: "one that is on the list stays", ready: func(s *stage) {
			uncut(s)
			s.proxy(func(p *proxySight) { p.present, p.proven = false, false })
			s.cd.Proxy.Spec.EnabledProxies = []string{"p"}
		}, ask: func(s *stage) bool { return len(s.livingProxies()) == 1 }, want: true, turns: []turn{
			{"until its promise is over", func(s *stage) { s.Now = cutAt + 20*time.Second }},
		}},
	})
}
