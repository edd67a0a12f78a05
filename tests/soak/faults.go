package main

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/tests/certs"
	"stolon/tests/harness"
	"stolon/tests/servers"
)

// A fault is a failure and its repair.
type fault struct {
	name string
	// run injects the fault, lets it last, and repairs it. The repair is deferred, so it also follows a violation.
	run func(*site)
	// kills selects the keeper process that run kills. It is nil if there is none.
	kills func(*site) *harness.Keeper
	// keepsMaster means that a change of master is a violation.
	keepsMaster bool
}

const (
	// shortFault is how long most faults last, counted from the next commit if they interrupt commits.
	shortFault = 5 * time.Second
	// longFault exceeds failInterval, proxyTimeout, and the time for which failures of clients may go unreported.
	longFault = 25 * time.Second
	// hangFile makes restore_command hang while it exists in the archive.
	hangFile = "hang"
)

// processFaults kill, stop and freeze processes.
var processFaults = []fault{
	{name: "switchover", run: func(s *site) { s.Ctl("switchover", "--yes") }},
	{name: "kill-master", kills: (*site).master, run: func(s *site) { s.kill(s.master()) }},
	{name: "kill-sync-standby", kills: (*site).SyncStandby, keepsMaster: true, run: func(s *site) {
		s.kill(s.SyncStandby())
	}},
	{name: "kill-master-postgres", run: func(s *site) {
		s.master().KillPostgres()
		s.outlast()
	}},
	{name: "kill-master-keeper", kills: (*site).master, run: func(s *site) {
		master := s.master()
		master.Kill()
		defer master.Start()
		s.outlast()
	}},
	{name: "kill-sentinel-and-proxy", keepsMaster: true, run: func(s *site) {
		sentinel, proxy := s.Leader(), s.Proxies[longLived+1]
		if sentinel == s.Sentinels[longLived] {
			sentinel = s.Sentinels[longLived+1]
		}
		sentinel.Kill()
		defer sentinel.Start()
		proxy.Kill()
		defer proxy.Start()
		s.outlast()
	}},
	{name: "kill-etcd-leader", keepsMaster: true, run: func(s *site) {
		member := servers.EtcdLeader(s.t, s.Members)
		member.Kill()
		defer member.Restart()
		s.awaitProblem(timeout, event.StoreMemberSilent)
	}},
	{name: "freeze-master", run: func(s *site) {
		defer freeze(s.master())()
		s.outlast()
	}},
	{name: "freeze-both-standbys", keepsMaster: true, run: func(s *site) {
		defer freeze(s.standbys()...)()
		time.Sleep(longFault)
	}},
	{name: "freeze-all-keepers", keepsMaster: true, run: func(s *site) {
		defer freeze(s.Keepers[0].Process, s.Keepers[1].Process, s.Keepers[2].Process)()
		time.Sleep(12 * time.Second) // less than failInterval
	}},
	{name: "freeze-leading-sentinel", keepsMaster: true, run: func(s *site) {
		defer freeze(s.Leader())()
		time.Sleep(longFault)
	}},
	{name: "freeze-store", keepsMaster: true, run: func(s *site) {
		defer freeze(s.Members...)()
		time.Sleep(longFault)
	}},
	{name: "freeze-wal-receiver", keepsMaster: true, run: func(s *site) {
		standby := s.SyncStandby()
		if len(standby.SignalServer("walreceiver", unix.SIGSTOP)) == 0 {
			s.t.Fatalf("%s has no WAL receiver", standby.UID)
		}
		defer standby.SignalServer("walreceiver", unix.SIGCONT)
		s.outlast()
	}},
}

// networkFaults drop packets.
var networkFaults = []fault{
	{name: "silent-master", run: func(s *site) { s.unplug(s.master()) }},
	{name: "silent-sync-standby", keepsMaster: true, run: func(s *site) { s.unplug(s.SyncStandby()) }},
	{name: "drop-replication", keepsMaster: true, run: func(s *site) {
		master := s.master()
		s.hostOf(master).DropFrom(s.hostOf(s.SyncStandby()), master.Port)
		defer s.network.Heal()
		s.outlast()
	}},
	{name: "drop-master-port", run: func(s *site) {
		master := s.master()
		s.hostOf(master).Drop(master.Port)
		defer s.network.Heal()
		s.outlast()
	}},
}

// serviceFaults impair logins, replay or the archive while all processes are alive and connected.
var serviceFaults = []fault{
	{name: "reader-kill-master", kills: (*site).master, run: func(s *site) {
		s.blockReplay(s.spare())
		s.kill(s.master())
	}},
	{name: "reader-switchover", run: func(s *site) {
		s.blockReplay(s.spare())
		s.Ctl("switchover", "--yes")
	}},
	{name: "raise-max-connections", run: raiseMaxConnections},
	{name: "delete-shared-memory", run: func(s *site) {
		master := s.master()
		master.DeleteSharedMemory()
		if master.SQL().Connect(timeout) == nil {
			s.t.Fatalf("a login works without the shared memory; this fault needs PostgreSQL 15")
		}
		s.Proxies[longLived].SQL().AwaitQuery(timeout, "select 1", "1")
	}},
	{name: "full-kill-sync-standby", kills: (*site).SyncStandby, keepsMaster: true, run: func(s *site) {
		defer s.master().SQL().ExhaustConnections()()
		s.kill(s.SyncStandby())
	}},
	{name: "stall-logins", keepsMaster: true, run: func(s *site) {
		defer s.master().SQL().StallLogins()()
		time.Sleep(longFault)
		s.awaitProblem(0, event.LoginsFail)
	}},
	{name: "hang-restore-kill-master", kills: (*site).master, run: func(s *site) {
		if err := os.WriteFile(s.archive.Path(hangFile), nil, 0o600); err != nil {
			s.t.Fatal(err)
		}
		defer os.Remove(s.archive.Path(hangFile))
		s.kill(s.master())
	}},
	{name: "backlog-kill-master", kills: (*site).master, run: func(s *site) {
		master := s.master()
		for _, k := range s.standbys() {
			k.SQL().Query("select pg_wal_replay_pause()")
		}
		for range 6 {
			master.SQL().Query("select pg_logical_emit_message(true, 'soak', repeat('x', 16 << 20))")
		}
		s.kill(master)
	}},
	{name: "fail-archive-kill-master", kills: (*site).master, run: func(s *site) {
		s.archive.SetWritable(false)
		defer s.archive.SetWritable(true)
		s.master().SQL().Query("select pg_switch_wal()")
		s.kill(s.master())
	}},
	{name: "expire-certificate", keepsMaster: true, run: func(s *site) {
		cert, key := certs.New(s.t, s.t.TempDir(), "authority").SignUntil("server", time.Now().Add(-time.Hour))
		s.Patch(fmt.Sprintf(`{"pgParameters": {"ssl": "on", "ssl_cert_file": %q, "ssl_key_file": %q}}`, cert, key))
		defer s.Patch(`{"pgParameters": {"ssl": null, "ssl_cert_file": null, "ssl_key_file": null}}`)
		s.awaitProblem(harness.MaxUnreportedOutage, event.CertificateExpires)
	}},
}

// outlast waits until clients commit despite the fault, and a little longer.
func (s *site) outlast() {
	s.awaitCommits()
	time.Sleep(shortFault)
}

// kill kills a keeper and its instance, and starts the keeper again when clients commit.
func (s *site) kill(k *harness.Keeper) {
	defer k.Start()
	k.KillBoth()
	s.outlast()
}

// unplug disconnects the keeper's host until clients commit.
func (s *site) unplug(k *harness.Keeper) {
	s.hostOf(k).Unplug()
	defer s.hostOf(k).Plug()
	s.outlast()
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

// raiseMaxConnections makes the master start with a limit above that of the standbys, which pauses their replay.
func raiseMaxConnections(s *site) {
	master := s.master()
	limit := master.SQL().Query("select current_setting('max_connections')::int + 1")
	s.Patch(fmt.Sprintf(`{"pgParameters": {"max_connections": %q}}`, limit))
	for _, k := range s.Keepers {
		k.SQL().AwaitQuery(timeout, "select name from pg_settings where pending_restart", "max_connections")
	}

	master.KillPostgres()
	s.awaitCommits()
	s.awaitHealthy()
	s.AwaitCaughtUp(timeout, s.master(), s.standbys()...)

	// After a failover the limit is still pending on the new master.
	s.Ctl("restart", "--pending", "--yes")
}
