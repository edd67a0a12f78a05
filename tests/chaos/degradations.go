package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/mono"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// degradations leave a machine running and connected, but make it slow or let a part of it hang.
var degradations = []fault{
	{
		name: "slow-sync-standby", lasts: longFault, keepsMaster: true, anySystem: true, measuredByRate: true,
		inject: func(s *site) func() { return harness.Crawl(s.t, s.manager.walReceivers(s.syncStandbyHost)...) },
	},
	{name: "slow-disk-sync-standby", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		return s.slowDisk(s.syncStandby())
	}},
	{name: "lossy-sync-standby", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		s.network.AffectOnly(s.postgresPorts()...)
		s.hosts[s.syncStandbyHost].DropRandomly(25)
		return s.network.Heal
	}},
	{name: "drop-large-sync-standby", keepsMaster: true, inject: func(s *site) func() {
		return s.dropLargePackets(s.syncStandbyHost)
	}},

	{name: "slow-master-process", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		pids := append(s.master().ServerProcesses(""), s.master().Postmaster(), s.master().PID())
		return harness.Crawl(s.t, pids[rand.N(len(pids))])
	}},
	{name: "slow-disk-master", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		return s.slowDisk(s.master())
	}},
	{name: "lossy-master", lasts: longFault, keepsMaster: true, inject: func(s *site) func() {
		s.hosts[s.masterHost].DropRandomly(5)
		return s.network.Heal
	}},
	{name: "overload-master", lasts: longFault, keepsMaster: true, inject: overloadMaster},
	{name: "drop-large-master", inject: func(s *site) func() { return s.dropLargePackets(s.masterHost) }},
	{name: "stop-backend", inject: stopBackend},
}

func isDegradation(name string) bool {
	return slices.ContainsFunc(degradations, func(f fault) bool { return f.name == name })
}

// slowDisk adds 150 ms to each fsync of the keeper's PostgreSQL. Unlike a throttled device, strace needs no root, and
// also works on tmpfs.
func (s *site) slowDisk(k *harness.Keeper) (repair func()) {
	const calls = "fsync,fdatasync"
	args := []string{"strace", "-f", "-e", "trace=" + calls, "-e", "inject=" + calls + ":delay_enter=150ms"}
	for _, pid := range append(k.ServerProcesses(""), k.Postmaster()) {
		args = append(args, "-p", strconv.Itoa(pid))
	}
	tracer := servers.StartProgramAt(s.t, servers.Here, args...)
	harness.Await(s.t, fastLimit, "strace has attached to "+k.UID, func() (string, bool) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", k.Postmaster()))
		return fmt.Sprint(err), err == nil && !strings.Contains(string(status), "TracerPid:\t0\n")
	})
	return tracer.Stop
}

// dropLargePackets returns when the master has WAL that doesn't fit into the packets that pass. The store is not
// affected, because its leader would stay in office without being able to replicate.
func (s *site) dropLargePackets(host int) (repair func()) {
	writer := &session{connInfo: s.master().SQL().ConnInfo()}
	defer writer.close()
	s.runIn(writer, "set synchronous_commit = local") // the TLS handshake of a later login would not pass

	s.network.AffectOnly(s.postgresPorts()...)
	s.hosts[host].DropLarge(1400)
	s.runIn(writer, "select pg_logical_emit_message(true, 'large', repeat('x', 4000))")
	return s.network.Heal
}

// runIn is like session.run for statements that must succeed.
func (s *site) runIn(client *session, statements string) {
	if _, err := client.run(context.Background(), timeout, statements); err != nil {
		s.t.Fatalf("%s: %v", statements, err)
	}
}

// stopBackend stops a busy backend of the master at a random moment. It tries several moments, to find one at which the
// backend holds a lock that other commits need.
func stopBackend(s *site) (repair func()) {
	busy, other := &session{connInfo: s.master().SQL().ConnInfo()}, &session{connInfo: s.master().SQL().ConnInfo()}
	defer other.close()
	s.runIn(busy, "set synchronous_commit = off")
	s.runIn(other, "set synchronous_commit = local")
	backend, _ := os.FindProcess(int(busy.conn.PID())) // it doesn't fail on Unix
	signal := func(sig unix.Signal) {
		_ = backend.Signal(sig) // the keeper may have ended it
	}
	busy.conn.Exec(context.Background(), "do $$ begin loop perform txid_current(); commit; end loop; end $$")

	for range 100 {
		signal(unix.SIGCONT)
		time.Sleep(rand.N(time.Millisecond))
		signal(unix.SIGSTOP)
		const commit = "select pg_logical_emit_message(true, 'stop', '')"
		if _, err := other.run(context.Background(), 2*time.Second, commit); err != nil {
			break
		}
	}
	return func() {
		signal(unix.SIGTERM)
		signal(unix.SIGCONT)
		busy.close()
	}
}

// overloadMaster runs more computing sessions on the master than there are CPUs. Each logs in for every transaction.
func overloadMaster(s *site) (repair func()) {
	const maxSessions = 16 // the other clients need the rest of max_connections
	const transaction = "select txid_current(), count(md5(n::text)) from generate_series(1, 50000) n"
	master := s.master().SQL()
	ctx, cancel := context.WithCancel(context.Background())
	var sessions sync.WaitGroup
	for range min(4*runtime.NumCPU(), maxSessions) {
		sessions.Go(func() {
			for mono.Sleep(ctx, time.Millisecond) {
				_, _ = master.Try(readTimeout, transaction) // only the writers are judged
			}
		})
	}
	repair = both(cancel, sessions.Wait)
	s.t.Cleanup(repair)
	return repair
}
