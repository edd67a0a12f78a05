package main

import (
	"slices"

	"golang.org/x/sys/unix"
)

type fault struct {
	// inject starts the fault and returns a function that ends it. leader is the index of the host
	// with the master, the leading sentinel and etcd's leader.
	inject func(s *site, leader int) (repair func())
	// lasting makes the fault last for -duration even while commits succeed.
	lasting bool
}

var faults = map[string]fault{
	// The master's host loses its network, with the leading sentinel and etcd's leader on it.
	"host": {inject: func(s *site, leader int) func() {
		s.hosts[leader].Unplug()
		return s.hosts[leader].Plug
	}},

	// The host of the synchronous standby loses its network.
	"standby": {inject: func(s *site, _ int) func() {
		host := s.hosts[slices.Index(s.cluster.Keepers, s.cluster.SyncStandby())]
		host.Unplug()
		return host.Plug
	}},

	// The WAL receiver of the synchronous standby is frozen.
	"receiver": {inject: func(s *site, _ int) func() {
		standby := s.cluster.SyncStandby()
		if len(standby.SignalServer("walreceiver", unix.SIGSTOP)) == 0 {
			s.t.Fatalf("%s has no WAL receiver", standby.UID)
		}
		return func() { standby.SignalServer("walreceiver", unix.SIGCONT) }
	}},

	// The master's keeper reaches the store, but nothing reaches PostgreSQL's port.
	"port": {inject: func(s *site, leader int) func() {
		s.hosts[leader].Drop(s.cluster.Keepers[leader].Port)
		return s.network.Heal
	}},

	// All members of the store are frozen.
	"store": {lasting: true, inject: func(s *site, _ int) func() {
		for _, m := range s.cluster.Members {
			m.Freeze()
		}
		return func() {
			for _, m := range s.cluster.Members {
				m.Resume()
			}
		}
	}},

	// All keepers are frozen while PostgreSQL keeps serving.
	"keepers": {lasting: true, inject: func(s *site, _ int) func() {
		for _, k := range s.cluster.Keepers {
			k.Process.Freeze()
		}
		return func() {
			for _, k := range s.cluster.Keepers {
				k.Process.Resume()
			}
		}
	}},
}
