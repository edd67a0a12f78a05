package sim

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// A seed can end with an exam. By then nothing is wrong any more, so more than
// safety can be asked for: the cluster is as its spec says, no client is disturbed, and
// after a single fault writes go on within a bounded time (doc/protocol.md I12 and I13).

const (
	// promptly is what an election takes at most, and the first write after it, where
	// nothing else is wrong. Most take less than a second.
	promptly = 1500 * time.Millisecond
	// oneReturns is what the first write takes where a standby has to come back for it.
	oneReturns = 10 * time.Second
)

// exam is how many exercises a seed ends with. They are for mutants, which have to change the
// outcome of a seed that passes. In one seed of some hundreds a limit is too narrow for what
// the faults before have left, so a failed exercise alone proves no fault.
var exam = flag.Int("exam", exercisesOfWorker(), "end each seed with so many exercises of what is promised beside safety (exam_test.go)")

// exercisesOfWorker is what a worker is told by its environment.
func exercisesOfWorker() int {
	if n, err := strconv.Atoi(os.Getenv("STOLON_SIM_EXAM")); err == nil {
		return n
	}
	return 0
}

// withExam is the flag with which a failed seed is played again, if it ended with an exam.
func withExam() string {
	if *exam == 0 {
		return ""
	}
	return fmt.Sprintf(" -exam %d", *exam)
}

// doubtful is what to know about a failure that only an exam finds.
func doubtful(failure string) string {
	if !slices.ContainsFunc([]string{"I12", "I13", "I14"}, func(invariant string) bool { return strings.HasPrefix(failure, invariant) }) {
		return ""
	}
	return "\n  About one seed in 200 breaks I12, I13 or I14 without any fault in the programs: an exception is missing, or a limit too narrow"
}

// An exercise is one fault, or one wish of an operator, in a cluster at rest.
type exercise struct {
	name string
	fits func(*plan) bool // nil: always
	do   func(*nemesis)
}

// examine plays a few exercises.
func (s *sim) examine() {
	if *exam == 0 || s.plant.caught != nil || s.plan.profile == upgrades || s.plan.old != "" || s.runs017() {
		return // what 0.17 does isn't judged by this
	}
	n := &nemesis{s: s, dice: s.dice.of("exam"), over: make(chan struct{})}
	s.mustSettle("all faults")
	before := s.truth.written()
	s.leaveAlone("nothing happened", func() { s.sleep(2 * s.plan.settings.Settings().SleepInterval.Duration) })
	if n := s.truth.written() - before; n > 3 {
		s.truth.fail("I12: the cluster data was written %d times in two sleepIntervals although nothing happened", n)
	}
	var some []exercise
	for _, e := range exercises {
		if e.fits == nil || e.fits(&s.plan) {
			some = append(some, e)
		}
	}
	for range min(*exam, len(some)) {
		i := n.dice.intN(len(some))
		e := some[i]
		some = slices.Delete(some, i, i+1)
		if s.truth.failed() {
			break
		}
		s.trace("exercise: %s", e.name)
		end := s.expectElection()
		e.do(n)
		end()
		s.sleep(2*time.Second + s.plan.settings.Settings().SleepInterval.Duration) // until everybody has noticed
		s.mustSettle(e.name)
	}
	close(n.over)
	n.wg.Wait()
}

// runs017 reports whether any process is of 0.17.
func (s *sim) runs017() bool {
	for _, kind := range []string{"keeper", "sentinel", "proxy"} {
		if slices.ContainsFunc(s.names(kind), func(name string) bool { return s.proc(name).old }) {
			return true
		}
	}
	return false
}

// mustSettle waits until the cluster is as its spec asks (I12).
func (s *sim) mustSettle(after string) {
	why := ""
	if !s.await(s.plan.heal, func() bool { why = s.unsettled(); return why == "" }) {
		s.truth.fail("I12: %s after %s: %s", s.plan.heal, after, why)
	}
}

// unsettled tells what is not as the spec asks.
func (s *sim) unsettled() string {
	if why := s.complete(); why != "" {
		return why
	}
	cd := s.truth.clusterData()
	set, master := cd.Cluster.Spec.Settings(), cd.Master()
	var standbys, capable []string
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		if !db.Status.Healthy || db.Status.CurrentGeneration != db.Generation {
			return fmt.Sprintf("db %s is not healthy or has not applied its generation", uid)
		}
		if uid == master.UID {
			continue
		}
		if f := db.Spec.FollowConfig; f == nil || f.DBUID != master.UID {
			return fmt.Sprintf("db %s does not follow the master", uid)
		}
		standbys = append(standbys, uid)
		if db.Spec.KeeperUID != s.plan.noSync {
			capable = append(capable, uid)
		}
	}
	want := min(int(set.MaxStandbysPerSender), s.plan.keepers-1)
	listed := master.Spec.SynchronousStandbys
	if len(standbys) < want || len(standbys) > max(want, len(listed)) {
		return fmt.Sprintf("there are %d standbys, and %d are wanted", len(standbys), want)
	}
	if !cluster.SameSet(master.Spec.Followers, standbys) {
		return fmt.Sprintf("the master's followers are %v, not %v", master.Spec.Followers, standbys)
	}
	if len(cd.Proxy.Spec.EnabledProxies) != s.plan.proxies {
		return fmt.Sprintf("the enabled proxies are %v", cd.Proxy.Spec.EnabledProxies)
	}
	if !set.Synchronous() {
		if master.Spec.SynchronousReplication || len(listed) > 0 {
			return fmt.Sprintf("commits wait for %v", listed)
		}
	} else {
		if n := min(int(set.MaxSynchronousStandbys), len(capable)); len(listed) != n || !cluster.SameSet(listed, master.Status.SynchronousStandbys) {
			return fmt.Sprintf("%v are synchronous standbys, %v in sync, and %d are wanted", listed, master.Status.SynchronousStandbys, n)
		}
		if holds := len(master.Spec.ExternalSynchronousStandbys) > 0; holds != (len(listed) < int(set.MinSynchronousStandbys)) {
			return fmt.Sprintf("commits wait for %v", master.Spec.ExternalSynchronousStandbys)
		}
	}
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if st := cd.Keepers[uid].Status; !st.Healthy || st.ForceFail || st.Ended != "" {
			return fmt.Sprintf("keeper %s is recorded as %+v", uid, st)
		} else if life := s.proc(uid).id; st.BootUUID != life {
			return fmt.Sprintf("%s is recorded in place of %s", st.BootUUID, life)
		}
	}
	if why := s.misconfigured(master, standbys); why != "" {
		return why
	}
	if who := s.suspects(master.UID); who != "" {
		return who + " says that the master refuses connections"
	}
	if problems := s.problems(); len(problems) > 0 {
		return fmt.Sprint("the leading sentinel has a problem: ", problems)
	}
	return ""
}

// misconfigured tells how instances differ from what is recorded of them, and from what
// their roles ask for.
func (s *sim) misconfigured(master *cluster.DB, standbys []string) string {
	cd := s.truth.clusterData()
	for _, uid := range append([]string{master.UID}, standbys...) {
		db := cd.DBs[uid]
		st := s.instance(db.Spec.KeeperUID).State()
		if db.Status.TimelineID != st.Timeline || db.Status.XLogPos == 0 || db.Status.XLogPos > st.Position {
			return fmt.Sprintf("db %s is recorded at %s on timeline %d, and is at %s on %d", uid, db.Status.XLogPos, db.Status.TimelineID, st.Position, st.Timeline)
		}
	}
	inst := s.instance(master.Spec.KeeperUID)
	st := inst.State()
	if !st.UsersIn {
		return "the master lets no users in"
	}
	for _, uid := range standbys {
		if slices.Contains(master.Spec.SynchronousStandbys, uid) != strings.Contains(st.SyncNames, conf.ApplicationName(uid)) {
			return fmt.Sprintf("synchronous_standby_names is %q, and %v are to be listed", st.SyncNames, master.Spec.SynchronousStandbys)
		}
	}
	slots, err := inst.Client().Slots(s.over)
	if err != nil {
		return "the master's slots: " + err.Error()
	}
	var have, want []string
	for _, slot := range slots {
		have = append(have, slot.Name)
	}
	for _, uid := range standbys {
		want = append(want, conf.SlotName(uid))
	}
	if !cluster.SameSet(have, want) {
		return fmt.Sprintf("the master has the slots %v, not %v", have, want)
	}
	return ""
}

// suspects returns who says that the db refuses connections; "" for nobody. That counts for a
// moment also if the process has died since.
func (s *sim) suspects(db string) string {
	st := s.keys.Decode(s.server.Dump())
	for _, uid := range cluster.SortedKeys(st.Keepers) {
		if st.Keepers[uid].Suspect == db {
			return uid
		}
	}
	for _, uid := range cluster.SortedKeys(st.Proxies) {
		if st.Proxies[uid].Suspect == db {
			return uid
		}
	}
	return ""
}

// problems are those that the leading sentinel tells of.
func (s *sim) problems() []event.Problem {
	infos, snap := map[string]cluster.SentinelInfo{}, s.server.Dump()
	for _, kv := range snap.KVs {
		var info cluster.SentinelInfo
		if strings.Contains(kv.Key, "/sentinels/info/") && json.Unmarshal(kv.Value, &info) == nil {
			infos[info.UID] = info
		}
	}
	return infos[s.leader(snap)].Problems
}

// leaveAlone does something that nobody may notice (I12).
func (s *sim) leaveAlone(why string, do func()) {
	s.truth.setRest(why)
	do()
	s.truth.setRest("")
}

// rest is a time in which nobody is to be disturbed.
type rest struct {
	why   string // "" while there is none
	since time.Time
}

func (t *truth) setRest(why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rest = rest{why: why, since: time.Now()}
}

// disturbed is told of what disturbs somebody, and of when that began.
func (t *truth) disturbed(since time.Time, format string, args ...any) {
	t.mu.Lock()
	r := t.rest
	t.mu.Unlock()
	if r.why != "" && !since.Before(r.since) {
		t.fail("I12: %s although %s", fmt.Sprintf(format, args...), r.why)
	}
}

// written returns how often cluster data was.
func (t *truth) written() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.writes
}

// moved checks that the cluster data of a time of rest changes nothing.
func (t *truth) moved(old, cd *cluster.ClusterData) {
	if old.Proxy.Generation != cd.Proxy.Generation {
		t.disturbed(time.Now(), "the proxies were led elsewhere")
	}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		if was := old.DBs[uid]; was == nil || was.Generation != cd.DBs[uid].Generation {
			t.disturbed(time.Now(), "db %s was told to change", uid)
		}
	}
}

// mustWrite waits for the first write that is acknowledged to a client (I13).
func (s *sim) mustWrite(after string, within time.Duration) {
	began := time.Now()
	if !s.await(s.plan.heal, func() bool { return s.truth.ackedSince(began) }) {
		s.truth.fail("I13: no write was acknowledged %s after %s", s.plan.heal, after)
		return
	}
	took := time.Since(began)
	if took > within {
		s.truth.fail("I13: the first write was acknowledged %s after %s, not within %s", took, after, within)
	}
}

// mustElect waits for another master (I13).
func (s *sim) mustElect(before, after string, within time.Duration) {
	if !s.await(within, func() bool { return s.masterKeeper() != before }) {
		s.truth.fail("I13: nobody else was elected %s after %s", within, after)
	}
}

// mustReplaceSilent waits for another master in place of that of a silent keeper (I13). The
// time counts from its last report, which may have been under way for long.
func (s *sim) mustReplaceSilent(keeper string, within time.Duration) {
	limit := func() bool { return time.Since(s.truth.reportedAt(keeper)) > within }
	s.await(s.plan.heal+within, func() bool { return s.masterKeeper() != keeper || limit() })
	if s.masterKeeper() == keeper {
		s.truth.fail("I13: nobody else was elected %s after the last report of %s, whose machine fell silent", within, keeper)
	}
}

// keepCopies lets no db be copied until the returned function is called: data that was
// complete only has to catch up. Where not every keeper is to have a db, another one may
// get the place of a standby.
func (s *sim) keepCopies() (end func()) {
	if int(s.truth.clusterData().Cluster.Spec.Settings().MaxStandbysPerSender) < s.plan.keepers-1 {
		return func() {}
	}
	set := func(x bool) {
		s.truth.mu.Lock()
		defer s.truth.mu.Unlock()
		s.truth.noCopies = x
	}
	set(true)
	return func() { set(false) }
}

// canWrite reports whether commits need not wait once a standby has gone, or has become
// the master.
func (s *sim) canWrite(without string) bool {
	cd := s.truth.clusterData()
	set, left := cd.Cluster.Spec.Settings(), 0
	for _, db := range cd.DBs {
		// One that was added a moment ago has its data to copy first.
		if k := db.Spec.KeeperUID; db != cd.Master() && k != without && k != s.plan.noSync && db.Status.CurrentGeneration > 0 {
			left++
		}
	}
	return !set.Synchronous() || left >= max(1, int(set.MinSynchronousStandbys))
}

// writeLimit is what the first write takes once the master was replaced, which lives.
func (s *sim) writeLimit(replaced string) time.Duration {
	if s.canWrite(replaced) {
		return promptly
	}
	return oneReturns
}

// hasHeir reports whether a standby can be elected in a cluster at rest.
func hasHeir(p *plan) bool { return p.keepers > 2 || p.noMaster == "" }

// restartsInTime reports whether an instance that starts slowly counts as well meanwhile.
func restartsInTime(p *plan) bool {
	return p.settings.Settings().FailInterval.Duration >= 4*time.Second
}

// standby is a process of a standby's keeper.
func (n *nemesis) standby() *proc {
	names := slices.DeleteFunc(n.s.names("keeper"), func(name string) bool {
		db := n.s.truth.clusterData().DBOf(name)
		return name == n.s.masterKeeper() || db == nil
	})
	return n.s.proc(names[n.dice.intN(len(names))])
}

func (n *nemesis) killHost(p *proc) {
	n.s.trace("fault: kill %s and its postgres", p.id)
	p.kill()
	n.s.instances[p.n-1].Kill(true)
}

var exercises = []exercise{
	{"the master's machine dies", hasHeir, func(n *nemesis) {
		p, forecast := n.master(), n.s.foresee()
		n.killHost(p)
		n.s.mustElect(p.name, "the master's machine died", promptly)
		if forecast.Keeper == "" || forecast.After > promptly {
			n.s.truth.fail("I13: the master's death was foreseen as %+v", forecast)
		}
		if n.s.canWrite(p.name) {
			n.s.mustWrite("the election", promptly)
		}
		n.reboot(p)()
	}},
	{"the master's machine falls silent", hasHeir, func(n *nemesis) {
		p, began := n.master(), time.Now()
		pairs := append(n.towards(p, "proxy", "sentinel"), pair(p.name, "store"))
		for _, name := range n.s.names("keeper") {
			if q := n.s.proc(name); q.n != p.n {
				pairs = append(pairs, pair(q.name, host(p.n)), pair(host(q.n), host(p.n)))
			}
		}
		heal := n.cut("the master's machine", pairs...)
		set := n.s.truth.clusterData().Cluster.Spec.Settings()
		n.s.mustReplaceSilent(p.name, n.s.plan.silence()+set.SleepInterval.Duration+promptly)
		// Its last sign of life may have been a sleepInterval before.
		if took := time.Since(began); took < n.s.plan.silence()-set.SleepInterval.Duration {
			n.s.truth.fail("I13: a silent master was replaced after %s", took)
		}
		if n.s.canWrite(p.name) {
			n.s.mustWrite("the election", promptly)
		}
		heal()
	}},
	{"the master's postgres dies", restartsInTime, func(n *nemesis) {
		p := n.master()
		all := n.dice.chance(50)
		n.s.trace("fault: kill the postgres of %s, all of it %t", p.name, all)
		n.s.instances[p.n-1].Kill(all)
		n.s.mustWrite("its keeper could start it again", 4*time.Second)
		if n.s.masterKeeper() != p.name {
			n.s.truth.fail("I13: another master was elected although its keeper could start it again")
		}
	}},
	{"a standby is removed and comes back", nil, func(n *nemesis) {
		p := n.standby()
		p.stop()
		<-p.done
		n.s.operator("removekeeper "+p.name, func(cd *cluster.ClusterData) {
			delete(cd.DBs, cd.DBOf(p.name).UID)
			delete(cd.Keepers, p.name)
		})
		n.s.sleep(n.dice.between(time.Second, 3*time.Second))
		if n.s.truth.clusterData().Keepers[p.name] != nil {
			n.s.truth.fail("I12: %s was removed, and registered though it does not run", p.name)
		}
		n.reboot(p)()
	}},
	{"fewer standbys, and more again", nil, func(n *nemesis) {
		most := n.s.truth.clusterData().Cluster.Spec.MaxStandbysPerSender
		one := uint16(1)
		for _, k := range []*uint16{&one, most} {
			n.s.operator("maxStandbysPerSender", func(cd *cluster.ClusterData) { cd.Cluster.Spec.MaxStandbysPerSender = k })
			n.s.sleep(2 * n.s.plan.settings.Settings().SleepInterval.Duration)
			n.s.mustSettle("maxStandbysPerSender was changed")
		}
	}},
	{"a standby's machine dies", nil, func(n *nemesis) {
		defer n.s.keepCopies()()
		p, master := n.standby(), n.s.masterKeeper()
		n.killHost(p)
		if n.s.canWrite(p.name) {
			n.s.mustWrite("a standby's machine died", promptly)
		}
		n.s.sleep(n.dice.between(time.Second, 5*time.Second))
		n.reboot(p)()
		n.s.mustSettle("a standby's machine died")
		if n.s.masterKeeper() != master {
			n.s.truth.fail("I13: another master was elected after a standby's machine died")
		}
	}},
	{"a switchover", hasHeir, func(n *nemesis) {
		defer n.s.keepCopies()()
		p := n.master()
		n.s.switchoverTo("")
		n.s.mustElect(p.name, "a switchover was asked for", promptly)
		n.s.mustWrite("a switchover", n.s.writeLimit(p.name))
		n.s.mustSettle("a switchover")
	}},
	{"failkeeper", hasHeir, func(n *nemesis) {
		p := n.master()
		n.s.operator("failkeeper "+p.name, func(cd *cluster.ClusterData) { cd.Keepers[p.name].Status.ForceFail = true })
		n.s.mustElect(p.name, "failkeeper", promptly)
		n.s.mustWrite("failkeeper", n.s.writeLimit(p.name))
	}},
	{"a keeper is started anew", nil, func(n *nemesis) {
		p := n.pick("keeper")
		n.s.leaveAlone("only the keeper was started anew", func() {
			n.s.trace("fault: kill %s", p.id)
			p.kill()
			<-p.done
			n.s.boot(p.name)
			n.s.sleep(3 * time.Second)
		})
	}},
	{"a sentinel dies", nil, func(n *nemesis) {
		p := n.pick("sentinel")
		n.s.leaveAlone("only a sentinel died", func() {
			n.s.trace("fault: kill %s", p.id)
			p.kill()
			n.s.sleep(n.dice.between(3*time.Second, 10*time.Second))
			n.reboot(p)()
			n.s.sleep(3 * time.Second)
		})
	}},
	{"a proxy stops and starts", nil, func(n *nemesis) {
		p := n.pick("proxy")
		n.s.trace("fault: stop %s", p.id)
		p.stop()
		n.reboot(p)()
	}},
	{"a power cut", nil, func(n *nemesis) {
		var all []*proc
		for _, kind := range []string{"keeper", "sentinel", "proxy"} {
			for _, name := range n.s.names(kind) {
				all = append(all, n.s.proc(name))
			}
		}
		for _, p := range all {
			if p.kind == "keeper" {
				n.killHost(p)
			}
			p.kill()
		}
		for _, p := range all {
			n.reboot(p)()
		}
		n.s.mustWrite("a power cut", oneReturns)
	}},
	{"synchronous replication is switched", nil, func(n *nemesis) {
		defer n.s.keepCopies()()
		on := !n.s.truth.clusterData().Cluster.Spec.Settings().Synchronous()
		n.s.operator(fmt.Sprintf("synchronousReplication %t", on), func(cd *cluster.ClusterData) { cd.Cluster.Spec.SynchronousReplication = &on })
		n.s.sleep(time.Second)
		n.s.mustWrite("synchronous replication was switched", 2*promptly)
	}},
	{"a parameter changes", nil, func(n *nemesis) {
		defer n.s.keepCopies()()
		k := n.dice.intN(1000)
		n.s.operator(fmt.Sprintf("work_mem %dMB", k), func(cd *cluster.ClusterData) {
			params := map[string]string{"work_mem": fmt.Sprintf("%dMB", k)}
			for name, value := range cd.Cluster.Spec.PGParameters {
				if name != "work_mem" {
					params[name] = value
				}
			}
			cd.Cluster.Spec.PGParameters = params
		})
		n.s.sleep(2 * time.Second)
	}},
}
