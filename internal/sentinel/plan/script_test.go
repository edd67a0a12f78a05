package plan

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata")

// TestScripts runs testdata/*.txt. Each file has commands, then "----", then the transcript of what the
// sentinel decides. Fake keepers and proxies apply the cluster data and report once per second. The
// commands are defined below; "UID..." stands for one or more UIDs of keepers or proxies.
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
			got := newWorld(t).run(script)

			if *update {
				if err := os.WriteFile(file, []byte(script+"----\n"+got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("%s: got\n%s\nwant\n%s", file, got, want)
			}
		})
	}
}

// arguments are the words after a command's name.
type arguments []string

// optional returns argument i, or "".
func (a arguments) optional(i int) string {
	if i < len(a) {
		return a[i]
	}
	return ""
}

type commands map[string]func(arguments)

// run executes the script, and returns the whole transcript so far.
func (w *world) run(script string) string {
	all := commands{}
	for _, group := range []commands{
		w.timeCommands(), w.processCommands(), w.keeperFaults(), w.walCommands(), w.proxyFaults(),
		w.operatorCommands(), w.sentinelCommands(), w.storeCommands(), w.outputCommands(),
	} {
		maps.Copy(all, group)
	}

	for line := range strings.Lines(script) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		command := all[words[0]]
		if command == nil {
			w.t.Fatalf("unknown command %q", words[0])
		}
		command(words[1:])
	}
	return w.transcript.String()
}

func (w *world) duration(s string) time.Duration {
	d, err := time.ParseDuration(s)
	if err != nil {
		w.t.Fatal(err)
	}
	return d
}

func (w *world) number(s string) uint64 {
	n, err := strconv.ParseUint(s, 0, 64)
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

func (w *world) lsn(s string) wal.LSN { return wal.LSN(w.number(s)) }

func (w *world) keeper(uid string) *fakeKeeper {
	if w.keepers[uid] == nil {
		w.t.Fatalf("no keeper %s", uid)
	}
	return w.keepers[uid]
}

// eachUID returns a command with the arguments "UID...".
func eachUID(do func(uid string)) func(arguments) {
	return func(a arguments) {
		for _, uid := range a {
			do(uid)
		}
	}
}

func (w *world) eachKeeper(do func(*fakeKeeper)) func(arguments) {
	return eachUID(func(uid string) { do(w.keeper(uid)) })
}

func (w *world) eachProxy(do func(*fakeProxy)) func(arguments) {
	return eachUID(func(uid string) { do(w.proxies[uid]) })
}

func (w *world) eachProcess(keeper func(*fakeKeeper), proxy func(*fakeProxy)) func(arguments) {
	return eachUID(func(uid string) {
		if k := w.keepers[uid]; k != nil {
			keeper(k)
		} else {
			proxy(w.proxies[uid])
		}
	})
}

func (w *world) timeCommands() commands {
	return commands{
		// tick D: D passes, second by second.
		"tick": func(a arguments) {
			for range w.duration(a[0]) / time.Second {
				w.now = w.now.Add(time.Second)
				w.publish()
				w.decide()
			}
		},
		// busy D UID...: like tick, while the positions of these keepers advance.
		"busy": func(a arguments) {
			for range w.duration(a[0]) / time.Second {
				w.run("write 10 " + strings.Join(a[1:], " ") + "\ntick 1s")
			}
		},
		// step D: D passes in tenths of a second, and the sentinel also decides at its wake-up times.
		"step": func(a arguments) {
			const interval = 100 * time.Millisecond
			for range w.duration(a[0]) / interval {
				next := w.now.Add(interval)
				for w.wake > w.now && w.wake < next {
					w.now = w.wake
					w.decide()
				}
				w.now = next
				w.publish()
				w.decide()
			}
		},
		// leaderless D: D passes while no sentinel leads, and this one watches.
		"leaderless": func(a arguments) {
			for range w.duration(a[0]) / time.Second {
				w.now = w.now.Add(time.Second)
				w.publish()
				w.state.RecordWrite(w.cd.Cluster.Spec.Settings(), w.now)
				w.state.Observe(w.input().View, w.now, false)
			}
		},
		// store-outage D: no process reaches the store for D.
		"store-outage": func(a arguments) {
			w.now = w.now.Add(w.duration(a[0]))
			for _, k := range w.keepers {
				k.readMaster(w)
			}
		},
	}
}

// processCommands start and stop processes. Most take "UID...".
func (w *world) processCommands() commands {
	start := func(template fakeKeeper) func(arguments) {
		template.timeline, template.position = 1, 1000
		return eachUID(func(uid string) { w.keepers[uid] = new(template) })
	}

	return commands{
		"keeper":        start(fakeKeeper{}),
		"legacy-keeper": start(fakeKeeper{legacy: true}),
		"no-master":     start(fakeKeeper{neverMaster: true}),
		"no-sync":       start(fakeKeeper{neverSynchronous: true}),
		"proxy":         eachUID(func(uid string) { w.proxies[uid] = &fakeProxy{} }),
		"legacy-proxy":  eachUID(func(uid string) { w.proxies[uid] = &fakeProxy{legacy: true} }),
		"downgrade":     w.eachKeeper(func(k *fakeKeeper) { k.legacy = true }),
		"restart":       w.eachKeeper(func(k *fakeKeeper) { k.restarts++ }),
		"kill":          w.eachKeeper(func(k *fakeKeeper) { k.silent, k.dead = true, true }),

		// zone UID NAME, priority UID N: flags of a keeper.
		"zone":     func(a arguments) { w.keeper(a[0]).zone = a[1] },
		"priority": func(a arguments) { w.keeper(a[0]).priority = int(w.number(a[1])) },

		// silence, unsilence: processes stop and resume their heartbeats.
		"silence": w.eachProcess(
			func(k *fakeKeeper) { k.silent, k.dead = true, false },
			func(p *fakeProxy) { p.silent = true }),
		"unsilence": w.eachProcess(
			func(k *fakeKeeper) { k.silent, k.dead = false, false },
			func(p *fakeProxy) { p.silent = false }),
		// lose-store: keepers are silent, but their PostgreSQL answers the other keepers.
		"lose-store": w.eachKeeper(func(k *fakeKeeper) { k.silent, k.withoutStore = true, true }),
		// expire: the keys of silent processes expire.
		"expire": eachUID(func(uid string) {
			delete(w.proxyInfos, uid)
			delete(w.keeperInfos, uid)
		}),
		// stop: keepers shut down gracefully.
		"stop": eachUID(func(uid string) {
			w.keeper(uid).silent = true
			info := w.keeperInfos[uid]
			info.InfoUID, info.Stopping = w.newUID("i"), true
			w.keeperInfos[uid] = info
		}),
		// withdraw: proxies shut down gracefully.
		"withdraw": eachUID(func(uid string) {
			w.proxies[uid].silent = true
			w.records.Withdrawn = append(w.records.Withdrawn, uid)
		}),
	}
}

// keeperFaults change what keepers do and report. Most take "UID...".
func (w *world) keeperFaults() commands {
	each := w.eachKeeper
	return commands{
		"unhealthy":     each(func(k *fakeKeeper) { k.unhealthy = true }),
		"healthy":       each(func(k *fakeKeeper) { k.unhealthy = false }),
		"login-fails":   each(func(k *fakeKeeper) { k.loginFails, k.unhealthy = true, true }),
		"login-works":   each(func(k *fakeKeeper) { k.loginFails, k.unhealthy = false, false }),
		"draining":      each(func(k *fakeKeeper) { k.draining = true }),
		"partition":     each(func(k *fakeKeeper) { k.partitioned = true }), // from the master
		"reconnect":     each(func(k *fakeKeeper) { k.partitioned = false }),
		"always-stream": each(func(k *fakeKeeper) { k.alwaysStreams = true }),
		"swap-data":     each(func(k *fakeKeeper) { k.swapped = true }), // for that of another DB

		// unreachable: they report that they can't reach the present master.
		"unreachable": each(func(k *fakeKeeper) { k.cutOffFrom = w.cd.Cluster.Status.Master }),

		// hold, apply: keepers stop and resume applying new generations.
		"hold":  each(func(k *fakeKeeper) { k.holding = true }),
		"apply": each(func(k *fakeKeeper) { k.holding = false }),
		// downtime, uptime: keepers announce a restart of PostgreSQL, and withdraw that.
		"downtime": each(func(k *fakeKeeper) { k.downtime = true }),
		"uptime":   each(func(k *fakeKeeper) { k.downtime = false }),

		// What the master reports about these standbys. An impostor is another WAL client with their name.
		"out-of-sync": each(func(k *fakeKeeper) { k.outOfSync = true }),
		"in-sync":     each(func(k *fakeKeeper) { k.outOfSync = false }),
		"impostor":    each(func(k *fakeKeeper) { k.impostor = true }),
		"no-impostor": each(func(k *fakeKeeper) { k.impostor = false }),

		// suspect [CAUSE]: the running keepers of the standbys confirm a suspicion against the master. It ends when
		// the master's keeper runs, or another process refutes it.
		"suspect": func(a arguments) {
			w.suspicion = cluster.Suspicion{
				ClusterUID: w.cd.Cluster.UID, DB: w.cd.Cluster.Status.Master, Count: cluster.ConfirmedCount,
				Cause: cmp.Or(cluster.SuspicionCause(a.optional(0)), cluster.CauseExited),
			}
		},
		"refute": func(arguments) { w.suspicion = cluster.Suspicion{} },
		// stop-refuting: the master's keeper leaves suspicions alone.
		"stop-refuting": func(arguments) { w.refutes = false },

		// What the master's keeper does in a switchover.
		"ignore-switchover": each(func(k *fakeKeeper) { k.ignoresSwitchover = true }),
		"answer-switchover": each(func(k *fakeKeeper) { k.ignoresSwitchover = false }),
		"shutdown-fails":    each(func(k *fakeKeeper) { k.shutdownFails = true }),
		"shutdown-hangs":    each(func(k *fakeKeeper) { k.shutdownHangs = true }),

		// needs-resync UID...: their current DBs can't follow the master.
		"needs-resync": each(func(k *fakeKeeper) { k.needsResync = k.report.UID }),
		// start-failures UID N: PostgreSQL has failed to start N times in a row.
		"start-failures": func(a arguments) { w.keeper(a[0]).startFailures = int(w.number(a[1])) },
		// foreign UID N: the keeper has data of another cluster, on timeline N.
		"foreign": func(a arguments) {
			w.keeper(a[0]).foreign = &cluster.ForeignData{ClusterUID: "cluster0", TimelineID: w.number(a[1])}
		},
		// empty-volume UID: the keeper reports that the volume of its present DB is empty.
		"empty-volume": func(a arguments) { w.keeper(a[0]).lostDB = w.cd.DBOf(a[0]).UID },
		// ahead UID N: the keeper has applied N generations more than the store holds.
		"ahead": func(a arguments) {
			w.keeper(a[0]).holding = true
			w.keeper(a[0]).report.Generation += int64(w.number(a[1]))
		},
		// override UID [JSON]: JSON is merged into the keeper's info, until the next override.
		"override": func(a arguments) { w.keeper(a[0]).override = strings.Join(a[1:], " ") },
	}
}

func (w *world) walCommands() commands {
	return commands{
		// write N UID...: their positions advance by N bytes.
		"write": func(a arguments) { w.eachKeeper(func(k *fakeKeeper) { k.position += w.lsn(a[0]) })(a[1:]) },
		// position UID N: its position is N.
		"position": func(a arguments) { w.keeper(a[0]).position = w.lsn(a[1]) },
		// torn UID N: N bytes of an incomplete record follow that position.
		"torn": func(a arguments) { w.keeper(a[0]).torn = w.lsn(a[1]) },
		// timeline UID N P: it is on timeline N, which began at position P.
		"timeline": func(a arguments) { w.keeper(a[0]).switchTimeline(w.number(a[1]), w.lsn(a[2])) },
		// oldest UID NAME, segment-size UID N: its oldest WAL segment, and the size of segments.
		"oldest":       func(a arguments) { w.keeper(a[0]).oldestSegment = a[1] },
		"segment-size": func(a arguments) { w.keeper(a[0]).segmentSize = w.number(a[1]) },
		// clone-replayed UID N: a clone of the standby tells the master that it has replayed up to N.
		"clone-replayed": func(a arguments) { w.keeper(a[0]).cloneReplayed = w.lsn(a[1]) },

		"pause-replay":  w.eachKeeper(func(k *fakeKeeper) { k.replayPaused = true }),
		"resume-replay": w.eachKeeper(func(k *fakeKeeper) { k.replayPaused = false }),
	}
}

// proxyFaults change what proxies report. All take "UID...".
func (w *world) proxyFaults() commands {
	return commands{
		// probe RESULT UID...: the result of their probes of the master.
		"probe": func(a arguments) { w.eachProxy(func(p *fakeProxy) { p.probe = cluster.ProbeResult(a[0]) })(a[1:]) },
		// withheld PROXY [UID...]: these keepers don't answer its requests for grants.
		"withheld": func(a arguments) { w.proxies[a[0]].withheld = a[1:] },
		// lease MODE UID...: the mode of their leases.
		"lease": func(a arguments) { w.eachProxy(func(p *fakeProxy) { p.leaseMode = cluster.LeaseMode(a[0]) })(a[1:]) },
		// served: the master has just answered one of their clients.
		"served": w.eachProxy(func(p *fakeProxy) { p.servedAt = w.now }),
		// service-end N UID...: these proxies and keepers state that position of the master, or none if it is 0.
		"service-end": func(a arguments) {
			end := cluster.ServiceEnd{DB: w.cd.Cluster.Status.Master, Position: w.lsn(a[0])}
			for _, uid := range a[1:] {
				if p := w.proxies[uid]; p != nil {
					p.serviceEnd = end
				} else {
					w.keeper(uid).serviceEnd = end
				}
			}
		},
		// stale-route: they keep publishing the previous generation of the route.
		"stale-route": w.eachProxy(func(p *fakeProxy) { p.staleGeneration = w.cd.Proxy.Generation - 1 }),
	}
}

// operatorCommands do what stolonctl does.
func (w *world) operatorCommands() commands {
	const operator = "ann@db1"
	submit := func(op cluster.Operation) {
		w.records = w.records.Clone()
		w.records.Operations[op.Kind] = op
	}
	switchover := func(force bool) func(arguments) {
		return func(a arguments) {
			submit(cluster.Operation{
				ID: w.newUID("s"), Kind: cluster.OpSwitchover,
				Target: cluster.OperationTarget{ClusterUID: w.cd.Cluster.UID, DBUID: w.cd.Cluster.Status.Master},
				Args:   cluster.OperationArgs{To: a.optional(0), Timeout: 10 * time.Second, Force: force},
			})
		}
	}

	return commands{
		// spec JSON: merges JSON into the cluster spec.
		"spec": func(a arguments) { w.patchSpec(strings.Join(a, " ")) },
		"init": func(arguments) {
			w.records.Init = new(cluster.NewInitRecord(w.cd.Cluster.UID, nil, nil, w.keeperInfos))
		},
		// failkeeper UID [lossless|force]
		"failkeeper": func(a arguments) {
			w.cd.Keepers[a[0]].Status.ForceFail = true
			w.cd.Keepers[a[0]].Status.ForceFailLossless = a.optional(1) == "lossless"
			w.cd.Keepers[a[0]].Status.ForceFailUnsound = a.optional(1) == "force"
		},
		"removekeeper": func(a arguments) {
			if db := w.cd.DBOf(a[0]); db != nil {
				delete(w.cd.DBs, db.UID)
			}
			delete(w.cd.Keepers, a[0])
		},

		// switchover [UID], force-switchover [UID], schedule D [UID]: to that keeper.
		"switchover":       switchover(false),
		"force-switchover": switchover(true),
		"demote": func(arguments) {
			upstream := &cluster.StandbyConfig{StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "host=other"}}
			submit(cluster.Operation{
				ID: w.newUID("s"), Kind: cluster.OpSwitchover, Target: w.cd.TargetOf(w.cd.Master()),
				Args: cluster.OperationArgs{Timeout: 10 * time.Second, Upstream: upstream},
			})
		},
		"schedule": func(a arguments) {
			w.records.Scheduled = &cluster.ScheduledSwitchover{
				ClusterUID: w.cd.Cluster.UID, Master: w.cd.Cluster.Status.Master,
				Target: a.optional(1), At: w.wall().Add(w.duration(a[0])), By: operator,
			}
		},
		"unschedule": func(arguments) { w.records.Scheduled = nil },

		// reinit UID [last]: last is --last-standby.
		"reinit": func(a arguments) {
			submit(cluster.Operation{
				ID: w.newUID("r"), Kind: cluster.OpReinit, Target: w.cd.TargetOf(w.cd.DBOf(a[0])),
				Args: cluster.OperationArgs{LastStandby: len(a) > 1},
			})
		},
		// interrupt: stolonctl ends, and its request with it.
		"interrupt": func(arguments) { w.records.Operations = nil },

		// pause [D]
		"pause": func(a arguments) {
			w.records.Pause = &cluster.Pause{ID: w.newUID("p"), ClusterUID: w.cd.Cluster.UID, Since: w.wall(), By: operator}
			if len(a) > 0 {
				w.records.Pause.Until = w.wall().Add(w.duration(a[0]))
			}
		},
		"resume": func(arguments) {
			w.records.Pause = nil
			w.cd.ResetMasterHealth()
		},
	}
}

func (w *world) sentinelCommands() commands {
	return commands{
		// new-leader: a sentinel that has just started takes over.
		"new-leader": func(arguments) {
			w.state = detector.State{}
			w.records.Switchover = nil // it was bound to the previous leader's session
		},
		// step-down: the same, but the previous leader keeps running as a follower.
		"step-down": func(arguments) { w.follower, w.state = w.state, detector.State{} },
		// follower-watches [restarted]: the follower observes the store.
		"follower-watches": func(a arguments) {
			if len(a) > 0 {
				w.follower = detector.State{}
			}
			w.follower.Observe(w.input().View, w.now, false)
		},
		// follower-leads: the follower takes over.
		"follower-leads": func(arguments) { w.state = w.follower },
	}
}

// storeCommands are faults of the store, and writes by other programs.
func (w *world) storeCommands() commands {
	route := func(uid string) {
		w.cd.Proxy.Spec.MasterDBUID = uid
		w.cd.Proxy.Generation++
	}

	return commands{
		// writes fail|work: whether the store accepts writes. It always answers reads.
		"writes": func(a arguments) { w.writesFail = a[0] == "fail" },
		// store-latency D: how long each store call takes.
		"store-latency": func(a arguments) { w.latency = w.duration(a[0]) },

		// save: remembers the content of the store, for restore and stale-watch.
		"save": func(arguments) {
			w.saved = w.input().View
			w.saved.Keepers = maps.Clone(w.keeperInfos)
		},
		"restore":     func(arguments) { w.cd = w.saved.Data.Clone() },
		"stale-watch": func(arguments) { w.state.Observe(w.saved, w.now, false) },

		// legacy-write: a program of 0.17 writes the cluster data, without the fields that it doesn't know.
		"legacy-write": func(arguments) { w.cd.Cluster.Spec.FastFailover, w.cd.Cluster.Spec.SyncLogicalSlots = nil, nil },
		// reset-phase: the cluster data is edited to be initializing without a master, but keeps its DBs.
		"reset-phase": func(arguments) { w.cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing} },
		// touch UID...: the generations of their DBs increase.
		"touch": eachUID(func(uid string) { w.cd.DBOf(uid).Generation++ }),
		// route-to-master, route-to UID: the proxies are routed to the master, or to that keeper's DB.
		"route-to-master": func(arguments) { route(w.cd.Cluster.Status.Master) },
		"route-to":        func(a arguments) { route(w.cd.DBOf(a[0]).UID) },
	}
}

func (w *world) outputCommands() commands {
	return commands{
		// forget drops the transcript so far, such as that of the initialization.
		"forget": func(arguments) { w.transcript.Reset() },
		// note TEXT prints the text, so that the transcript shows which part of the script has caused an event.
		"note": func(a arguments) { w.printf("      # %s\n", strings.Join(a, " ")) },
		// show prints a summary of the cluster, and data all that the sentinel has stored.
		"show": func(arguments) { w.printSummary() },
		"data": func(arguments) { w.printStore() },
		// verdict prints what the leader publishes about the master and its clients.
		"verdict": func(arguments) { w.printVerdict() },
		// problems prints the leader's problems, as "stolonctl status" would list them.
		"problems": func(arguments) {
			for _, e := range Next(w.input(), w.state).Waiting {
				if e.Code.IsProblem() {
					w.printf("      status: %s\n", describe(e))
				}
			}
		},
	}
}

func (w *world) printf(format string, args ...any) { fmt.Fprintf(&w.transcript, format, args...) }

func (w *world) printEvent(e event.Event) {
	w.printf("%4ds %s\n", w.now.Sub(start)/time.Second, describe(e))
}

// summarize returns the event's code or message, and its subject.
func summarize(e event.Event) string {
	summary := string(e.Code)
	if e.Code == "" {
		summary = strconv.Quote(e.Message)
	}
	for _, subject := range []string{e.DB, e.Keeper, e.Proxy} {
		if subject != "" {
			summary += " " + subject
		}
	}
	return summary
}

// describe returns what the decision has put into the event, without the texts of the catalog.
func describe(e event.Event) string {
	text := summarize(e)
	if why := event.WithRemedy(e.Why, e.Remedy); why != "" {
		text += ": " + why
	}
	return text
}

func (w *world) printVerdict() {
	v, _ := Verdicts(w.input(), w.state)
	parts := []string{cmp.Or(string(v.Outage), "served")}
	if v.NeedsOperator {
		parts = append(parts, "needs an operator")
	}
	if v.KeptWithoutKeeper {
		parts = append(parts, "kept without its keeper")
	}
	parts = slices.DeleteFunc(append(parts, v.Cause, v.Waiting), func(part string) bool { return part == "" })
	w.printf("%4ds verdict: %s\n", w.now.Sub(start)/time.Second, strings.Join(parts, "; "))
}

func (w *world) printSummary() {
	proxy := w.cd.Proxy
	w.printf("      master %s, proxies -> %q generation %d %v\n",
		w.cd.Cluster.Status.Master, proxy.Spec.MasterDBUID, proxy.Generation, proxy.Spec.EnabledProxies)

	for _, uid := range cluster.SortedKeys(w.cd.DBs) {
		db := w.cd.DBs[uid]
		w.printf("      %s on %s: %s %d/%d", uid, db.Spec.KeeperUID, db.Spec.Role, db.Generation, db.Status.CurrentGeneration)
		if !db.Status.Healthy {
			w.printf(" unhealthy")
		}
		if f := db.Spec.FollowConfig; f != nil {
			w.printf(" follows %s", f.DBUID)
		}
		if len(db.Spec.Followers) > 0 {
			w.printf(" followers %v", db.Spec.Followers)
		}
		if db.Spec.SynchronousReplication {
			w.printf(" sync %v%v known %v",
				db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys, db.Status.SynchronousStandbys)
		}
		w.printf("\n")
	}

	records := encodeRecords(w.records)
	delete(records, "replayed") // it is always there
	if len(records) > 0 {
		w.printf("      ext %v\n", cluster.SortedKeys(records))
	}
}

func (w *world) printStore() {
	w.printf("      written: %s\n", mustMarshal(w.cd.ChangeTime))
	w.printf("      cluster: %s\n", mustMarshal(w.cd.Cluster))
	for _, uid := range cluster.SortedKeys(w.cd.Keepers) {
		w.printf("      %s: %s\n", uid, mustMarshal(w.cd.Keepers[uid]))
	}
	for _, uid := range cluster.SortedKeys(w.cd.DBs) {
		w.printf("      %s: %s\n", uid, mustMarshal(w.cd.DBs[uid]))
	}
	w.printf("      proxy: %s\n", mustMarshal(w.cd.Proxy))

	records := encodeRecords(w.records)
	for _, name := range cluster.SortedKeys(records) {
		w.printf("      ext/%s: %s\n", name, records[name])
	}
}

// encodeRecords returns the JSON of each record that a sentinel writes or deletes, by its name in transcripts.
func encodeRecords(r cluster.Records) map[string]string {
	values := map[string]any{
		"election":             r.Election,
		"lastroute":            r.LastRoute,
		"spec":                 r.SpecExtensions,
		"requests/pause":       r.Pause,
		"switchover/state":     r.Switchover,
		"switchover/scheduled": r.Scheduled,
	}
	if r.Replayed.DBs != nil {
		values["replayed"] = r.Replayed
	}
	for kind, op := range r.Operations {
		values["requests/"+string(kind)] = op
	}
	for kind, result := range r.Results {
		values["results/"+string(kind)] = result
	}
	for uid, record := range r.Forked {
		values["forked/"+uid] = record
	}
	for uid, record := range r.ForceResync {
		values["reinit/db/"+uid] = record
	}

	encoded := map[string]string{}
	for name, value := range values {
		if text := string(mustMarshal(value)); text != "null" {
			encoded[name] = text
		}
	}
	return encoded
}

func (w *world) patchSpec(patch string) {
	spec := *w.cd.Cluster.Spec
	if err := json.Unmarshal([]byte(patch), &spec); err != nil {
		w.t.Fatal(err)
	}
	w.cd.Cluster.Spec = &spec
}
