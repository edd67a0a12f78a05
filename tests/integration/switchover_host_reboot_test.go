//go:build integration

package integration

import (
	"sync"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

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
