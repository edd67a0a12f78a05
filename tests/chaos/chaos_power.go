package main

import (
	"fmt"
	"slices"

	"stolon/tests/lib/powercut"
)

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
