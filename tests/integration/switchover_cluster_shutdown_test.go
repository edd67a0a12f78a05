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
