package main

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/harness"
	"stolon/tests/network"
	"stolon/tests/servers"
)

type fault struct {
	// inject starts the fault and returns a function that ends it. master is the index of the host with
	// the master, the leading sentinel and the store's leader.
	inject func(s *site, master int) (repair func())
	// lasting makes the fault last for -duration even while commits succeed.
	lasting bool
	// electsStoreLeader means that the store must elect another leader, which is measured too.
	electsStoreLeader bool
	// settle is how long the cluster must have been healthy before the fault.
	settle time.Duration
}

// stallCooldown is how long a standby that has stalled is not chosen as a replacement (doc/protocol.md S16).
const stallCooldown = 10 * time.Second

var faults = map[string]fault{
	// The master's host loses its network, with the leading sentinel and the store's leader on it.
	"host": {electsStoreLeader: true, inject: func(s *site, master int) func() {
		s.hosts[master].Unplug()
		return s.hosts[master].Plug
	}},

	// The host of the synchronous standby loses its network.
	"standby": {settle: stallCooldown, inject: func(s *site, _ int) func() {
		host := s.syncStandbyHost()
		host.Unplug()
		return host.Plug
	}},

	// The WAL receiver of the synchronous standby is frozen.
	"receiver": {settle: stallCooldown, inject: func(s *site, _ int) func() {
		standby := s.stolon().SyncStandby()
		if len(standby.SignalServer("walreceiver", unix.SIGSTOP)) == 0 {
			s.t.Fatalf("%s has no WAL receiver", standby.UID)
		}
		return func() { standby.SignalServer("walreceiver", unix.SIGCONT) }
	}},

	// The packets from the synchronous standby to the master's PostgreSQL are dropped.
	"replication": {settle: stallCooldown, inject: func(s *site, master int) func() {
		s.hosts[master].DropFrom(s.syncStandbyHost(), s.stolon().Keepers[master].Port)
		return s.network.Heal
	}},

	// The master's keeper reaches the store, but nothing reaches PostgreSQL's port.
	"port": {inject: func(s *site, master int) func() {
		s.hosts[master].Drop(s.stolon().Keepers[master].Port)
		return s.network.Heal
	}},

	// All members of the store are frozen.
	"store": {lasting: true, inject: func(s *site, _ int) func() {
		for _, m := range s.members {
			m.Freeze()
		}
		return func() {
			for _, m := range s.members {
				m.Resume()
			}
		}
	}},

	// All keepers are frozen while PostgreSQL keeps serving.
	"keepers": {lasting: true, inject: func(s *site, _ int) func() {
		for _, k := range s.stolon().Keepers {
			k.Process.Freeze()
		}
		return func() {
			for _, k := range s.stolon().Keepers {
				k.Process.Resume()
			}
		}
	}},

	// The CPUs and the disk are saturated, and a client loads data in bulk. Set STOLON_TEST_SCRATCH to a
	// directory on a disk.
	"load": {lasting: true, inject: saturate},
}

// stolon returns the cluster, for the faults that other systems don't have.
func (s *site) stolon() *harness.Cluster {
	m, ok := s.manager.(stolonManager)
	if !ok {
		s.t.Fatalf("-system %s supports only the faults host, store and load", *systemName)
	}
	return m.Cluster
}

func (s *site) syncStandbyHost() *network.Host {
	c := s.stolon()
	return s.hosts[slices.Index(c.Keepers, c.SyncStandby())]
}

func saturate(s *site, _ int) (repair func()) {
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
