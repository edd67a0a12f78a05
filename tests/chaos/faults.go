package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A fault is a failure and its repair.
type fault struct {
	name string
	// prepare, which may be nil, creates the situation for the fault before a measurement begins. The function that it
	// returns is called after the repair.
	prepare func(*site) (end func())
	// inject starts the fault, and returns a function that ends it.
	inject func(*site) (repair func())
	// lasts is its duration. If that is 0, it lasts until clients commit again, and then for shortFault.
	lasts time.Duration
	// problem must appear in the status before the repair; "" for none.
	problem event.Code
	// keepsMaster means that a change of master is a violation.
	keepsMaster bool

	// kills selects the keeper process that it ends. It is nil if there is none.
	kills func(*site) *harness.Keeper
	// target is what it affects, if it can overlap with faults of other targets. Such a fault doesn't use the store.
	target string
	// electsStoreLeader means that the store must elect another leader, which is measured too.
	electsStoreLeader bool
	// anySystem means that it applies to Patroni too.
	anySystem bool
	// needsArchive excludes it from measurements, and benchmarkOnly limits it to them.
	needsArchive, benchmarkOnly bool
	// needsVolumes means that its site must have file systems whose power can be cut. It requires -disk.
	needsVolumes bool
	// countsAsCrash gives each of stolon's measurements a new cluster, because stolon treats a repeated crash differently.
	countsAsCrash bool
	// measuredByRate means that its result is the duration of the slowdown, instead of the longest pause.
	measuredByRate bool
}

const (
	// shortFault is how long most faults continue after commits have resumed, so that the repair doesn't interfere with
	// a failover.
	shortFault = 5 * time.Second
	// longFault exceeds failInterval, proxyTimeout, and the time for which failures of clients may go unreported.
	longFault = 25 * time.Second
	// hangFile makes restore_command hang while it exists in the archive.
	hangFile = "hang"
)

func allFaults() []fault {
	return slices.Concat(processFaults, networkFaults, serviceFaults, degradations, []fault{powerCut})
}

func noRepair() {}

// restoreCommand returns a restore_command that obeys hangFile.
func restoreCommand(archive harness.Archive) string {
	return fmt.Sprintf("while test -e %s; do sleep 1; done; %s", archive.Path(hangFile), archive.RestoreCommand())
}

// processFaults kill, stop and freeze processes.
var processFaults = []fault{
	{name: "switchover", anySystem: true, inject: func(s *site) func() {
		s.manager.switchover()
		return noRepair
	}},
	{name: "failkeeper", inject: func(s *site) func() {
		s.Ctl("failkeeper", s.master().UID)
		return noRepair
	}},
	{name: "kill-master", target: "master", kills: (*site).master, anySystem: true, inject: func(s *site) func() {
		return s.manager.kill(s.masterHost)
	}},
	{name: "kill-master-postgres", target: "master", anySystem: true, countsAsCrash: true, inject: func(s *site) func() {
		s.manager.killPostgres(s.masterHost)
		return noRepair
	}},
	{name: "kill-master-keeper", target: "master", kills: (*site).master, inject: func(s *site) func() {
		s.master().Kill()
		return s.master().Start
	}},
	{name: "stop-master", target: "master", kills: (*site).master, inject: func(s *site) func() {
		s.master().Stop()
		return s.master().Start
	}},
	{name: "freeze-master", target: "master", inject: func(s *site) func() { return freeze(s.master()) }},
	{
		name: "kill-sync-standby", target: "standby", kills: (*site).syncStandby, keepsMaster: true,
		inject: func(s *site) func() { return kill(s.syncStandby()) },
	},
	{name: "freeze-sync-standby", target: "standby", keepsMaster: true, inject: func(s *site) func() {
		return freeze(s.syncStandby())
	}},
	{name: "freeze-both-standbys", target: "standby", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		return freeze(s.standbys()...)
	}},
	{name: "freeze-wal-receiver", keepsMaster: true, inject: func(s *site) func() {
		standby := s.syncStandby()
		if len(standby.SignalServer("walreceiver", unix.SIGSTOP)) == 0 {
			s.t.Fatalf("%s has no WAL receiver", standby.UID)
		}
		return func() { standby.SignalServer("walreceiver", unix.SIGCONT) }
	}},
	// It lasts less than failInterval.
	{name: "freeze-all-keepers", lasts: 12 * time.Second, keepsMaster: true, inject: func(s *site) func() {
		keepers := []*harness.Process{s.master().Process}
		for _, k := range s.standbys() {
			keepers = append(keepers, k.Process)
		}
		return freeze(keepers...)
	}},
	{name: "kill-sentinel-and-proxy", target: "sentinel", keepsMaster: true, inject: func(s *site) func() {
		sentinel, proxy := s.leader, s.Proxies[longLived+1]
		if sentinel == s.Sentinels[longLived] {
			sentinel = s.Sentinels[longLived+1]
		}
		sentinel.Kill()
		proxy.Kill()
		return func() {
			proxy.Start()
			sentinel.Start()
		}
	}},
	{
		name: "freeze-leading-sentinel", target: "sentinel", lasts: longFault, keepsMaster: true,
		inject: func(s *site) func() { return freeze(s.leader) },
	},
	{name: "freeze-proxy", target: "proxy", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		return freeze(s.Proxies[longLived+2])
	}},
	{
		name: "kill-store-member", target: "store", problem: event.StoreMemberSilent, keepsMaster: true,
		lasts: 30 * time.Second, // the interval at which sentinels query the members
		inject: func(s *site) func() {
			s.storeLeader.Kill()
			return s.storeLeader.Restart
		},
	},
	{
		name: "freeze-store", target: "store", lasts: longFault, keepsMaster: true, anySystem: true,
		inject: func(s *site) func() { return freeze(s.members...) },
	},
}

// networkFaults drop packets.
var networkFaults = []fault{
	{name: "silent-master", target: "master", electsStoreLeader: true, anySystem: true, inject: func(s *site) func() {
		s.hosts[s.masterHost].Unplug()
		return s.hosts[s.masterHost].Plug
	}},
	{name: "silent-sync-standby", target: "standby", keepsMaster: true, inject: func(s *site) func() {
		s.hosts[s.syncStandbyHost].Unplug()
		return s.hosts[s.syncStandbyHost].Plug
	}},
	{name: "drop-replication", target: "standby", keepsMaster: true, inject: func(s *site) func() {
		s.hosts[s.masterHost].DropFrom(s.hosts[s.syncStandbyHost], s.master().Port)
		return s.network.Heal
	}},
	// The master's keeper reaches the store, but nothing reaches PostgreSQL's port.
	{name: "drop-master-port", target: "master", inject: func(s *site) func() {
		s.hosts[s.masterHost].Drop(s.master().Port)
		return s.network.Heal
	}},
}

// serviceFaults impair logins, replay or the archive while all processes are alive and connected.
var serviceFaults = []fault{
	{name: "reader-kill-master", kills: (*site).master, inject: func(s *site) func() {
		s.blockReplay(s.spare())
		return kill(s.master())
	}},
	{name: "reader-switchover", inject: func(s *site) func() {
		s.blockReplay(s.spare())
		s.manager.switchover()
		return noRepair
	}},
	{name: "raise-max-connections", inject: raiseMaxConnections},
	{name: "delete-shared-memory", inject: func(s *site) func() {
		loginsNeedIt := strings.HasPrefix(s.master().SQL().Query("show server_version"), "15.")
		s.master().DeleteSharedMemory()
		if loginsNeedIt && s.master().SQL().Connect(timeout) == nil {
			s.t.Fatalf("a login works without the shared memory")
		}
		s.Proxies[longLived].SQL().AwaitQuery(timeout, "select 1", "1")
		return noRepair
	}},
	{name: "full-kill-sync-standby", kills: (*site).syncStandby, keepsMaster: true, inject: func(s *site) func() {
		return both(s.master().SQL().ExhaustConnections(), kill(s.syncStandby()))
	}},
	{name: "stall-logins", lasts: longFault, problem: event.LoginsFail, keepsMaster: true, inject: func(s *site) func() {
		return s.master().SQL().StallLogins()
	}},
	{name: "hang-restore-kill-master", kills: (*site).master, needsArchive: true, inject: func(s *site) func() {
		if err := os.WriteFile(s.archive.Path(hangFile), nil, 0o600); err != nil {
			s.t.Fatal(err)
		}
		return both(kill(s.master()), func() { os.Remove(s.archive.Path(hangFile)) })
	}},
	{
		name: "backlog-kill-master", kills: (*site).master, inject: killMasterWithBacklog,
		// With asynchronous replication, no commit needs the spare, so its keeper doesn't end the pause.
		prepare: func(s *site) func() { return s.resumeReplay },
	},
	{name: "fail-archive-kill-master", kills: (*site).master, needsArchive: true, inject: func(s *site) func() {
		s.archive.SetWritable(false)
		s.master().SQL().Query("select pg_switch_wal()")
		return both(kill(s.master()), func() { s.archive.SetWritable(true) })
	}},
	{name: "expire-certificate", problem: event.CertificateExpires, keepsMaster: true, inject: func(s *site) func() {
		cert, key := certs.New(s.t, s.t.TempDir(), "authority").SignUntil("server", time.Now().Add(-time.Hour))
		s.Patch(fmt.Sprintf(`{"pgParameters": {"ssl": "on", "ssl_cert_file": %q, "ssl_key_file": %q}}`, cert, key))
		return func() { s.Patch(`{"pgParameters": {"ssl": null, "ssl_cert_file": null, "ssl_key_file": null}}`) }
	}},
	// The CPUs and the disk are saturated, and a client loads data in bulk. Set STOLON_TEST_SCRATCH to a directory on a
	// disk.
	{name: "saturate", lasts: longFault, anySystem: true, benchmarkOnly: true, inject: saturate},
	{name: "bulk-kill-master", benchmarkOnly: true, prepare: startBulkLoad, inject: func(s *site) func() {
		defer s.pauseWriters(false)
		return kill(s.master())
	}},
	{name: "boundary-kill-master", benchmarkOnly: true, prepare: loadUpToBoundary, inject: func(s *site) func() {
		defer s.pauseWriters(false)
		s.master().Kill()
		s.master().KillAllOfPostgres()
		return s.master().Start
	}},
	{
		name: "lagging-switchover", benchmarkOnly: true,
		prepare: func(s *site) func() {
			undo := s.slowLink(s.spare())
			s.writeWAL(s.master().SQL(), 80)
			return undo
		},
		inject: func(s *site) func() {
			s.manager.switchover()
			return noRepair
		},
	},
}

// outlast waits until an injected fault is due for its repair.
func (s *site) outlast(f fault) {
	if f.lasts > 0 {
		time.Sleep(f.lasts)
	} else {
		s.awaitCommits()
		time.Sleep(shortFault)
	}
	if f.problem != "" {
		s.awaitProblem(harness.MaxUnreportedOutage, f.problem)
	}
}

// kill kills a keeper and its instance.
func kill(k *harness.Keeper) (repair func()) {
	k.KillBoth()
	return k.Start
}

func both(first, second func()) func() {
	return func() {
		first()
		second()
	}
}

type freezer interface {
	Freeze()
	Resume()
}

func freeze[T freezer](processes ...T) (resume func()) {
	for _, p := range processes {
		p.Freeze()
	}
	return func() {
		for _, p := range processes {
			p.Resume()
		}
	}
}

// blockReplay makes the standby's replay wait for a transaction, which only stolon will end.
func (s *site) blockReplay(standby *harness.Keeper) {
	table := fmt.Sprint("locked", time.Now().Unix())
	s.master().SQL().Query("create table " + table + " ()")
	standby.SQL().AwaitQuery(timeout, "select count(*) from "+table, "0")
	standby.SQL().Hold("begin; select count(*) from " + table)
	s.master().SQL().Query("drop table " + table)
	const startupWaitEvent = "select wait_event from pg_stat_activity where backend_type = 'startup'"
	standby.SQL().AwaitQuery(timeout, startupWaitEvent, "relation")
}

// killMasterWithBacklog kills the master when each standby is paused with 96 MB of WAL to replay.
func killMasterWithBacklog(s *site) (repair func()) {
	for _, k := range s.standbys() {
		k.SQL().Query("select pg_wal_replay_pause()")
	}
	// With remote_apply these commits would wait until a keeper has resumed the replay, and leave no backlog.
	for range 6 {
		s.master().SQL().Query("set synchronous_commit = on; " +
			"select pg_logical_emit_message(true, 'soak', repeat('x', 16 << 20))")
	}
	return kill(s.master())
}

// resumeReplay resumes the replay of the instances that were standbys before the fault, and still are.
func (s *site) resumeReplay() {
	for _, k := range s.standbys() {
		k.SQL().AwaitQuery(timeout, "select pg_wal_replay_resume() where pg_is_in_recovery()", "")
	}
}

// slowLink lets the standby receive 1 MB of WAL per second, from any instance.
func (s *site) slowLink(standby *harness.Keeper) (undo func()) {
	return s.hosts[slices.Index(s.Keepers, standby)].LimitRate(1, s.postgresPorts()...)
}

func (s *site) postgresPorts() (ports []string) {
	for _, k := range s.Keepers {
		ports = append(ports, k.Port)
	}
	return ports
}

// writeWAL writes that many MB of WAL, and no data.
func (s *site) writeWAL(server harness.Server, megabytes int) {
	const statement = "select pg_logical_emit_message(true, 'lag', repeat('x', 1 << 20)) from generate_series(1, %d)"
	if _, err := server.Try(timeout, fmt.Sprintf(statement, megabytes)); err != nil {
		s.t.Fatalf("write %d MB of WAL: %v", megabytes, err)
	}
}

// startBulkLoad pauses the writers, so that no commit flushes the WAL, and returns at a random moment of a COPY.
func startBulkLoad(s *site) (end func()) {
	master := s.master().SQL()
	master.Query("drop table if exists bulk; " + createBulkTable)
	begin := master.Query("select pg_current_wal_lsn()")
	s.pauseWriters(true)

	var load sync.WaitGroup
	load.Go(func() { _, _ = master.Try(timeout, copyRows(250_000)) }) // the fault ends it
	hasWritten := fmt.Sprintf("select pg_current_wal_lsn() - '%s' > %d", begin, 8<<20+rand.N(32<<20))
	master.AwaitQuery(timeout, hasWritten, "true")
	return load.Wait
}

// loadUpToBoundary pauses the writers, and returns after a COPY, when the standbys' WAL ends at a segment boundary,
// inside a record. That is the worst moment for a crash (protocol.md K25).
func loadUpToBoundary(s *site) (end func()) {
	master := s.master()
	master.SQL().Query("drop table if exists bulk; " + createBulkTable)
	s.pauseWriters(true)
	if _, err := master.SQL().Try(timeout, copyRows(250_000)); err != nil {
		s.t.Fatal(err)
	}

	boundary := master.FlushIntoRecord(timeout, 24<<20)
	for _, k := range s.standbys() {
		k.SQL().AwaitQuery(timeout, fmt.Sprintf(
			"select pg_last_wal_receive_lsn() = '%s' and pg_last_wal_replay_lsn() < '%[1]s'", boundary), "true")
	}
	return noRepair
}

// raiseMaxConnections makes the master start with a limit above that of the standbys, which pauses their replay.
func raiseMaxConnections(s *site) (repair func()) {
	master := s.master()
	limit := master.SQL().Query("select current_setting('max_connections')::int + 1")
	s.Patch(fmt.Sprintf(`{"pgParameters": {"max_connections": %q}}`, limit))
	for _, k := range s.Keepers {
		k.SQL().AwaitQuery(timeout, "select name from pg_settings where pending_restart", "max_connections")
	}

	master.KillPostgres()
	s.awaitCommits()
	s.awaitHealthy()
	s.recordRoles()
	s.AwaitCaughtUp(timeout, s.master(), s.standbys()...)

	// After a failover the limit is still pending on the new master.
	s.Ctl("restart", "--pending", "--yes")
	return noRepair
}

func saturate(s *site) (repair func()) {
	var loops []*servers.Program
	for range *busyLoops {
		loops = append(loops, servers.StartProgramAt(s.t, servers.Here, "sh", "-c", "while :; do :; done"))
	}

	path := filepath.Join(s.t.TempDir(), "load")
	block := make([]byte, 64<<20)
	stopWriting := repeat(0, func() {
		if err := writeSynced(path, block); err != nil {
			s.t.Errorf("saturate the disk: %v", err)
		}
	})

	const bulkLoad = `create table if not exists bulk (n int, filler text); truncate bulk;
		insert into bulk select n, repeat('x', 1000) from generate_series(1, 100000) n`
	stopLoading := repeat(0, func() {
		if _, err := s.manager.proxies()[0].Try(timeout, bulkLoad); err != nil {
			s.t.Logf("%s bulk load: %v", time.Now().Format(time.TimeOnly), err)
			time.Sleep(time.Second)
		}
	})

	return func() {
		stopLoading()
		stopWriting()
		for _, loop := range loops {
			loop.Kill()
		}
	}
}

func writeSynced(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Write(data)
	return err
}
