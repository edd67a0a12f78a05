//go:build integration

package integration

import (
	"sync"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// When the whole cluster shuts down, the master's keeper does not wait for a switchover, because all
// other keepers have stopped or are stopping.
func TestLastKeeperStopsWithoutSwitchover(t *testing.T) {
	t.Parallel()
	const atMost = 8 * time.Second // 1 s on an idle machine
	for name, stop := range map[string]func(c *harness.Cluster) (lastOne time.Duration){
		"standbys first": func(c *harness.Cluster) time.Duration {
			master, standbys := c.Roles()
			stopAll(standbys...)
			at := time.Now()
			master.Stop()
			return time.Since(at)
		},
		"all keepers at once": func(c *harness.Cluster) time.Duration {
			at := time.Now()
			stopAll(c.Keepers...)
			return time.Since(at)
		},
		"all hosts at once": func(c *harness.Cluster) time.Duration {
			at := time.Now()
			var all sync.WaitGroup
			for _, s := range c.Sentinels {
				all.Go(s.Stop)
			}
			for _, p := range c.Proxies {
				all.Go(p.Stop)
			}
			stopAll(c.Keepers...)
			all.Wait()
			return time.Since(at)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Keepers:   3,
				Sentinels: 2,
				Proxies:   1,
				Spec:      defaults(harness.Spec{"synchronousReplication": true}),
				Keeper: func(k *harness.Keeper) {
					k.Flags = append(k.Flags, "--switchover-on-stop=true")
				},
			})
			c.AwaitSynchronous(waitTimeout)
			if took := stop(c); took > atMost {
				t.Errorf("stopped after %s, want at most %s", took.Round(time.Millisecond), atMost)
			} else {
				t.Logf("stopped after %s", took.Round(time.Millisecond))
			}
		})
	}
}

func stopAll(keepers ...*harness.Keeper) {
	var all sync.WaitGroup
	for _, k := range keepers {
		all.Go(k.Stop)
	}
	all.Wait()
}

// A graceful reboot of the master's host switches the master over, in whatever order its daemons are
// stopped. Neither the proxy nor the leading sentinel on that host delays it, and neither do proxies
// that were restarted earlier.
func TestGracefulHostReboot(t *testing.T) {
	t.Parallel()
	c := harness.Start(
		t,
		harness.Options{Keepers: 3, Sentinels: 2, Proxies: 2, Spec: defaults(nil), Keeper: func(k *harness.Keeper) {
			k.Flags = append(k.Flags, "--switchover-on-stop=true")
		}},
	)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	type daemon interface {
		Stop()
		Start()
	}
	for name, order := range map[string]func(keeper, sentinel, proxy daemon) []daemon{
		"keeper first":   func(k, s, p daemon) []daemon { return []daemon{k, s, p} },
		"sentinel first": func(k, s, p daemon) []daemon { return []daemon{s, p, k} },
		"proxy first":    func(k, s, p daemon) []daemon { return []daemon{p, k, s} },
	} {
		master, _ := c.Roles()
		mark, at := master.Mark(), time.Now()
		host := order(master, c.Leader(), c.Proxies[1])
		var stopping sync.WaitGroup
		for _, d := range host {
			stopping.Go(d.Stop)
		}
		stopping.Wait()
		if !master.Logged(mark, "switchover completed, stopping") {
			t.Errorf("%s: no switchover before the shutdown", name)
		}
		w.AwaitRowsSince(t, 2*waitTimeout, at, 20)
		t.Logf("%s: %s without an acknowledgement", name, w.Gap(at).Round(time.Millisecond))
		for _, d := range host {
			d.Start()
		}
		c.AwaitHealthy(2*waitTimeout, 3)
	}
	w.Stop()
	if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}
