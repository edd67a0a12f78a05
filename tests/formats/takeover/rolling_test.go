//go:build integration

package takeover

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"stolon/internal/keeper/state"
	"stolon/tests/formats"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A daemon is a process that can be replaced.
type daemon struct {
	*harness.Process
	start func()
}

// The processes are replaced one at a time while a client writes, and the master's host fails halfway. In one order the
// present sentinels then fail over between earlier keepers, and in the other an earlier sentinel between present ones.
func TestRollingUpdate(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"sentinels first", "keepers first"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			c := start(t, 3, 2, harness.Spec{"synchronousReplication": true, "usePgrewind": true})
			c.awaitSynchronous()
			copies := c.baseBackup.runs()
			if copies == 0 {
				t.Fatal("the base backups of the standbys were not counted")
			}
			writer := harness.StartWriter(c.Proxies[0].SQL(), c.Proxies[1].SQL())

			daemons := c.daemons()
			if order == "keepers first" {
				slices.Reverse(daemons)
			}
			for i, d := range daemons {
				if i == len(daemons)/2 {
					c.failOver(writer)
				}
				d.Stop()
				d.UseProgramIn(shared("present"))
				d.start()
				c.AwaitHeartbeats(timeout, c.Keepers...)
				c.awaitSynchronous()
				writer.AwaitRows(t, timeout, 10)
			}
			c.failOver(writer) // the present programs alone, from the state that the update has left

			writer.Stop()
			master, standbys := c.Roles()
			c.AwaitCaughtUp(timeout, master, standbys...)
			for _, k := range c.Keepers {
				writer.WantAll(t, k.SQL())
			}
			if n := c.baseBackup.runs() - copies; n > 0 {
				t.Errorf("the keepers took %d base backups, want none", n)
			}
		})
	}
}

// daemons returns the sentinels, the proxies and the keepers.
func (c gatedCluster) daemons() []daemon {
	var daemons []daemon
	for _, s := range c.Sentinels {
		daemons = append(daemons, daemon{s.Process, s.Start})
	}
	for _, p := range c.Proxies {
		daemons = append(daemons, daemon{p.Process, p.Start})
	}
	for _, k := range c.Keepers {
		daemons = append(daemons, daemon{k.Process, k.Start})
	}
	return daemons
}

// failOver kills the master and its keeper, and returns when they have rejoined.
func (c gatedCluster) failOver(writer *harness.Writer) {
	c.t.Helper()
	old, standbys := c.Roles()
	old.AwaitProbed(timeout, len(standbys))
	old.KillBoth()
	c.AwaitNewMaster(timeout, old)
	writer.AwaitRows(c.t, timeout, 10)

	old.Start()
	c.awaitSynchronous()
}

func TestKeeperRefusesNewerFormat(t *testing.T) {
	t.Parallel()
	k := start(t, 1, 1, nil).Keepers[0]
	k.Stop()
	servers.WriteFile(t, filepath.Join(k.DataDir, state.FileName), `{"format":99,"unknown":true}`)
	before, err := formats.ReadFiles(k.DataDir)
	must(t, err)

	mark := k.Mark()
	k.UseProgramIn(shared("present"))
	k.Start()
	if code := k.AwaitExit(timeout); code == 0 || !k.Logged(mark, "it has format 99") {
		t.Errorf("the keeper exited with status %d, want a failure that names the format", code)
	}

	after, err := formats.ReadFiles(k.DataDir)
	must(t, err)
	if !maps.EqualFunc(before, after, slices.Equal) {
		t.Errorf("the files have changed from %q to %q", before, after)
	}
}
