package plan

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
)

const (
	// start is the time at which every script begins.
	start = mono.Time(time.Hour)
	// proxyTimeout is that of every fake proxy.
	proxyTimeout = 15 * time.Second
)

// epoch is the origin of the monotonic clock on the wall clock.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// world is a store, a leading sentinel and fake keepers and proxies. It checks invariants after each decision.
type world struct {
	t          testing.TB
	transcript strings.Builder
	now        mono.Time
	uids       int

	keepers map[string]*fakeKeeper
	proxies map[string]*fakeProxy

	// suspicion is what the keepers of standbys write, while its DB is the master.
	suspicion cluster.Suspicion
	// refutes is false if the master's keeper leaves suspicions alone.
	refutes bool

	// The store.
	cd          *cluster.ClusterData
	records     cluster.Records
	keeperInfos map[string]cluster.KeeperInfo
	proxyInfos  map[string]cluster.ProxyInfo
	revision    int64
	latency     time.Duration
	writesFail  bool
	saved       cluster.View

	// The sentinels.
	state    detector.State
	follower detector.State
	wake     mono.Time
	waiting  map[string]bool // what the last pass waited for
	// onStep, if set, is called for each pass that does or reports something new.
	onStep func(Input, detector.State)
}

func newWorld(t testing.TB) *world {
	return &world{
		t:           t,
		now:         start,
		refutes:     true,
		keepers:     map[string]*fakeKeeper{},
		proxies:     map[string]*fakeProxy{},
		cd:          cluster.New("cluster1", &cluster.Spec{InitMode: new(cluster.InitNew)}, epoch),
		keeperInfos: map[string]cluster.KeeperInfo{},
		proxyInfos:  map[string]cluster.ProxyInfo{},
	}
}

func (w *world) wall() time.Time { return epoch.Add(time.Duration(w.now)) }

func (w *world) newUID(prefix string) string {
	w.uids++
	return prefix + strconv.Itoa(w.uids)
}

// input returns the input of the next pass.
func (w *world) input() Input {
	return Input{
		Newest:       w.revision,
		Data:         w.cd.Clone(),
		Keepers:      w.keeperInfos,
		Proxies:      w.proxyInfos,
		Records:      w.records.Clone(),
		Now:          w.now,
		Wall:         w.wall(),
		StoreTimeout: 5 * time.Second,
		NewUID:       func() string { return w.newUID("db") },
		Pick:         func(int) int { return 0 },
	}
}

// publish lets every running process apply the cluster data and send a heartbeat.
func (w *world) publish() {
	if w.writesFail {
		return
	}

	before := w.uids
	for _, uid := range cluster.SortedKeys(w.keepers) {
		if k := w.keepers[uid]; !k.silent {
			w.keeperInfos[uid] = k.heartbeat(w, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(w.proxies) {
		if p := w.proxies[uid]; !p.silent {
			w.proxyInfos[uid] = p.heartbeat(w, uid)
		}
	}
	w.publishSuspicions()
	if w.uids > before {
		w.revision++
	}
}

// publishSuspicions lets the keepers confirm a suspicion, unless the master's keeper runs and refutes it.
func (w *world) publishSuspicions() {
	master := w.cd.Master()
	if master == nil || master.UID != w.suspicion.DB || (w.refutes && !w.keeperOf(master.UID).silent) {
		w.suspicion, w.records.Suspicions = cluster.Suspicion{}, nil
		return
	}

	w.records = w.records.Clone()
	w.records.Suspicions = map[string]cluster.Suspicion{}
	for uid, k := range w.keepers {
		if !k.silent && !k.legacy && uid != master.Spec.KeeperUID {
			s := w.suspicion
			s.Generation, s.BootUUID = master.Generation, w.keeperInfos[uid].BootUUID
			w.records.Suspicions[uid] = s
		}
	}
}

// decide runs passes until there is nothing more to do, as the sentinel's loop does.
func (w *world) decide() {
	settings := w.cd.Cluster.Spec.Settings()
	if !w.state.Store.LastResponse.IsZero() && !w.writesFail && w.now >= w.state.WriteDue(settings) {
		w.state.RecordWrite(settings, w.now)
	}

	for range 20 {
		in, d := w.pass()
		switch {
		case d.Data == nil:
			w.checkWake(in, d)
			w.wake = d.Wake
			return
		case w.writesFail:
			w.printf("      the store refuses that\n")
			return
		default:
			w.commit(d)
		}
	}
	w.t.Fatalf("the sentinel doesn't converge; transcript:\n%s", w.transcript.String())
}

// pass reads the store, decides, and prints what is new.
func (w *world) pass() (Input, Decision) {
	// Timeouts are evaluated as of the request, and observations count as of the response.
	in := w.input()
	w.now = w.now.Add(w.latency)
	w.state.Observe(in.View, w.now, true)

	d := Next(in, w.state)
	for _, e := range d.Events {
		w.printEvent(e)
	}

	changed := len(d.Events) > 0
	waiting := map[string]bool{}
	for _, e := range d.Waiting {
		if err := event.CheckRemedy(e.Actions()); err != nil {
			w.t.Errorf("%s: %v", e.Text(), err)
		}
		key := e.Text() + e.DB + e.Proxy
		waiting[key] = true
		changed = changed || !w.waiting[key]
		if !w.waiting[key] && e.Severity() > event.Debug {
			w.printEvent(e)
		}
	}
	w.waiting = waiting

	if changed && w.onStep != nil {
		w.onStep(in, w.state)
	}
	return in, d
}

func (w *world) commit(d Decision) {
	checkWrite(w.t, w.cd, d.Data)
	w.checkSinglePrimary(d.Data)
	w.cd, w.records = d.Data.Clone(), d.Records
}

// checkWake checks that, without new observations, there is nothing to do before the decision's wake-up time
// or the next regular pass.
func (w *world) checkWake(in Input, d Decision) {
	w.t.Helper()
	if w.latency != 0 {
		return // the latency of the next call is a new observation
	}

	in.Now = w.now.Add(w.cd.Cluster.Spec.Settings().SleepInterval.Duration)
	if !d.Wake.IsZero() {
		in.Now = min(in.Now, d.Wake.Add(-time.Millisecond))
	}
	in.NewUID = func() string { return "early" }
	if early := Next(in, w.state); early.Data != nil {
		w.t.Errorf("at %s the sentinel sleeps for %s, but after %s it has this to do: %+v",
			w.now.Sub(start), d.Wake.Sub(w.now), in.Now.Sub(w.now), early.Events)
	}
}

// checkSinglePrimary checks that clients reach at most one primary. A proxy keeps its last route until its
// timeout. An elected DB may become a primary even if its keeper never reports again.
func (w *world) checkSinglePrimary(next *cluster.ClusterData) {
	w.t.Helper()
	if uid := next.Cluster.Status.Master; uid != "" && uid != w.cd.Cluster.Status.Master {
		w.keepers[next.DBs[uid].Spec.KeeperUID].primaryOf = uid
	}
	routed := next.RoutedDB()
	if routed == "" || routed == w.cd.RoutedDB() {
		return
	}

	for uid, p := range w.proxies {
		fenced := p.route == "" || w.now > p.publishedAt.Add(proxyTimeout)
		if fenced || p.route == routed {
			continue
		}
		for name, k := range w.keepers {
			if k.primaryOf == p.route {
				w.t.Errorf("at %s the route is set to %s while proxy %s forwards to %s, which keeper %s may run as a primary",
					w.now.Sub(start), routed, uid, p.route, name)
			}
		}
	}
}

// checkWrite checks the invariants of every single write.
func checkWrite(t testing.TB, old, next *cluster.ClusterData) {
	t.Helper()
	if err := next.Validate(); err != nil && old.Validate() == nil {
		t.Errorf("wrote invalid cluster data: %v", err)
	}

	if old.Cluster.Status.Master != next.Cluster.Status.Master && old.Cluster.Status.Phase == cluster.Normal {
		master := next.Master()
		if !old.IsFenced() || !next.IsFenced() {
			t.Errorf("elected %s while the proxies were routed to %q", master.UID, old.RoutedDB())
		}
		if len(master.Status.SynchronousStandbys) > 0 {
			t.Errorf("elected %s with standbys known to be in sync: %v", master.UID, master.Status.SynchronousStandbys)
		}
	}
	if old.RoutedDB() != next.RoutedDB() && next.Proxy.Generation <= old.Proxy.Generation {
		t.Errorf("route changed from generation %d to %d", old.Proxy.Generation, next.Proxy.Generation)
	}

	for uid, db := range next.DBs {
		if before := old.DBs[uid]; before != nil && !equalJSON(before.Spec, db.Spec) && db.Generation != before.Generation+1 {
			t.Errorf("db %s: spec changed, generation %d -> %d", uid, before.Generation, db.Generation)
		}
	}
}

func hasCode(events []event.Event, code event.Code) bool {
	return slices.ContainsFunc(events, func(e event.Event) bool { return e.Code == code })
}
