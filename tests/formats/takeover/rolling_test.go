//go:build integration

package takeover

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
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
				c.update(d)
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

// Halfway through an update, sentinels and keepers agree that a master which is only slow, or out of connections,
// stays although its keeper has no sample.
func TestBusyMasterStaysDuringAnUpdate(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"sentinels first", "keepers first"} {
		for load, tt := range map[string]struct {
			begin func(*harness.Keeper)
			want  cluster.ServiceState
		}{
			"slow": {(*harness.Keeper).StallSamples, cluster.Slow},
			"full": {fillWithoutKeeper, cluster.Refusing},
		} {
			t.Run(order+", "+load, func(t *testing.T) {
				t.Parallel()
				c := start(t, 2, 1, harness.Spec{"pgParameters": harness.Parameters(map[string]string{"max_connections": "20"})})
				updated := c.daemons()[:1]
				if order == "keepers first" {
					updated = c.daemons()[2:]
				}
				for _, d := range updated {
					c.update(d)
					c.AwaitHealthy(timeout, 2)
				}
				master, _ := c.Roles()
				master.AwaitProbed(timeout, 1)
				writer := harness.StartWriter(c.Proxies[0].SQL())
				writer.AwaitRows(t, timeout, 10)

				tt.begin(master)
				isInState := func() (string, bool) {
					stored, err := c.Store.State(t.Context())
					must(t, err)
					service := stored.Service(stored.Data.DBOf(master.UID))
					return fmt.Sprintf("%+v", service), service.State == tt.want
				}
				harness.Await(t, timeout, "the master is "+load, isInState)
				harness.WantSameMaster(t, c.Cluster, 25*time.Second) // failInterval is 20 s
				if observed, ok := isInState(); !ok {
					t.Fatalf("the master is no longer %s: %s", load, observed)
				}
				writer.AwaitRowsSince(t, timeout, time.Now(), 10)
				writer.Stop()
			})
		}
	}
}

// fillWithoutKeeper gives all connection slots to clients, including those of the keeper.
func fillWithoutKeeper(k *harness.Keeper) {
	run := k.SQL().Session()
	run("select")
	k.Process.Freeze()
	defer k.Process.Resume()
	run("select pg_terminate_backend(pid) from pg_stat_activity where client_port = -1")
	run(`do $$ begin while exists (select from pg_stat_activity where client_port = -1) loop
		perform pg_stat_clear_snapshot(), pg_sleep(0.05); end loop; end $$`)
	k.SQL().ExhaustConnections()
}

// update replaces a process by the present program.
func (c gatedCluster) update(d daemon) {
	c.t.Helper()
	d.Stop()
	d.UseProgramIn(shared("present"))
	d.start()
	c.AwaitHeartbeats(timeout, c.Keepers...)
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
