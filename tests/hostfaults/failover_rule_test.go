//go:build integration

package hostfaults

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/peer"
	"stolon/internal/sentinel/judge"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// beyondFailInterval is longer than the default failInterval and the failover that would follow it.
const beyondFailInterval = 30 * time.Second

// A site is a cluster with the default timeouts and one proxy, through which a client commits.
type site struct {
	*harness.Cluster
	t      *testing.T
	net    *network.Network
	writer *harness.Writer
	// master and standby are those from before the fault. The standby is the synchronous one, if there is one.
	master, standby *harness.Keeper
}

func (s *site) partition(a, b string) { s.net.Partition(s.net.Host(a), s.net.Host(b)) }

// spare returns the third keeper.
func (s *site) spare() *harness.Keeper {
	return s.Keepers[slices.IndexFunc(s.Keepers, func(k *harness.Keeper) bool { return k != s.master && k != s.standby })]
}

func (s *site) awaitState(what string, holds func(*store.State) bool) {
	s.t.Helper()
	harness.Await(s.t, 2*waitTimeout, what, func() (string, bool) {
		st, err := s.Store.State(s.t.Context())
		return fmt.Sprint(err), err == nil && holds(st)
	})
}

// The master is replaced if clients can't commit and a failover helps, and otherwise stays (protocol.md F2, F3).
// Commits continue during each fault, and no acknowledged one is lost.
func TestFailoverRule(t *testing.T) {
	t.Parallel()
	synchronous := harness.Spec{"synchronousReplication": true}
	// A master is replaced after failInterval in any case, and its crash recovery may take that long on a busy machine.
	longFailInterval := harness.Spec{"synchronousReplication": true, "failInterval": "1m"}
	for _, tt := range []struct {
		name    string
		keepers int
		spec    harness.Spec
		// inject returns when the fault began.
		inject func(*site) time.Time
		moves  int
	}{
		{"the standby loses the master and the proxy the store", 2, asynchronous(), loseStandbyAndProxy, 0},
		{"the master loses the store while the spare is down", 3, synchronous, loseSpareAndStore, 0},
		{"the master and the proxy lose the store while no client writes", 2, synchronous, loseStoreWhileIdle, 0},
		{"only the standby reaches the store, and it has lost the master", 2, nil, loseStandbyAndStoreWhileIdle, 0},
		{"a new sentinel has never seen the master's keeper", 2, nil, loseStoreWithoutSentinel, 0},
		{"the master pauses and there is no spare", 2, synchronous, pauseMaster, 0},
		{
			"the last standby loses the master without a minimum", 2,
			harness.Spec{"synchronousReplication": true, "minSynchronousStandbys": 0}, loseStandby, 0,
		},
		{"the standby crashes while the store is frozen", 2, synchronous, crashStandbyWithoutStore, 0},
		{"nothing reaches the port of the master", 3, synchronous, dropMasterPort, 1},
		{"only the standby reaches the master", 2, nil, loseProxy, 1},
		{"the master has a long crash recovery", 3, synchronous, crashAfterWrites, 1},
		{"the master crashes, and no proxy reaches its successor", 3, longFailInterval, crashWithUnreachableStandby, 0},
		{"the master crashes while the spare is far behind", 3, longFailInterval, crashWithLaggingSpare, 0},
		{"the proxy loses the successor of a crashed master", 3, synchronous, loseProxyAfterCrash, 2},
		{"the master is dead, and a reader of the store claims service", 2, asynchronous(), killDespiteForgedService, 1},
		{"every master crashes repeatedly", 2, asynchronous(), crashRepeatedly, 1},
		{"the disk of the master is full", 2, nil, fillMasterDisk, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, tt.keepers, tt.spec)
			at := tt.inject(s)
			if tt.moves > 0 {
				s.AwaitNewMaster(waitTimeout, s.master)
			}
			s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s after the fault; at most %s without a commit",
				time.Since(at).Round(time.Millisecond), s.writer.Gap(at).Round(time.Millisecond))

			s.Server.Resume()
			s.awaitState(fmt.Sprintf("the master has changed %d times", tt.moves), func(st *store.State) bool {
				return len(st.History().MasterChanges()) == tt.moves
			})
			if tt.moves > 0 {
				t.Log(s.Ctl("history", "--explain", "1"))
			}
			s.writer.WantAll(t, s.Proxies[0].SQL())
		})
	}
}

// Until its next probe, a proxy reports nothing about a new master. That is no reason to continue without the last
// synchronous standby, which could then not take over (protocol.md F3).
func TestMasterIsReplacedIfItsPortIsBlockedBeforeTheFirstProbe(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, harness.Spec{"synchronousReplication": true, "minSynchronousStandbys": 0})
	const writeWAL = `do $$ begin for i in 1..100 loop
		set local synchronous_commit = local;
		perform pg_sleep(0.1), pg_logical_emit_message(true, 'test', '');
		commit;
	end loop; end $$`
	var writers sync.WaitGroup
	defer writers.Wait()
	defer s.net.Heal()

	for range 8 { // a probe may fall between the switchover and the fault
		s.Ctl("switchover", "--yes")
		s.AwaitSynchronous(waitTimeout)
		s.master, _ = s.Roles()
		listed := s.Data().Master().Spec.SynchronousStandbys[0]

		// A standby stalls only if there is new WAL, which no client can request once the port is blocked.
		session := s.master.SQL()
		writers.Go(func() { _, _ = session.Try(15*time.Second, writeWAL) })
		session.AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'PgSleep'", "1")
		dropMasterPort(s)
		var unprobed bool
		s.awaitState("the synchronous standby is silent, or the master is replaced", func(st *store.State) bool {
			master := st.Data.Master()
			if master.Spec.KeeperUID != s.master.UID {
				return true
			}
			flush := st.Keepers[s.master.UID].PostgresState.Stages.Flush(listed)
			silent := flush.Idle >= st.Data.Cluster.Spec.Settings().EffectiveSilenceTimeout()
			unprobed = silent && st.Proxies[s.Proxies[0].UID()].Probe.DB != master.UID
			return silent
		})

		s.AwaitNewMaster(waitTimeout, s.master)
		s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		if unprobed {
			s.writer.WantAll(t, s.Proxies[0].SQL())
			return
		}
		s.net.Heal()
		s.AwaitHealthy(waitTimeout, 3)
		s.AwaitSynchronous(waitTimeout)
	}
	t.Fatal("the proxy has probed each master before its standby stalled")
}

func startSite(t *testing.T, keepers int, more harness.Spec) *site {
	t.Helper()
	network.Require(t)
	options := harness.Options{Keepers: keepers}
	if keepers == 2 { // enough for the faults that need them
		options.BeforeStart = mountKeeperDisks(t, "keeper0", "keeper1")
	}
	return startSiteIn(t, network.New(t), options, more)
}

func asynchronous() harness.Spec { return harness.Spec{"synchronousReplication": false} }

// startSiteIn completes the options, and starts a cluster with default timings.
func startSiteIn(t *testing.T, net *network.Network, options harness.Options, more harness.Spec) *site {
	t.Helper()
	options.Proxies = 1
	options.Place = net.Place
	options.Flags = []string{"--store-timeout=5s"}
	options.Spec = harness.Spec{"initMode": "new", "pgParameters": harness.Parameters(nil)}
	maps.Copy(options.Spec, more)
	c := harness.Start(t, options)

	master, _ := c.Roles()
	s := &site{Cluster: c, t: t, net: net, master: master, standby: c.SyncStandby()}
	s.writer = harness.StartWriter(c.Proxies[0].SQL())
	s.writer.Throttle(10 * time.Millisecond)
	s.writer.AwaitRows(t, waitTimeout, 20)
	s.awaitState("the proxy has probed the master, and has a short lease", func(st *store.State) bool {
		info := st.Proxies[c.Proxies[0].UID()]
		return info.Probe.Result == cluster.ProbeAdmitted && info.LeaseMode == cluster.LeaseShort
	})
	return s
}

func loseStandby(s *site) time.Time {
	s.partition(s.master.UID, s.standby.UID)
	return time.Now()
}

func loseStandbyAndProxy(s *site) time.Time {
	at := loseStandby(s)
	s.awaitState("the standby has lost the master", func(st *store.State) bool {
		return st.Keepers[s.standby.UID].Unreachable != ""
	})
	s.partition(s.Proxies[0].Name, "store")
	harness.WantSameMaster(s.t, s.Cluster, beyondFailInterval)
	return at
}

func loseSpareAndStore(s *site) time.Time {
	s.spare().KillBoth()
	s.awaitState("the proxy has a long lease", func(st *store.State) bool {
		return st.Proxies[s.Proxies[0].UID()].LeaseMode == cluster.LeaseNotGranted
	})

	at := time.Now()
	s.partition(s.master.UID, "store")
	s.awaitState("the master's keeper is silent", func(st *store.State) bool {
		return !st.Data.Keepers[s.master.UID].Status.Healthy
	})
	harness.Consistently(s.t, beyondFailInterval/2, "the route stays", func() (string, bool) {
		cd := s.Data()
		return harness.Summary(cd), cd.IsMasterRouted()
	})
	return at
}

func loseStoreWhileIdle(s *site) time.Time {
	s.writer.Stop()
	s.partition(s.master.UID, "store")
	s.partition(s.Proxies[0].Name, "store")
	harness.WantSameMaster(s.t, s.Cluster, beyondFailInterval*3/2)

	s.writer = harness.StartWriterFrom(100_000_000, s.Proxies[0].SQL())
	return time.Now()
}

// loseStandbyAndStoreWhileIdle leaves one piece of evidence: what the proxy tells the standby's keeper.
func loseStandbyAndStoreWhileIdle(s *site) time.Time {
	s.partition(s.Proxies[0].Name, "store")
	s.awaitState("the proxy is silent", func(st *store.State) bool { return len(st.Data.Proxy.Spec.EnabledProxies) == 0 })
	loseStandby(s)
	s.writer.Stop()
	s.partition(s.master.UID, "store")
	harness.WantSameMaster(s.t, s.Cluster, beyondFailInterval)

	s.writer = harness.StartWriterFrom(100_000_000, s.Proxies[0].SQL())
	return time.Now()
}

func loseStoreWithoutSentinel(s *site) time.Time {
	at := time.Now()
	for _, sentinel := range s.Sentinels {
		sentinel.Stop()
	}
	s.partition(s.master.UID, "store")
	s.awaitState("the info of the master's keeper has expired", func(st *store.State) bool {
		_, present := st.Keepers[s.master.UID]
		return !present
	})

	s.Sentinels[0].Start()
	harness.WantSameMaster(s.t, s.Cluster, beyondFailInterval)
	return at
}

func pauseMaster(s *site) time.Time {
	at := time.Now()
	s.master.Freeze()
	s.awaitState("a suspicion is confirmed", func(st *store.State) bool {
		_, _, confirmed := st.ConfirmedSuspicion()
		return confirmed
	})
	harness.WantSameMaster(s.t, s.Cluster, 2*time.Second)
	s.master.Resume()
	return at
}

func crashStandbyWithoutStore(s *site) time.Time {
	s.Server.Freeze()
	at, postmaster := time.Now(), s.standby.Postmaster()
	s.standby.SignalServer("checkpointer", unix.SIGKILL)
	harness.Await(s.t, waitTimeout, "the standby runs again", func() (string, bool) {
		recovering, err := s.standby.SQL().Try(time.Second, "select pg_is_in_recovery()")
		return fmt.Sprint(recovering, err), recovering == "true" && s.standby.Postmaster() != postmaster
	})
	return at
}

func dropMasterPort(s *site) time.Time {
	s.net.Host(s.master.UID).Drop(s.master.Port)
	return time.Now()
}

// loseProxy also makes the master write WAL that no client of the proxy causes.
func loseProxy(s *site) time.Time {
	harness.StartWriterOfExistingTable(100_000_000, s.master.SQL()).Throttle(100 * time.Millisecond)
	s.partition(s.master.UID, s.Proxies[0].Name)
	return time.Now()
}

func crashAfterWrites(s *site) time.Time { return s.crashAfterWrites(s.standby, s.spare()) }

// crashAfterWrites kills the master's PostgreSQL when it has much WAL to recover, and the standbys have that.
func (s *site) crashAfterWrites(standbys ...*harness.Keeper) time.Time {
	s.master.SQL().Load("create table big (n int primary key); insert into big select generate_series(1, 1000000)")
	s.AwaitCaughtUp(waitTimeout, s.master, standbys...)
	at := time.Now()
	s.master.KillPostgres()
	return at
}

// awaitRecoveryInPlace waits until the crash has lasted long enough for a failover, and the sentinel has made none.
func (s *site) awaitRecoveryInPlace() {
	s.Sentinels[0].AwaitLog(waitTimeout, 0, string(judge.NoBetterSuccessor))
}

func crashWithUnreachableStandby(s *site) time.Time {
	s.partition(s.standby.UID, s.Proxies[0].Name)
	s.awaitState("the proxy gets no grant from the standby", func(st *store.State) bool {
		return slices.Contains(st.Proxies[s.Proxies[0].UID()].Withheld, s.standby.UID)
	})
	at := crashAfterWrites(s)
	s.awaitRecoveryInPlace()
	return at
}

func crashWithLaggingSpare(s *site) time.Time {
	s.net.Host(s.spare().UID).LimitRate(1, s.master.Port, s.standby.Port)
	at := s.crashAfterWrites(s.standby)
	s.awaitRecoveryInPlace()
	return at
}

// loseProxyAfterCrash makes the master unreachable during the cooldown that a crash has started.
func loseProxyAfterCrash(s *site) time.Time {
	crashAfterWrites(s)
	s.master = s.AwaitNewMaster(waitTimeout, s.master)
	s.AwaitHealthy(2*waitTimeout, 3)
	s.AwaitSynchronous(waitTimeout)
	if !s.Data().Cluster.Status.InCooldown(cluster.CooldownCrashes, time.Now()) {
		s.t.Fatal("the crash has started no cooldown")
	}

	s.partition(s.master.UID, s.Proxies[0].Name)
	return time.Now()
}

// killDespiteForgedService poses as a proxy that has lost the store and is served by the master, until the test ends.
func killDespiteForgedService(s *site) time.Time {
	cd := s.Data()
	request := cluster.GrantRequest{
		ClusterUID: cd.Cluster.UID, Proxy: "forged", Master: cd.RoutedDB(), DBs: cluster.SortedKeys(cd.DBs), Serving: true,
	}
	var forger sync.WaitGroup
	s.t.Cleanup(forger.Wait)
	forger.Go(func() {
		client := peer.NewClient(peer.DialTLS, cd.Keepers[s.standby.UID].Status.Peer)
		defer client.Close()
		for ctx := s.t.Context(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			_, _ = client.RequestGrant(ctx, request) // the keeper's report shows the result
		}
	})
	s.awaitState("the standby's keeper reports the claim", func(st *store.State) bool {
		return slices.Contains(st.Keepers[s.standby.UID].ServingProxies, request.Proxy)
	})

	s.writer.Stop() // the failover could lose an asynchronous commit
	s.AwaitCaughtUp(waitTimeout, s.master, s.standby)
	at := time.Now()
	s.master.KillBoth()
	s.AwaitNewMaster(waitTimeout, s.master)
	s.writer.WantAll(s.t, s.Proxies[0].SQL())
	s.writer = harness.StartWriterFrom(100_000_000, s.Proxies[0].SQL())
	return at
}

// crashRepeatedly kills a process of the master 4 s after each recovery, until a second master has reported that.
func crashRepeatedly(s *site) time.Time {
	at := time.Now()
	harness.Await(s.t, 4*waitTimeout, "the second master reports its crashes", func() (string, bool) {
		s.writer.AwaitRowsSince(s.t, waitTimeout, time.Now(), 1)
		time.Sleep(4 * time.Second)
		st, err := s.Store.State(s.t.Context())
		if err != nil || st.Switchover != nil {
			return "a switchover is in progress", false
		}

		uid := st.Data.Master().Spec.KeeperUID
		if uid != s.master.UID && st.Keepers[uid].PostgresState.Crashes > cluster.RepeatedCrashes {
			return "", true
		}
		master := s.Keepers[slices.IndexFunc(s.Keepers, func(k *harness.Keeper) bool { return k.UID == uid })]
		master.SignalServer("checkpointer", unix.SIGKILL)
		return uid + " is the master", false
	})

	out, _, _ := s.RunCtl("", "status", "--format", "json-v2")
	for _, want := range []string{string(event.RepeatedCrashes), "cooldowns"} {
		if !strings.Contains(out, want) {
			s.t.Errorf("the status lacks %s: %s", want, out)
		}
	}
	return at
}

func fillMasterDisk(s *site) time.Time {
	fill(s.t, filepath.Join(s.master.DataDir, "ballast"))
	return time.Now()
}
