package plan

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

var update = flag.Bool("update", false, "write the outcome of the scripts into them")

// TestScripts plays testdata/*.txt: commands, then "----", then what the
// sentinel decided, in its own words. A world of well-behaved keepers and
// proxies reports and applies at every second of a tick.
//
//	spec JSON          the cluster spec (before the first tick: its start)
//	old-write          a program of 0.17 writes the cluster data, without the spec's fields that it doesn't know
//	keeper UID...      keepers come up
//	old-keeper UID...  keepers of 0.17 come up
//	downgraded UID...  keepers of 0.17 take the place of ours
//	no-master UID...   keepers come up that can't be master
//	no-sync UID...     keepers come up that can't be synchronous
//	zone UID NAME      the keeper's failure domain
//	priority UID N     how much the keeper is preferred as master
//	disk UID [STATE]   a disk of the keeper is slow, full, fails or hangs; or is well again
//	proxy UID...       proxies come up
//	tick D             D passes, second by second
//	silence UID...     keepers or proxies stop reporting
//	speak UID...       they go on
//	exited UID...      the lifelines of proxies have ended
//	container UID S    the keeper's container is suspected, or ended; or it runs after all
//	expired UID...     the keys of silent keepers and proxies have gone with their leases
//	withdraw UID...    proxies stop in order
//	stop UID...        keepers stop, saying so
//	remove UID         stolonctl removekeeper
//	broken UID...      keepers go on reporting, but their instance is not well
//	well UID...
//	locked-out UID...  keepers can't log in to their instances, which run
//	let-in UID...
//	starts UID N       of its instance have failed one after the other
//	hold UID...        keepers go on, but apply nothing new
//	apply UID...
//	unconfirmed UID..  standbys are not in sync
//	confirmed UID...
//	impostor UID...    another WAL client confirms in the standbys' names
//	no-impostor UID...
//	dead UID...        keepers and their instances are killed
//	leaving UID...     keepers ask to leave the list of synchronous standbys
//	copied UID N       a copy of the standby says that it has replayed up to N
//	write N UID...     the instances' position advances by N bytes
//	position UID N     …or is N
//	torn UID N         N bytes of an incomplete record lie behind that
//	timeline UID N P   the instance is on timeline N, which forked at P
//	ahead UID N        the keeper has applied N generations more than the store holds
//	oldest UID NAME    the oldest WAL segment that the instance has
//	segments UID N     the size of its WAL segments is N
//	fail UID           stolonctl failkeeper
//	restart UID...     other processes of keepers start their instances, once a leader lets them
//	leaderless D       D passes, second by second, in which no sentinel leads and this one watches
//	newleader          another sentinel takes over, with an empty memory
//	suspended          another sentinel takes over from this one, which keeps its memory,
//	watched [anew]     …looks at the store meanwhile, or is started anew and does,
//	continued          …and leads again
//	gap D              nobody reaches the store for D
//	writes fail        the store answers reads only: no process can report
//	writes work
//	foreign UID N      the keeper holds another cluster's data, on timeline N
//	swapped UID...     the keeper has the data of another db
//	save               remembers the cluster data, and all that the sentinel sees
//	late               the sentinel's watch delivers once more what was saved
//	restore            writes what was saved back, as from a backup
//	masterless         the cluster data is edited: initializing, without a master, its dbs kept
//	asked              an operator asked for the cluster by stolonctl init
//	inch D             D passes, by tenths of a second, and whenever the sentinel wants to decide again
//	suspect UID...     proxies or keepers say that the master refuses connections
//	trust UID...       they say so no more
//	refuses UID...     the sentinel's dials of the keeper's instance are refused,
//	hangs UID...       …are not answered,
//	accepts UID...     …succeed
//	pongs UID...       a silent keeper answers pings
//	downtime UID...    keepers are about to take their instances down
//	uptime UID...
//	seen UID...        proxies hear of the master all the time
//	unseen UID...
//	unanswered UID...  proxies say that the master answers no new clients
//	hears UID...       proxies hear of the master now
//	streams UID...     the standby says that it streams, whatever its master does
//	slow D             what a store call takes
//	switchover [UID]   stolonctl switchover, to that keeper
//	force [UID]        the same with --force
//	interrupted        that stolonctl has ended, and its request with it
//	scheduled D [UID]  stolonctl switchover --at, to that keeper
//	reinit UID [last]  stolonctl reinit [--last-standby]
//	pause [D]          stolonctl pause, for that long
//	resume             stolonctl resume
//	stuck UID...       keepers do nothing for a switchover
//	refuses-stop UID   the instance of the keeper can't be stopped
//	hangs-stop UID     …and is down all the same, until the switchover is given up
//	lags UID...        the instance replays nothing more
//	catches-up UID...
//	needs-copy UID...  keepers can't have their present dbs follow the master
//	cut-off UID...     the instance does not reach the master
//	reached UID...     it does again
//	says UID JSON      the keeper's reports differ in that from the truth, until "says UID" alone
//	touch UID...       another writer changes the dbs of keepers: their generations move
//	led-back           another writer leads the proxies to the master
//	led-to UID         …or to another keeper's instance
//	problems           prints what "stolonctl status" tells of the leader's problems
//	show               prints the cluster
//	data               prints all that the store holds of the sentinel's
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			script, want, _ := strings.Cut(string(text), "----\n")
			got := newWorld(t).play(script)
			if *update {
				if err := os.WriteFile(file, []byte(script+"----\n"+got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != want {
				t.Errorf("%s: got\n%s\nwant\n%s", file, got, want)
			}
		})
	}
}

type world struct {
	seen View // when it was last saved
	t    testing.TB
	out  strings.Builder
	now  time.Duration
	cd   *cluster.ClusterData
	mem  Memory
	// suspended is what another sentinel remembers that led before.
	suspended Memory
	ext       map[string]any
	infos     map[string]cluster.KeeperInfo
	proxies   map[string]cluster.ProxyInfo
	keepers   map[string]*fakeKeeper
	fakes     map[string]*fakeProxy
	uids      int
	saved     *cluster.ClusterData
	init      *cluster.InitRecord
	// withdrawn are the proxies that have stopped in order.
	withdrawn []string
	told      map[string]bool
	slow      time.Duration
	newest    int64
	refuses   bool // the store refuses writes
	wake      time.Duration
	// onStep is called at each step of the sentinel after "look" (situations_test.go).
	onStep func(Input, Memory)
	looks  bool
}

type fakeKeeper struct {
	says                                   string // JSON that its reports are overwritten with
	noMaster, noSync                       bool
	zone                                   string
	priority                               int
	disk                                   cluster.DiskState
	old, silent, broken, hold, unconfirmed bool
	lockedOut                              bool
	dead, leaving                          bool
	boots                                  int  // processes before the present one
	unrecorded                             bool // that is not on record, so the instance is down
	copied                                 wal.LSN
	impostor                               bool
	state                                  *cluster.PostgresState
	position                               wal.LSN
	timeline                               uint64
	history                                []cluster.TimelineHistory
	oldest                                 string
	segments                               uint64
	torn                                   wal.LSN
	failedStart                            int
	foreign                                *cluster.ForeignData
	suspects, pongs, downtime, streams     bool
	stuck, refusesStop, lags, cutOff       bool
	hangsStop, down                        bool              // when down it neither serves nor has stopped
	stopped                                wal.LSN           // for a switchover, at this position; 0: not
	told                                   *cluster.Handover // it goes on saying that
	dials                                  string            // how they end: refuses, hangs, accepts or ""
	swapped                                bool
	needsCopy                              string // the db that can't follow the master, "" for none
	primaryOf                              string // the db that its instance may be a primary of, "" for none
}

type fakeProxy struct {
	unanswered             bool
	leadsTo                string        // the db of the route that it applied last
	published              time.Duration // when it did so
	exited                 bool
	silent, suspects, seen bool
	old                    bool          // one of 0.17
	behind                 int64         // the generation that it publishes; 0: the present one
	heard                  time.Duration // when it heard of the master; 0: not
}

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func newWorld(t testing.TB) *world {
	w := &world{
		t: t, now: time.Hour, ext: map[string]any{}, told: map[string]bool{},
		infos: map[string]cluster.KeeperInfo{}, proxies: map[string]cluster.ProxyInfo{},
		keepers: map[string]*fakeKeeper{}, fakes: map[string]*fakeProxy{},
	}
	w.spec(`{"initMode":"new"}`)
	return w
}

func (w *world) spec(text string) {
	var s cluster.Spec
	if w.cd != nil {
		s = *w.cd.Cluster.Spec
	}
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		w.t.Fatal(err)
	}
	if w.cd == nil {
		w.cd = cluster.New("cluster1", &s, epoch)
		return
	}
	w.cd.Cluster.Spec = &s
}

func (w *world) uid(prefix string) string { w.uids++; return prefix + strconv.Itoa(w.uids) }

func (w *world) play(script string) string {
	for _, line := range strings.Split(script, "\n") {
		line, _, _ = strings.Cut(line, "#")
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		w.command(f, strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), f[0])))
	}
	return w.out.String()
}

func (w *world) command(f []string, rest string) {
	args := f[1:]
	each := func(do func(*fakeKeeper)) {
		for _, uid := range args {
			if w.keepers[uid] == nil {
				w.t.Fatalf("no keeper %s", uid)
			}
			do(w.keepers[uid])
		}
	}
	number := func(s string) uint64 {
		n, err := strconv.ParseUint(s, 0, 64)
		if err != nil {
			w.t.Fatal(err)
		}
		return n
	}
	switch f[0] {
	case "spec":
		w.spec(rest)
	case "old-write":
		w.cd.Cluster.Spec.FastFailover, w.cd.Cluster.Spec.SyncLogicalSlots = nil, nil
	case "keeper", "old-keeper", "no-master", "no-sync":
		for _, uid := range args {
			w.keepers[uid] = &fakeKeeper{old: f[0] == "old-keeper", noMaster: f[0] == "no-master", noSync: f[0] == "no-sync", timeline: 1, position: 1000}
		}
	case "zone":
		w.keepers[args[0]].zone = args[1]
	case "priority":
		w.keepers[args[0]].priority = int(number(args[1]))
	case "disk":
		w.keepers[args[0]].disk = cluster.DiskState(strings.Join(args[1:], ""))
	case "proxy", "old-proxy":
		for _, uid := range args {
			w.fakes[uid] = &fakeProxy{old: f[0] == "old-proxy"}
		}
	case "behind":
		for _, uid := range args {
			w.fakes[uid].behind = w.cd.Proxy.Generation - 1
		}
	case "tick":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			w.t.Fatal(err)
		}
		for range int(d / time.Second) {
			w.now += time.Second
			w.report()
			w.decide()
		}
	case "downgraded":
		each(func(k *fakeKeeper) { k.old = true })
	case "restart":
		each(func(k *fakeKeeper) { k.boots++ })
	case "leaderless":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			w.t.Fatal(err)
		}
		for range int(d / time.Second) {
			w.now += time.Second
			w.report()
			w.mem = WriteSucceeded(w.mem, w.cd.Cluster.Spec.Settings(), w.now) // its heartbeat
			w.mem = Observe(w.mem, w.in().View, w.now, false)
		}
	case "inch":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			w.t.Fatal(err)
		}
		for range int(d / (100 * time.Millisecond)) {
			next := w.now + 100*time.Millisecond
			for w.wake > w.now && w.wake < next {
				w.now = w.wake
				w.decide()
			}
			w.now = next
			w.report()
			w.decide()
		}
	case "suspect", "trust", "seen", "unseen":
		for _, uid := range args {
			if k := w.keepers[uid]; k != nil {
				k.suspects = f[0] == "suspect"
				continue
			}
			switch px := w.fakes[uid]; f[0] {
			case "seen", "unseen":
				px.seen = f[0] == "seen"
			default:
				px.suspects = f[0] == "suspect"
			}
		}
	case "unanswered":
		for _, uid := range args {
			w.fakes[uid].unanswered = true
		}
	case "hears":
		for _, uid := range args {
			w.fakes[uid].heard = w.now
		}
	case "refuses", "hangs", "accepts":
		each(func(k *fakeKeeper) { k.dials = f[0] })
	case "pongs":
		each(func(k *fakeKeeper) { k.pongs = true })
	case "downtime", "uptime":
		each(func(k *fakeKeeper) { k.downtime = f[0] == "downtime" })
	case "streams":
		each(func(k *fakeKeeper) { k.streams = true })
	case "switchover", "force":
		req := cluster.SwitchoverRequest{ID: w.uid("s"), ClusterUID: w.cd.Cluster.UID, Master: w.cd.Cluster.Status.Master, Timeout: 10 * time.Second, Force: f[0] == "force"}
		if len(args) > 0 {
			req.Target = args[0]
		}
		w.ext[cluster.ExtSwitchoverRequest] = req
	case "unscheduled":
		delete(w.ext, cluster.ExtScheduled)
	case "scheduled":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			w.t.Fatal(err)
		}
		s := cluster.ScheduledSwitchover{ClusterUID: w.cd.Cluster.UID, Master: w.cd.Cluster.Status.Master, At: epoch.Add(w.now + d), By: "ann@db1"}
		if len(args) > 1 {
			s.Target = args[1]
		}
		w.ext[cluster.ExtScheduled] = s
	case "reinit":
		db := w.cd.DBOf(args[0])
		w.ext[cluster.ExtReinitRequest] = cluster.ReinitRequest{ID: w.uid("r"), ClusterUID: w.cd.Cluster.UID, Keeper: args[0], DB: db.UID, Generation: db.Generation, Last: len(args) > 1}
	case "pause":
		pause := cluster.Pause{ID: w.uid("p"), ClusterUID: w.cd.Cluster.UID, Since: epoch.Add(w.now), By: "ann@db1"}
		if len(args) > 0 {
			d, err := time.ParseDuration(args[0])
			if err != nil {
				w.t.Fatal(err)
			}
			pause.Until = pause.Since.Add(d)
		}
		w.ext[cluster.ExtPause] = pause
	case "resume":
		delete(w.ext, cluster.ExtPause)
		w.cd.ResetMasterHealth()
	case "interrupted":
		delete(w.ext, cluster.ExtSwitchoverRequest)
		delete(w.ext, cluster.ExtReinitRequest)
	case "stuck":
		each(func(k *fakeKeeper) { k.stuck = true })
	case "refuses-stop":
		each(func(k *fakeKeeper) { k.refusesStop = true })
	case "hangs-stop":
		each(func(k *fakeKeeper) { k.hangsStop = true })
	case "lags", "catches-up":
		each(func(k *fakeKeeper) { k.lags = f[0] == "lags" })
	case "cut-off", "reached":
		each(func(k *fakeKeeper) { k.cutOff = f[0] == "cut-off" })
	case "slow":
		var err error
		if w.slow, err = time.ParseDuration(args[0]); err != nil {
			w.t.Fatal(err)
		}
	case "gap":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			w.t.Fatal(err)
		}
		w.now += d
	case "copied":
		w.keepers[args[0]].copied = wal.LSN(number(args[1]))
	case "needs-copy":
		each(func(k *fakeKeeper) { k.needsCopy = k.state.UID })
	case "dead":
		each(func(k *fakeKeeper) { k.silent, k.dead = true, true })
	case "leaving":
		each(func(k *fakeKeeper) { k.leaving = true })
	case "silence", "speak":
		for _, uid := range args {
			if k := w.keepers[uid]; k != nil {
				k.silent, k.dead = f[0] == "silence", false
			} else {
				w.fakes[uid].silent = f[0] == "silence"
			}
		}
	case "exited":
		for _, uid := range args {
			w.fakes[uid].silent, w.fakes[uid].exited = true, true
			w.mem, _ = Exited(w.mem, uid)
		}
	case "container":
		state := ContainerState(args[1])
		if state == "runs" {
			state = ContainerRuns
		}
		w.mem = ContainerIs(w.mem, args[0], w.infos[args[0]].BootUUID, state, w.now)
	case "expired":
		for _, uid := range args {
			delete(w.proxies, uid)
			delete(w.infos, uid)
		}
	case "withdraw":
		for _, uid := range args {
			w.fakes[uid].silent = true
			w.withdrawn = append(w.withdrawn, uid)
		}
	case "stop":
		for _, uid := range args {
			w.keepers[uid].silent = true
			info := w.infos[uid]
			info.InfoUID, info.Stopping = w.uid("i"), true
			w.infos[uid] = info
		}
	case "remove":
		if db := w.cd.DBOf(args[0]); db != nil {
			delete(w.cd.DBs, db.UID)
		}
		delete(w.cd.Keepers, args[0])
	case "broken", "well":
		each(func(k *fakeKeeper) { k.broken = f[0] == "broken" })
	case "locked-out", "let-in":
		each(func(k *fakeKeeper) { k.lockedOut = f[0] == "locked-out"; k.broken = k.lockedOut })
	case "hold", "apply":
		each(func(k *fakeKeeper) { k.hold = f[0] == "hold" })
	case "unconfirmed", "confirmed":
		each(func(k *fakeKeeper) { k.unconfirmed = f[0] == "unconfirmed" })
	case "impostor", "no-impostor":
		each(func(k *fakeKeeper) { k.impostor = f[0] == "impostor" })
	case "write":
		n := wal.LSN(number(args[0]))
		args = args[1:]
		each(func(k *fakeKeeper) { k.position += n })
	case "position":
		w.keepers[args[0]].position = wal.LSN(number(args[1]))
	case "torn":
		w.keepers[args[0]].torn = wal.LSN(number(args[1]))
	case "timeline":
		k := w.keepers[args[0]]
		k.history = append(k.history, cluster.TimelineHistory{TimelineID: k.timeline, SwitchPoint: wal.LSN(number(args[2]))})
		k.timeline = number(args[1])
	case "ahead":
		k := w.keepers[args[0]]
		k.hold = true
		k.state.Generation += int64(number(args[1]))
	case "oldest":
		w.keepers[args[0]].oldest = args[1]
	case "segments":
		w.keepers[args[0]].segments = number(args[1])
	case "starts":
		w.keepers[args[0]].failedStart = int(number(args[1]))
	case "fail":
		w.cd.Keepers[args[0]].Status.ForceFail = true
	case "newleader":
		w.mem = Memory{}
		delete(w.ext, cluster.ExtSwitchover) // it was bound to the other one's session
	case "suspended":
		w.suspended, w.mem = w.mem, Memory{}
	case "watched":
		if len(args) > 0 {
			w.suspended = Memory{}
		}
		w.suspended = Observe(w.suspended, w.in().View, w.now, false)
	case "continued":
		w.mem = w.suspended
	case "writes":
		w.refuses = args[0] == "fail"
	case "foreign":
		w.keepers[args[0]].foreign = &cluster.ForeignData{ClusterUID: "cluster0", TimelineID: number(args[1])}
	case "swapped":
		each(func(k *fakeKeeper) { k.swapped = true })
	case "save":
		w.saved = w.cd.Clone()
		w.seen = w.in().View
		w.seen.Keepers = map[string]cluster.KeeperInfo{}
		for uid, info := range w.infos {
			st := *info.PostgresState
			info.PostgresState = &st
			w.seen.Keepers[uid] = info
		}
	case "late":
		w.mem = Observe(w.mem, w.seen, w.now, false)
	case "restore":
		w.cd = w.saved.Clone()
	case "masterless":
		w.cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing}
	case "asked":
		r := cluster.NewInitRecord(w.cd.Cluster.UID, nil, nil, w.infos)
		w.init = &r
	case "says":
		w.keepers[args[0]].says = strings.TrimSpace(strings.TrimPrefix(rest, args[0]))
	case "touch":
		for _, uid := range args {
			w.cd.DBOf(uid).Generation++
		}
	case "led-back":
		w.cd.Proxy.Spec.MasterDBUID = w.cd.Cluster.Status.Master
		w.cd.Proxy.Generation++
	case "led-to":
		w.cd.Proxy.Spec.MasterDBUID = w.cd.DBOf(args[0]).UID
		w.cd.Proxy.Generation++
	case "problems":
		for _, e := range Next(w.in(), w.mem).Waiting {
			if e.Code.Class() == event.ClassProblem {
				fmt.Fprintf(&w.out, "      status: %s\n", describe(e))
			}
		}
	case "show":
		w.show()
	case "data":
		w.data()
	case "look":
		w.looks = true
	default:
		w.t.Fatalf("unknown command %q", f[0])
	}
}

// report lets every live process apply the cluster data and publish.
func (w *world) report() {
	if w.refuses {
		return
	}
	before := w.uids
	defer func() {
		if w.uids > before {
			w.newest++
		}
	}()
	for _, uid := range cluster.SortedKeys(w.keepers) {
		k := w.keepers[uid]
		if k.silent {
			continue
		}
		info := cluster.KeeperInfo{InfoUID: w.uid("i"), Draining: k.leaving, UID: uid, ClusterUID: w.cd.Cluster.UID, BootUUID: fmt.Sprintf("boot-%s-%d", uid, k.boots), Foreign: k.foreign, Zone: k.zone, Priority: k.priority}
		on := w.cd.Keepers[uid]
		k.unrecorded = on != nil && on.Status.BootUUID != info.BootUUID
		if k.disk != "" {
			info.DegradedDisks = []cluster.DegradedDisk{{Path: "/data", State: k.disk}}
		}
		if k.noMaster {
			info.CanBeMaster = new(bool)
		}
		if k.noSync {
			info.CanBeSynchronousReplica = new(bool)
		}
		if !k.old {
			info.Features = []cluster.Feature{cluster.FailClosedPromotion, cluster.Ping, cluster.SwitchoverSupport, cluster.Copying}
		}
		if k.suspects {
			info.Suspect = w.cd.Cluster.Status.Master
		}
		if k.downtime {
			info.Downtime = "restart for a parameter"
		}
		if db := w.cd.DBOf(uid); db != nil {
			info.Handover = w.handOver(k, db)
			w.apply(k, db)
			st := *k.state
			if k.swapped {
				st = cluster.PostgresState{UID: "another"}
			}
			if k.old {
				st = cluster.PostgresState{
					UID: st.UID, Generation: st.Generation, ListenAddress: st.ListenAddress, Port: st.Port, Healthy: st.Healthy, SystemID: st.SystemID,
					TimelineID: st.TimelineID, XLogPos: st.XLogPos, TimelinesHistory: st.TimelinesHistory, SynchronousStandbys: st.SynchronousStandbys, OlderWalFile: st.OlderWalFile,
				}
			}
			info.PostgresState = &st
		}
		if k.says != "" {
			if err := json.Unmarshal([]byte(k.says), &info); err != nil {
				w.t.Fatal(err)
			}
		}
		w.infos[uid] = info
	}
	for _, uid := range cluster.SortedKeys(w.fakes) {
		if !w.fakes[uid].silent {
			info := cluster.ProxyInfo{InfoUID: w.uid("i"), UID: uid, Generation: w.cd.Proxy.Generation,
				ProxyTimeout: 15 * time.Second, Features: []cluster.Feature{cluster.AtomicCheck}}
			if w.fakes[uid].old {
				info.Features = nil
			}
			if g := w.fakes[uid].behind; g != 0 {
				info.Generation = g
			}
			if w.fakes[uid].suspects {
				info.Suspect = w.cd.Proxy.Spec.MasterDBUID
			}
			if w.fakes[uid].unanswered {
				info.Unanswered = w.cd.Proxy.Spec.MasterDBUID
			}
			if at := w.fakes[uid].heard; at != 0 {
				info.MasterSeen = max(w.now-at, 1)
			}
			if w.fakes[uid].seen {
				info.MasterSeen = 10 * time.Millisecond
			}
			w.proxies[uid] = info
			if info.Generation == w.cd.Proxy.Generation {
				w.fakes[uid].leadsTo = w.cd.Proxy.Spec.MasterDBUID
			}
			w.fakes[uid].published = w.now
		}
	}
}

// handOver is a keeper that does its part in a switchover within a second.
func (w *world) handOver(k *fakeKeeper, db *cluster.DB) *cluster.Handover {
	st, ok := w.ext[cluster.ExtSwitchover].(cluster.Switchover)
	if !ok || st.Master != db.UID || w.cd.Cluster.Status.Master != db.UID || k.stuck {
		k.stopped, k.down = 0, false
		return k.told
	}
	h := &cluster.Handover{Attempt: st.Attempt, Prepared: true, Position: k.position + 1}
	k.down = k.hangsStop && st.Stops()
	switch {
	case k.down: // it says nothing
	case !st.Stops():
		k.stopped = 0
	case k.refusesStop:
		h.Failed = "it hangs"
	default:
		k.stopped = k.position
		h.Stopped, h.Position = true, k.position
	}
	k.told = h
	return h
}

// apply is a keeper that does what it is told within a second.
func (w *world) apply(k *fakeKeeper, db *cluster.DB) {
	if k.state == nil || k.state.UID != db.UID {
		k.state = &cluster.PostgresState{UID: db.UID, ListenAddress: "addr-" + db.Spec.KeeperUID, Port: "5432", SystemID: "system1"}
		if db.Spec.InitMode == cluster.InitResync {
			m := w.keepers[w.cd.Master().Spec.KeeperUID]
			k.position, k.timeline, k.history = m.position, m.timeline, slices.Clone(m.history)
		}
	}
	st := k.state
	master := w.cd.Cluster.Status.Master == db.UID
	if !k.hold {
		if master && db.Spec.Role == cluster.RoleMaster && !st.Primary && st.Generation != 0 {
			k.history = append(k.history, cluster.TimelineHistory{TimelineID: k.timeline, SwitchPoint: k.position})
			k.timeline++
		}
		st.Primary = master && db.Spec.Role == cluster.RoleMaster
		st.Generation = db.Generation
		st.SyncGeneration = db.Generation
	}
	st.Forked = k.needsCopy == db.UID
	st.LoginError = ""
	if k.lockedOut {
		st.LoginError = "role does not exist"
	}
	st.Healthy, st.StartFailures = !k.broken && !k.down && !k.unrecorded && k.stopped == 0, k.failedStart
	k.primaryOf = ""
	if st.Primary && st.Healthy {
		k.primaryOf = db.UID
	}
	if !k.lags {
		st.ReplayPos = k.position + 1
		if k.torn != 0 {
			st.ReplayPos = k.position
		}
	}
	st.TimelineID, st.XLogPos, st.TimelinesHistory = k.timeline, k.position+k.torn, k.history
	st.OlderWalFile, st.WALSegmentSize = k.oldest, k.segments
	st.ReceiverUp = k.streams
	if f := db.Spec.FollowConfig; f != nil && w.cd.DBs[f.DBUID] != nil {
		if m := w.keepers[w.cd.DBs[f.DBUID].Spec.KeeperUID]; m != nil && !m.silent && !m.broken {
			st.ReceiverUp = true
			if !k.hold && !k.cutOff && m.timeline > k.timeline && m.state != nil && m.state.Primary && m.history[len(m.history)-1].SwitchPoint >= k.position {
				k.timeline, k.history = m.timeline, slices.Clone(m.history)
			}
		}
	}
	st.ReceiverUp = st.ReceiverUp && !k.cutOff
	st.SynchronousStandbys, st.UnverifiedStandbys, st.Missing = nil, nil, nil
	for _, uid := range db.Spec.Followers {
		b := w.cd.DBs[uid]
		if b == nil {
			continue
		}
		if at := w.keepers[b.Spec.KeeperUID].copied; at != 0 {
			st.Replayed = map[string]wal.LSN{uid: at}
		} else if w.keepers[b.Spec.KeeperUID].dead {
			st.Missing = append(st.Missing, uid)
		}
	}
	for _, uid := range db.Spec.SynchronousStandbys {
		if b := w.cd.DBs[uid]; b != nil {
			if w.keepers[b.Spec.KeeperUID].impostor {
				st.UnverifiedStandbys = append(st.UnverifiedStandbys, uid)
				continue
			}
			if bk := w.keepers[b.Spec.KeeperUID]; bk != nil && !bk.silent && !bk.unconfirmed && !bk.broken && !bk.cutOff {
				st.SynchronousStandbys = append(st.SynchronousStandbys, uid)
			}
		}
	}
}

// decide runs passes until nothing more is written, as the loop does.
func (w *world) decide() {
	if set := w.cd.Cluster.Spec.Settings(); w.mem.read && !w.refuses && w.now >= w.mem.WriteDue(set) {
		w.mem = WriteSucceeded(w.mem, set, w.now)
	}
	for n := 0; ; n++ {
		if n == 20 {
			w.t.Fatalf("the sentinel never comes to rest; so far:\n%s", w.out.String())
		}
		// What is judged is judged as of the question, what is seen is seen with the answer.
		in := w.in()
		w.now += w.slow
		w.mem = Observe(w.mem, in.View, w.now, true)
		w.mem = StoreCallTook(w.mem, w.slow, w.now)
		d, recording := NextRecorded(in, w.mem)
		if len(d.Events) > 0 {
			mustDecideAgain(w.t, recording)
		}
		for _, e := range d.Events {
			w.say(e)
		}
		if w.looks && (len(d.Events) > 0 || d.Probe != nil || slices.ContainsFunc(d.Waiting, func(e event.Event) bool { return !w.told[string(e.Code)+e.DB+e.Proxy] })) {
			w.onStep(in, w.mem)
		}
		waiting := map[string]bool{}
		for _, e := range d.Waiting {
			key := string(e.Code) + e.DB + e.Proxy
			waiting[key] = true
			if !w.told[key] && e.Code.Severity() > event.Debug {
				w.say(e)
			}
		}
		w.told = waiting
		if d.Data == nil {
			if d.Probe == nil {
				w.checkWake(in, d)
				w.wake = d.Wake
				return
			}
			w.find(d.Probe)
			continue
		}
		if w.refuses {
			w.out.WriteString("      the store refuses that\n")
			return
		}
		if d.Death {
			w.mem = DeathRecorded(w.mem)
		}
		checkSteps(w.t, w.cd, d.Data)
		w.checkRoute(d.Data)
		w.cd = d.Data.Clone()
		for i, x := range d.Ext {
			if slices.ContainsFunc(d.Ext[:i], func(before ExtWrite) bool { return before.Name == x.Name }) {
				w.t.Errorf("%v: %s is written twice in one commit, which no store takes", w.now, x.Name)
			}
			if x.Value == nil {
				delete(w.ext, x.Name)
			} else {
				w.ext[x.Name] = x.Value
			}
		}
	}
}

// checkWake holds that nothing is decided before the time at which the sentinel is
// to decide again, unless something is seen by then. It reads, and decides, once in a
// sleepInterval anyhow.
func (w *world) checkWake(in Input, d Decision) {
	w.t.Helper()
	if w.slow != 0 {
		return // it may see that the store is as slow as before
	}
	at := w.now + w.cd.Cluster.Spec.Settings().SleepInterval.Duration
	if d.Wake != 0 {
		at = min(at, d.Wake-time.Millisecond)
	}
	in.Now = at
	in.NewUID = func() string { return "early" }
	if d := Next(in, w.mem); d.Data != nil || d.Probe != nil {
		w.t.Errorf("at %s the sentinel decided nothing and would look again after %s; after %s it has this to do: %s, %+v", w.now-time.Hour, d.Wake-w.now, at-w.now, events(d), d.Probe)
	}
}

// checkRoute holds that clients are led to one primary at most. A proxy whose
// proxyTimeout isn't over leads to the db of the route that it applied last; an
// elected db may become a primary although its keeper is never heard of again.
func (w *world) checkRoute(next *cluster.ClusterData) {
	w.t.Helper()
	if uid := next.Cluster.Status.Master; uid != "" && uid != w.cd.Cluster.Status.Master {
		w.keepers[next.DBs[uid].Spec.KeeperUID].primaryOf = uid
	}
	routed := next.Proxy.Spec.MasterDBUID
	if routed == "" || routed == w.cd.Proxy.Spec.MasterDBUID {
		return
	}
	for uid, px := range w.fakes {
		if px.exited || px.leadsTo == "" || px.leadsTo == routed || w.now > px.published+15*time.Second {
			continue
		}
		for name, k := range w.keepers {
			if k.primaryOf == px.leadsTo && k.dials != "refuses" {
				w.t.Errorf("at %s clients are led to %s while proxy %s leads to %s, of which keeper %s may run a primary", w.now-time.Hour, routed, uid, px.leadsTo, name)
			}
		}
	}
}

// find does what the sentinel is asked to find out.
func (w *world) find(ask *Probe) {
	if ask.Keeper != "" {
		w.mem = PingWritten(w.mem, *ask, w.now)
		if k := w.keepers[ask.Keeper]; k.pongs {
			info := w.infos[ask.Keeper]
			info.InfoUID = w.uid("i")
			w.infos[ask.Keeper] = info
		}
	}
	if uid, ok := strings.CutPrefix(ask.Dial, "addr-"); ok {
		w.mem = Dialled(w.mem, w.keepers[strings.TrimSuffix(uid, ":5432")].dials == "refuses", w.now)
	}
}

// in is what the next pass is decided from.
func (w *world) in() Input {
	v := View{Newest: w.newest, Data: w.cd.Clone(), Keepers: w.infos, Proxies: w.proxies, Withdrawn: w.withdrawn, Init: w.init}
	for _, name := range cluster.SortedKeys(w.ext) {
		if r, ok := w.ext[name].(ElectionRecord); ok {
			v.Election = &r
		}
		if r, ok := w.ext[name].(LastRoute); ok {
			v.LastRoute = &r
		}
		if r, ok := w.ext[name].(cluster.SwitchoverRequest); ok {
			v.Request = &r
		}
		if r, ok := w.ext[name].(cluster.Switchover); ok {
			v.Switchover = &r
		}
		if r, ok := w.ext[name].(cluster.PlannedSwitchover); ok {
			v.Planned = &r
		}
		if r, ok := w.ext[name].(cluster.ScheduledSwitchover); ok {
			v.Scheduled = &r
		}
		if r, ok := w.ext[name].(cluster.Pause); ok {
			v.Pause = &r
		}
		if r, ok := w.ext[name].(cluster.NewFields); ok {
			v.NewFields = &r
		}
		if r, ok := w.ext[name].(cluster.ReplayedRecord); ok {
			v.Replayed = r
		}
		if r, ok := w.ext[name].(cluster.ReinitRequest); ok {
			v.Reinit = &r
		}
		if uid, ok := strings.CutPrefix(name, cluster.ExtForceResync); ok {
			v.CopyAnew = append(v.CopyAnew, uid)
		}
		if strings.HasPrefix(name, ExtForked) {
			v.Forked = append(v.Forked, strings.TrimPrefix(name, ExtForked))
		}
	}
	return Input{
		View: v, Moment: Moment{Now: w.now, Wall: epoch.Add(w.now)}, StoreTimeout: 5 * time.Second, ReadTook: w.slow,
		NewUID: func() string { return w.uid("db") }, Pick: func(int) int { return 0 },
	}
}

// checkSteps holds what every single write must respect.
func checkSteps(t testing.TB, old, next *cluster.ClusterData) {
	t.Helper()
	if err := next.Validate(); err != nil && old.Validate() == nil {
		t.Errorf("wrote cluster data that every process refuses: %v", err)
	}
	elected := old.Cluster.Status.Master != next.Cluster.Status.Master && old.Cluster.Status.Phase == cluster.Normal
	routed := old.Proxy.Spec.MasterDBUID != next.Proxy.Spec.MasterDBUID
	if elected && (old.Proxy.Spec.MasterDBUID != "" || next.Proxy.Spec.MasterDBUID != "") {
		t.Errorf("elected %s while proxies led to %q", next.Cluster.Status.Master, old.Proxy.Spec.MasterDBUID)
	}
	if db := next.Master(); elected && len(db.Status.SynchronousStandbys) > 0 {
		t.Errorf("elected %s with standbys known in sync: %v", db.UID, db.Status.SynchronousStandbys)
	}
	if routed && next.Proxy.Generation <= old.Proxy.Generation {
		t.Errorf("route changed from generation %d to %d", old.Proxy.Generation, next.Proxy.Generation)
	}
	for uid, db := range next.DBs {
		o := old.DBs[uid]
		if o != nil && !equalJSON(o.Spec, db.Spec) && db.Generation != o.Generation+1 {
			t.Errorf("db %s: spec changed, generation %d -> %d", uid, o.Generation, db.Generation)
		}
	}
}

func (w *world) say(e event.Event) {
	fmt.Fprintf(&w.out, "%4ds %s\n", int((w.now-time.Hour)/time.Second), describe(e))
}

// describe prints what the decision put into the event, without the texts of the catalog.
func describe(e event.Event) string {
	text := string(e.Code)
	for _, subject := range []string{e.DB, e.Keeper, e.Proxy} {
		if subject != "" {
			text += " " + subject
		}
	}
	if why := event.WithRemedy(e.Why, e.Remedy); why != "" {
		text += ": " + why
	}
	if e.Code == event.EnabledProxiesChanged {
		text += fmt.Sprintf(": %v", e.Args[0])
	}
	return text
}

func (w *world) show() {
	px := w.cd.Proxy
	fmt.Fprintf(&w.out, "      master %s, proxies -> %q generation %d %v\n", w.cd.Cluster.Status.Master, px.Spec.MasterDBUID, px.Generation, px.Spec.EnabledProxies)
	for _, uid := range cluster.SortedKeys(w.cd.DBs) {
		db := w.cd.DBs[uid]
		fmt.Fprintf(&w.out, "      %s on %s: %s %d/%d", uid, db.Spec.KeeperUID, db.Spec.Role, db.Generation, db.Status.CurrentGeneration)
		if !db.Status.Healthy {
			w.out.WriteString(" unhealthy")
		}
		if f := db.Spec.FollowConfig; f != nil {
			fmt.Fprintf(&w.out, " follows %s", f.DBUID)
		}
		if len(db.Spec.Followers) > 0 {
			fmt.Fprintf(&w.out, " followers %v", db.Spec.Followers)
		}
		if db.Spec.SynchronousReplication {
			fmt.Fprintf(&w.out, " sync %v%v known %v", db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys, db.Status.SynchronousStandbys)
		}
		w.out.WriteByte('\n')
	}
	names := cluster.SortedKeys(w.ext)
	names = slices.DeleteFunc(names, func(name string) bool { return name == cluster.ExtReplayed }) // it is always there
	sort.Strings(names)
	if len(names) > 0 {
		fmt.Fprintf(&w.out, "      ext %v\n", names)
	}
}

// data prints what the sentinel has written, as it is stored.
func (w *world) data() {
	print := func(name string, value any) {
		b, err := json.Marshal(value)
		if err != nil {
			w.t.Fatal(err)
		}
		fmt.Fprintf(&w.out, "      %s: %s\n", name, b)
	}
	print("written", w.cd.ChangeTime)
	print("cluster", w.cd.Cluster)
	for _, uid := range cluster.SortedKeys(w.cd.Keepers) {
		print(uid, w.cd.Keepers[uid])
	}
	for _, uid := range cluster.SortedKeys(w.cd.DBs) {
		print(uid, w.cd.DBs[uid])
	}
	print("proxy", w.cd.Proxy)
	for _, name := range cluster.SortedKeys(w.ext) {
		print("ext/"+name, w.ext[name])
	}
}
