package proxy

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

func named(cd *cluster.ClusterData) { cd.DBs["db1"].Status.ListenAddress = "pg1" }

// If the master's name resolves to another address, the old one is fenced (P13).
func TestChangedIPAddressIsAnotherRoute(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, named))
		w.wantPublished(-1)
		w.wantListening(true)
		w.wantForwardedTo("")
		w.advanceTo(time.Minute)
		w.wantLogged("proxy uid", "no clusterdata available, closing connections to master",
			"Starting proxying", "cannot resolve db address")

		w.setDNS("pg1", "10.0.0.1")
		w.advance(5 * time.Second)
		w.wantPublished(1)
		c := w.wantForwardedTo(m1)
		w.setDNS("pg1") // lookups fail for a while
		w.advance(time.Minute)
		w.wantAlive(c, true)
		w.setDNS("pg1", "10.0.0.2", "10.0.0.1") // round-robin DNS
		w.advance(time.Minute)
		w.wantAlive(c, true)

		w.setDNS("pg1", "10.0.0.2")
		w.advance(6 * time.Second)
		w.wantAlive(c, false)
		w.wantForwardedTo(m2)
	})
}

func TestFailedDialTriggersLookup(t *testing.T) {
	run(t, func(w *world) {
		w.setDNS("pg1", "10.0.0.1")
		w.put(data(1, named, timeouts(20*time.Second, time.Minute)))
		w.wantForwardedTo(m1)
		w.advance(7 * time.Second)
		w.setDNS("pg1", "10.0.0.2")
		w.refuse(true)
		w.wantForwardedTo("")
		w.refuse(false)
		w.advance(time.Second)
		w.wantForwardedTo(m2)
	})
}

// A name may have an address to which this proxy has no route, such as IPv4 on an IPv6-only network.
func TestReachableAddressIsChosenAndKept(t *testing.T) {
	run(t, func(w *world) {
		w.blackhole(m1)
		w.setDNS("pg1", "10.0.0.1", "10.0.0.2")
		w.put(data(1, named))
		w.advance(2 * time.Second)
		c := w.wantForwardedTo(m2)
		w.blackhole("")
		w.advance(time.Minute)
		w.wantAlive(c, true)
		w.wantForwardedTo(m2)
	})
}

// The first choice can be wrong if the master wasn't reachable at any address at that time.
func TestOtherAddressesAreTriedUntilOneWorks(t *testing.T) {
	run(t, func(w *world) {
		w.refuse(true)
		w.setDNS("pg1", "10.0.0.1", "10.0.0.2")
		w.put(data(1, named))
		w.advance(2 * time.Second)
		w.wantForwardedTo("")
		w.blackhole(m1)
		w.refuse(false)
		w.advance(6 * time.Second)
		w.wantForwardedTo(m2)
	})
	run(t, func(w *world) {
		w.setDNS("pg1", "10.0.0.1", "10.0.0.2")
		w.put(data(1, named))
		w.advance(2 * time.Second)
		w.blackhole(m1) // before any client came
		w.wantForwardedTo("")
		// The failed dial also causes a check. If its lookup comes first, it still trusts the address, and
		// the others are tried only at the next check.
		w.advance(5 * time.Second)
		w.wantForwardedTo(m2)
	})
}
