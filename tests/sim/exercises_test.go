package sim

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel"
	sentinelplan "stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// Exercises in which more than one thing happens.

func init() {
	exercises = append(exercises,
		// The second one dies anywhere between its election and its first writes, so that who
		// may follow depends on what the others received from it (doc/protocol.md S11). That
		// may be nobody, until it is back.
		exercise{"the next master dies, too", func(p *plan) bool { return hasHeir(p) && p.keepers > 2 }, func(n *nemesis) {
			first := n.master()
			n.killHost(first)
			n.s.mustElect(first.name, "the master's machine died", promptly)
			second := n.master()
			n.s.sleep(n.dice.between(time.Millisecond, time.Second))
			n.killHost(second)
			n.reboot(first)()
			n.s.sleep(n.dice.between(time.Second, 10*time.Second))
			n.reboot(second)()
			n.s.mustWrite("all were back, of which two had died", n.s.plan.silence()+oneReturns)
		}},
		// Neither the other standbys nor anybody's silence may have the survivor wait (doc/protocol.md S3).
		exercise{"the master's machine dies with a standby's", func(p *plan) bool { return p.keepers > 2 }, func(n *nemesis) {
			master := n.master()
			var heir, other *proc
			for _, name := range n.s.names("keeper") {
				switch q := n.s.proc(name); {
				case name == master.name || n.s.truth.clusterData().DBOf(name) == nil:
				case heir == nil && name != n.s.plan.noMaster && (!n.s.truth.clusterData().Master().Spec.SynchronousReplication || n.s.inSync(name)):
					heir = q
				default:
					other = q
				}
			}
			if heir == nil || other == nil {
				return
			}
			n.killHost(master)
			n.killHost(other)
			n.s.mustElect(master.name, "the machines of the master and of a standby died", 2*promptly)
			n.reboot(master)()
			n.reboot(other)()
			n.s.mustWrite("they were back", oneReturns)
		}},
		// Its keeper starts nothing before a leader has recorded its process, which is no fault of the
		// master (doc/protocol.md S7).
		exercise{"the master restarts while the leading sentinel hangs", restartsInTime, func(n *nemesis) {
			master := n.master()
			leader := n.s.leader(n.s.server.Dump())
			for _, name := range n.s.names("sentinel") {
				if p := n.s.proc(name); n.s.truth.uidOf(p) == leader {
					n.s.trace("fault: pause %s", p.id)
					p.pause()
					defer p.cont()
				}
			}
			n.killHost(master)
			n.reboot(master)()
			n.s.await(n.s.plan.heal, func() bool { return n.s.leader(n.s.server.Dump()) != leader })
			n.s.mustWrite("another sentinel leads", oneReturns)
			if n.s.masterKeeper() != master.name {
				n.s.truth.fail("I13: another master was elected although it had only restarted")
			}
		}},
		// Nobody can report meanwhile (doc/protocol.md S7).
		exercise{"the store takes no writes for a while", nil, func(n *nemesis) {
			master := n.s.masterKeeper()
			n.s.trace("fault: the store refuses writes")
			n.s.setWeather(func(w *weather) { w.writes = "refuses" })
			n.s.sleep(n.s.plan.silence() + n.dice.between(time.Second, 5*time.Second))
			back := n.cut("keeper from store", pair(master, "store")) // which hears of it later than the others
			n.s.setWeather(func(w *weather) { w.writes = "" })
			n.s.sleep(n.s.plan.settings.Settings().FailInterval.Duration * 2 / 5)
			back()
			n.s.mustWrite("the store took writes again", oneReturns)
			if n.s.masterKeeper() != master {
				n.s.truth.fail("I13: another master was elected although only the store took no writes")
			}
		}},
		exercise{"a restart is asked for", restartsInTime, func(n *nemesis) {
			defer n.s.keepCopies()()
			p, master := n.pick("keeper"), n.s.masterKeeper()
			n.s.restart(p.name)
			if n.s.masterKeeper() != master {
				n.s.truth.fail("I13: another master was elected although %s only restarted its postgres", p.name)
			}
		}},
	)
}

// foresee returns what the master's death would lead to, as stolonctl status tells it.
func (s *sim) foresee() sentinelplan.Forecast {
	st := s.keys.Decode(s.server.Dump())
	return sentinelplan.Foresee(sentinelplan.Input{View: sentinel.View(st), Moment: sentinelplan.Moment{Wall: time.Now()}, StoreTimeout: storeTimeout}, nil, sentinelplan.Killed)
}

// restart has a keeper restart its instance, as stolonctl restart does, and waits for it.
func (s *sim) restart(keeper string) {
	cd := s.truth.clusterData()
	db := cd.DBOf(keeper)
	if db == nil {
		return
	}
	req := cluster.Operation{ID: fmt.Sprintf("%08x", uint32(s.dice.of("restart").at(uint64(time.Since(s.start))))), Kind: cluster.OpRestart, Target: cd.TargetOf(db)}
	s.trace("operator: restart %s of %s", req.ID, keeper)
	c := s.server.Client("operator", nil)
	defer c.Close()
	submission, err := store.NewClient(c, "sim", "c").Submit(s.over, req)
	if err != nil {
		s.truth.fail("operator: restart: %v", err)
		return
	}
	if !s.await(s.plan.heal, func() bool {
		info := s.keys.Decode(s.server.Dump()).Keepers[keeper]
		return info.Results.Has(req) && info.Downtime == "" && info.PostgresState != nil && info.PostgresState.Healthy
	}) {
		s.truth.fail("I13: %s did not restart its postgres within %s of being asked", keeper, s.plan.heal)
	}
	_ = submission.Withdraw()
}
