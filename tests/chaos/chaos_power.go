package main

import (
	"fmt"
	"slices"

	"stolon/tests/lib/powercut"
)

// addVolumes gives each host a file system for its keeper and its member of the store.
func (cl *chaosCluster) addVolumes() {
	for i, host := range cl.hosts {
		cl.machines = append(cl.machines, powercut.NewHost(cl.t, host))
		cl.places[i].Volume = cl.newVolume(i)
	}
}

// newVolume returns a file system of the host, or a plain directory if this process can't have one.
func (cl *chaosCluster) newVolume(host int) string {
	if powercut.Check() != nil {
		return cl.t.TempDir()
	}
	return cl.machines[host].NewVolume()
}

func (x *trial) cutMaster() (repair func()) { return x.cutPower(x.masterHost, x.masterHost+1) }
func (x *trial) cutStandby() (repair func()) {
	return x.cutPower(x.syncStandbyHost, x.syncStandbyHost+1)
}
func (x *trial) cutAll() (repair func()) { return x.cutPower(0, len(x.hosts)) }

// cutPower cuts the power of the hosts from first up to, but not including, end. In half of the trials, a part of their
// unflushed writes survives.
func (x *trial) cutPower(first, end int) (repair func()) {
	loss := powercut.Total
	if x.choices.number(dimMoment)%100 == 0 {
		loss = powercut.Partial
	}
	var daemons []daemon
	for host := first; host < end; host++ {
		daemons = append(daemons, x.runningDaemons(host)...)
	}

	lost := powercut.Cut(loss, x.machines[first:end]...)
	x.notes = append(x.notes, fmt.Sprintf("%d dirty pages lost", lost))
	for _, d := range daemons {
		d.Kill() // it waits for the exit
	}

	return func() {
		stores := x.members
		if x.agents != nil {
			stores = x.agents
		}
		for host := first; host < end; host++ {
			x.hosts[host].Plug()
			if host < len(stores) {
				stores[host].Relaunch()
			}
		}
		for _, d := range daemons {
			d.Start()
		}
	}
}

// A daemon is a keeper, a sentinel or a proxy.
type daemon interface {
	Running() bool
	Start()
	Kill()
}

// runningDaemons omits those that another fault has ended, because its repair starts them.
func (s *site) runningDaemons(host int) []daemon {
	var all []daemon
	if host < len(s.Keepers) {
		all = append(all, s.Keepers[host])
	}
	if host < hostCount {
		all = append(all, s.Sentinels[host], s.Proxies[host])
	}
	return slices.DeleteFunc(all, func(d daemon) bool { return !d.Running() })
}
