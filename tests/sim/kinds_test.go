package sim

import (
	"encoding/json"
	"flag"
	"maps"
	"os"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// A kind of fault is one that a review found the simulator blind to. It is part
// of some of the seeds; ./test sim -kind NAME plays it in each that it fits.
type kindOfFault struct {
	name    string
	percent int              // of the seeds
	fits    func(*plan) bool // nil: always
	plan    func(*plan)      // what it changes from the start; nil: nothing
}

const (
	anyTimeouts    = "any timeouts"
	refusedWrites  = "refused writes"
	hungPostmaster = "hung postmaster"
	movingNames    = "moving names"
	disksGoBack    = "disks go back"
	partialRecords = "partial records"
	oldProxies     = "old proxies"
	mixedVersions  = "mixed versions"
	pauses         = "pauses"
	promotions     = "promotions by hand"
	reinits        = "reinits"
	secondFailures = "second failures"
	badDisks       = "bad disks"
)

var kinds = []kindOfFault{
	{name: anyTimeouts, percent: 50, plan: (*plan).drawTimeouts, fits: func(p *plan) bool { return p.settings.SleepInterval != nil }},
	{name: refusedWrites, percent: 30},
	{name: hungPostmaster, percent: 30},
	{name: movingNames, percent: 20},
	{name: disksGoBack, percent: 20},
	{name: partialRecords, percent: 40},
	{name: pauses, percent: 20, fits: func(p *plan) bool { return p.profile != "doubts" }},
	{name: promotions, percent: 15, fits: func(p *plan) bool { return !p.outside && p.old == "" }},
	{name: reinits, percent: 15, fits: func(p *plan) bool { return p.profile != "doubts" }},
	{name: secondFailures, percent: 20, fits: func(p *plan) bool { return p.profile != "doubts" && p.keepers > 2 }},
	{name: badDisks, percent: 3, plan: (*plan).leaveBadDisks, fits: func(p *plan) bool { return p.profile != "doubts" && p.profile != "calm" }},
	{name: containers, percent: 20},
	{name: oldProxies, percent: 20, fits: func(p *plan) bool { return p.profile != "doubts" && !p.outside }},
	{name: mixedVersions, percent: 15, plan: (*plan).mixVersions, fits: func(p *plan) bool { return p.profile != "doubts" && p.profile != "calm" && !p.outside }},
}

// onlyKind is told to workers by their environment.
var onlyKind = flag.String("kind", os.Getenv("STOLON_SIM_KIND"), "play this kind of fault (kinds_test.go) in every seed")

// drawKinds chooses the kinds of fault that are part of the run.
func (p *plan) drawKinds(d dice) {
	for _, k := range kinds {
		roll := d.of(k.name)
		if *onlyKind == k.name || roll.chance(k.percent) {
			p.add(k.name)
		}
	}
}

// add makes the kind of fault part of the run, if it fits.
func (p *plan) add(name string) {
	k := kinds[slices.IndexFunc(kinds, func(k kindOfFault) bool { return k.name == name })]
	if k.fits != nil && !k.fits(p) {
		return
	}
	p.kinds = append(p.kinds, name)
	if k.plan != nil {
		k.plan(p)
	}
}

// has reports whether faults of that name happen in the run: those of a kind
// only where it is part of it.
func (p *plan) has(name string) bool {
	return slices.Contains(p.kinds, name) || !slices.ContainsFunc(kinds, func(k kindOfFault) bool { return k.name == name })
}

// drawTimeouts sets the intervals of the run. Which of them is the longest
// decides which mistakes can be seen: where a proxy's promise ends before any
// keeper is missed, no proxy ever leads to an old master.
func (p *plan) drawTimeouts() {
	d := p.dice.of("timeouts")
	pick := func(some ...float64) time.Duration {
		return time.Duration(some[d.intN(len(some))] * float64(time.Second))
	}
	spec := func(x time.Duration) *cluster.Duration { return &cluster.Duration{Duration: x} }
	sleep, check := pick(0.5, 1, 1, 2, 4), pick(0.5, 1, 1, 3)
	fail, timeout := pick(2, 4, 7, 12, 20), check+pick(0.5, 2, 6, 12, 20)
	if p.profile == "doubts" || p.profile == "calm" {
		fail = max(fail, 4*time.Second) // else a slow start is a failure
	}
	p.settings.SleepInterval, p.settings.FailInterval = spec(sleep), spec(fail)
	p.settings.ProxyCheckInterval, p.settings.ProxyTimeout = spec(check), spec(timeout)
	p.heal += 3*timeout + 3*fail + 10*sleep
}

// mixVersions leaves time for the copy of a standby that gets no WAL: keepers of 0.17
// don't tell who created a timeline, so no other rule finds one that is on the wrong one.
func (p *plan) mixVersions() {
	p.faults += 30 * time.Second
	p.heal += 12 * time.Minute
}

// silence is how long a keeper may say nothing before it counts as failed.
func (p *plan) silence() time.Duration {
	set := p.settings.Settings()
	return max(set.FailInterval.Duration, 2*set.SleepInterval.Duration+storeTimeout)
}

func init() {
	wild := func(w int) map[string]int {
		return map[string]int{"mixed": w, "crashes": w, "partitions": w, "ambushes": w, "slow proxies": w}
	}
	also := func(w, calm int) map[string]int { m := wild(w); m["calm"] = calm; return m }
	faults = append(faults,
		// A full or stalled disk of the store: it answers reads only.
		fault{refusedWrites, also(10, 10), func(n *nemesis) (func(), time.Duration) {
			how := "refuses"
			if n.dice.chance(30) {
				how = "does not answer"
			}
			n.s.trace("fault: the store %s writes", how)
			n.s.setWeather(func(w *weather) { w.writes = how })
			return func() { n.s.trace("undo: writes"); n.s.setWeather(func(w *weather) { w.writes = "" }) }, n.lasting()
		}},
		// The postmaster alone is stopped: who is connected goes on.
		fault{hungPostmaster, wild(10), func(n *nemesis) (func(), time.Duration) {
			p := n.pick("keeper")
			n.s.trace("fault: the postmaster of %s hangs", p.name)
			release := n.s.instances[p.n-1].HangPostmaster()
			return func() { n.s.trace("undo: postmaster of %s", p.name); release() }, 2 * n.lasting()
		}},
		// Somebody promotes a standby, taking it for the way to fail over.
		fault{promotions, also(8, 8), func(n *nemesis) (func(), time.Duration) {
			if p := n.pick("keeper"); p.name != n.s.masterKeeper() && !n.s.plan.has(mixedVersions) {
				n.s.trace("fault: the standby of %s is promoted by hand", p.name)
				n.s.instances[p.n-1].PromoteByHand()
			}
			return nil, 0
		}},
		fault{disksGoBack, wild(10), (*nemesis).diskGoesBack},
		fault{secondFailures, map[string]int{"mixed": 10, "crashes": 10, "partitions": 10, "ambushes": 10, secondFailures: 10}, (*nemesis).failTwice},
		fault{mixedVersions, wild(30), (*nemesis).swapVersion},
		fault{movingNames, wild(14), (*nemesis).moveHosts},
	)
}

// diskGoesBack kills a host and starts it with the disk of a moment ago: a
// restored snapshot, or writes that were flushed and never reached the disk. What
// doc/safety.md leaves to an operator doesn't happen.
func (n *nemesis) diskGoesBack() (func(), time.Duration) {
	s, p := n.s, n.pick("keeper")
	i := s.instances[p.n-1]
	files, own := n.dice.chance(50), map[string][]byte{}
	at, restore := i.State().Position, i.Snapshot()
	s.mu.Lock()
	maps.Copy(own, s.disks[p.name])
	s.mu.Unlock()
	s.trace("fault: the disk of %s will go back to this moment, the keeper's files %t", p.name, files)
	after, down := n.dice.between(10*time.Millisecond, 8*time.Second), n.lasting()
	n.wg.Go(func() {
		s.sleep(after)
		if s.complete() != "" {
			return // other data may be incomplete too
		}
		p := s.proc(p.name)
		s.trace("fault: kill %s, its disk goes back by %s", p.id, after)
		p.kill()
		i.Kill(true)
		<-p.done
		s.sleep(min(down, s.plan.faults))
		if s.proc(p.name) != p || i.State().Running {
			return // it was started before
		}
		if s.showsLoss(own, p.name, at) {
			s.trace("fault: the disk of %s has gone back", p.name)
			restore()
			if files {
				s.mu.Lock()
				s.disks[p.name] = own
				s.mu.Unlock()
			}
			s.truth.wentBack(p.name)
		}
		s.trace("undo: start %s", p.name)
		s.boot(p.name)
	})
	return nil, 0
}

// failTwice kills the master, and the next one a moment after its election. The first one
// returns long before the second (doc/protocol.md S11).
func (n *nemesis) failTwice() (func(), time.Duration) {
	first := n.master()
	if first == nil || first.dead() {
		return nil, 0
	}
	after, down := n.dice.between(time.Millisecond, 1500*time.Millisecond), 3*n.s.plan.silence()
	n.wg.Go(func() {
		keeper, elected := n.awaitElection()
		if !elected {
			return
		}
		n.s.sleep(after)
		second := n.s.proc(keeper)
		n.killHost(second)
		t := time.NewTimer(down)
		defer t.Stop()
		select {
		case <-t.C:
		case <-n.over:
			n.s.sleep(after)
		}
		n.reboot(second)()
	})
	n.killHost(first)
	return n.reboot(first), n.brief()
}

// showsLoss reports whether the store holds what shows that data which ends at a
// position is too old, and the keeper has had one db since its files were as given.
func (s *sim) showsLoss(files map[string][]byte, keeper string, at wal.LSN) bool {
	var then, now struct {
		UID          string
		Initializing bool
	}
	s.mu.Lock()
	_ = json.Unmarshal(s.disks[keeper]["dbstate"], &now)
	s.mu.Unlock()
	_ = json.Unmarshal(files["dbstate"], &then)
	if now != then || then.Initializing {
		return false
	}
	var r cluster.ReplayedRecord
	for _, kv := range s.server.Dump().KVs {
		if kv.Key == s.keys.ExtKey(cluster.ExtReplayed) {
			_ = json.Unmarshal(kv.Value, &r)
		}
	}
	cd := s.truth.clusterData()
	if cd == nil {
		return false
	}
	master := cd.Master()
	switch {
	case master.UID == now.UID && (cd.Cluster.Spec.Settings().Role == cluster.RoleStandby || !s.replaceable(cd)):
		return false // an operator has to choose, or would after the cluster's promotion
	case s.plan.has(mixedVersions) && master.Spec.SynchronousReplication:
		return false // a sentinel of 0.17 may elect it, and it refuses to serve
	}
	seen := r.ValidUnder(cd.Cluster.Status.Master)[now.UID]
	return max(seen.Position, seen.Attested) > at
}

// replaceable reports whether a standby could be elected for a master that is gone
// for good.
func (s *sim) replaceable(cd *cluster.ClusterData) bool {
	master := cd.Master()
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		listed := slices.Contains(cluster.Intersect(master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys), uid)
		hasData := db.Status.CurrentGeneration != 0 && db.Status.Healthy
		if uid != master.UID && db.Spec.KeeperUID != s.plan.noMaster && (listed || hasData && !master.Spec.SynchronousReplication) {
			return true
		}
	}
	return false
}

// moveHosts restarts a host, or two at once, and gives it another address under
// its old name: a new one, or that of the other.
func (n *nemesis) moveHosts() (func(), time.Duration) {
	some := []*proc{n.pick("keeper")}
	if q := n.pick("keeper"); q.n != some[0].n && n.dice.chance(50) {
		some = append(some, q)
	}
	for _, p := range some {
		n.s.trace("fault: kill %s and its postgres, which get another address", p.id)
		p.kill()
		n.s.instances[p.n-1].Kill(true)
	}
	n.s.network.move(some)
	return func() {
		for _, p := range some {
			n.reboot(p)()
		}
	}, n.brief()
}
