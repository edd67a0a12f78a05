//go:build integration

package integration

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// startLogical starts a cluster with wal_level logical and a proxy.
func startLogical(t *testing.T, keepers int, more harness.Spec, keeperFlags ...string) *harness.Cluster {
	t.Helper()
	spec := harness.FastSpec(more)
	spec["pgParameters"] = harness.Parameters(map[string]string{"wal_level": "logical"})
	c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec, Keeper: func(k *harness.Keeper) {
		k.Flags = append(k.Flags, keeperFlags...)
	}})
	awaitSuccessor(t, c)
	return c
}

func awaitSuccessor(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.AwaitSynchronous(waitTimeout)
	awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool { return s.Failover.Successor != "" })
}

// createStaleSlots creates logical slots, and a transaction after them. No standby can complete its copy of such a slot
// before a consumer has read that transaction.
func createStaleSlots(k *harness.Keeper, names ...string) {
	k.SQL().Query(fmt.Sprintf(`select pg_create_logical_replication_slot(name, 'test_decoding')
		from unnest('{%s}'::name[]) name; select pg_logical_emit_message(true, 'test', '')`, strings.Join(names, ",")))
}

func awaitRecordedSlots(c *harness.Cluster, state cluster.SlotState, names ...string) {
	c.AwaitData(waitTimeout, fmt.Sprintf("the slots %v are %s", names, state), func(cd *cluster.ClusterData) bool {
		return slices.Equal(cd.Cluster.Status.LogicalSlots.In(state), names)
	})
}

// wantConsumerStopped fails unless a consumer that would create its missing slot ends with an error about a marker.
func wantConsumerStopped(t *testing.T, c *harness.Cluster, slot string) {
	t.Helper()
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	file := filepath.Join(t.TempDir(), "changes")
	out, err := harness.RecvlogicalCommand(ctx, c.Proxies[0].SQL().ConnInfo(), slot, file).CombinedOutput()
	isRefused := strings.Contains(string(out), "physical replication slot") ||
		strings.Contains(string(out), "cannot read from logical replication slot") // up to PostgreSQL 15
	if err == nil || !isRefused {
		t.Fatalf("the consumer of the lost slot %s: got %v and %q, want PostgreSQL to refuse it", slot, err, out)
	}
}

// A lost slot stops its consumer, on each later master too, until an operator runs the command that status names.
func TestLostLogicalSlotStopsItsConsumer(t *testing.T) {
	t.Parallel()
	const tableSync = "pg_16400_sync_16390_7000000000000000000"
	for name, tt := range map[string]struct {
		switchesOver, dies bool
		history            event.Code
	}{
		"stopped keeper":     {history: event.UnloggedTablesEmptied},
		"switchover on stop": {switchesOver: true, history: event.UnreplicatedDataLost},
		"dead master":        {dies: true, history: event.UnloggedTablesEmptied},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startLogical(t, 2, nil, fmt.Sprint("--switchover-on-stop=", tt.switchesOver))
			old, next := pair(c)
			old.SQL().Query("create unlogged table cache as select 1 n")
			createStaleSlots(old, "orders", "stolon_app", tableSync)

			if tt.dies {
				awaitRecordedSlots(c, cluster.SlotValid, "orders", "stolon_app")
				if harness.MajorVersion(t) >= 17 { // incomplete copies have the markers' names until the promotion
					next.SQL().AwaitQuery(time.Minute, "select count(*) from pg_replication_slots where temporary", "2")
				}
				old.KillBoth()
			} else {
				old.Stop() // the slots are younger than any periodic report
			}
			c.AwaitMaster(waitTimeout, next)
			wantConsumerStopped(t, c, "orders")
			const slots = `select string_agg(concat_ws(' ', slot_name, slot_type, restart_lsn, catalog_xmin), ','
				order by slot_name) from pg_replication_slots where slot_name ~ '^(orders|stolon_app|pg_)'`
			if got, want := next.SQL().Query(slots), "orders physical,stolon_app physical"; got != want {
				t.Errorf("the new master has the slots %q, want %q", got, want)
			}
			c.AwaitHistory(waitTimeout, "orders, stolon_app")
			if rest := c.AwaitHistory(waitTimeout, tt.history.Text()); !strings.Contains(rest, "postgres.public.cache") {
				t.Errorf("the history doesn't name the unlogged table: %s", rest)
			}

			old.Start()
			c.AwaitHealthy(2*waitTimeout, 2)
			awaitSuccessor(t, c)
			c.Ctl("switchover", "--yes") // a marker is no further loss
			wantConsumerStopped(t, c, "orders")

			old.SQL().Query(c.AwaitRemedy(waitTimeout, "status", "'orders'"))
			awaitRecordedSlots(c, cluster.SlotMarked, "stolon_app")
			createStaleSlots(old, "orders")
			old.SQL().Query(c.AwaitRemedy(waitTimeout, "status", "'stolon_app'"))
			c.AwaitResolved(waitTimeout, "status", event.SlotLost)
		})
	}
}

// A slot that its user has dropped is not lost.
func TestDroppedLogicalSlotGetsNoMarker(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	old, standby := pair(c)
	createStaleSlots(old, "orders")
	awaitRecordedSlots(c, cluster.SlotValid, "orders")

	old.SQL().Query("select pg_drop_replication_slot('orders')")
	c.Ctl("switchover", "--yes")
	if got := standby.SQL().Query(userSlots); got != "" {
		t.Errorf("the new master has the slots %q, want none", got)
	}
}

// If all slots are in use, a standby gets that of a marker. The slot stays lost, and gets its marker back later.
func TestMarkerYieldsToTheSlotOfAStandby(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, harness.Spec{"maxStandbys": 3, "syncLogicalSlots": false})
	old, next := pair(c)
	createStaleSlots(old, "a", "b")
	c.Ctl("switchover", "--yes", "--discard-unreplicated")
	awaitRecordedSlots(c, cluster.SlotMarked, "a", "b")

	c.AddKeeper().Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	awaitRecordedSlots(c, cluster.SlotMissing, "a")
	c.AwaitProblem(waitTimeout, "status", "slot a was lost with an earlier master, and has no marker")

	next.SQL().Query("select pg_drop_replication_slot('b')")
	awaitRecordedSlots(c, cluster.SlotMarked, "a")
	wantConsumerStopped(t, c, "a")
}

// With the defaults of a new cluster, a subscriber and pg_recvlogical continue after a switchover and a failover from
// PostgreSQL 17 on. With earlier versions they stop. They never skip a row.
func TestConsumersNeverSkipRowsByDefault(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 3, nil)
	peers := harness.StartLogicalPeers(c, servers.Here, func(s harness.Server) harness.Server { return s }, time.Minute)
	survives := harness.MajorVersion(t) >= 17

	for _, change := range []func(*harness.Keeper){
		func(*harness.Keeper) { c.Ctl("switchover", "--yes", fmt.Sprint("--discard-unreplicated=", !survives)) },
		(*harness.Keeper).KillBoth,
	} {
		stopWriting := peers.StartWriting()
		c.AwaitHealthy(2*waitTimeout, 3)
		awaitSuccessor(t, c)
		master, standbys := c.Roles()
		if survives {
			awaitCopies(t, master, "2", standbys...)
		}
		change(master)
		c.AwaitNewMaster(waitTimeout, master)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
		stopWriting()

		gaps, lost := peers.Compare()
		if len(gaps) > 0 || (survives && len(lost) > 0) || (!survives && len(lost) != 2) {
			t.Fatalf("got the gaps %v and the lost slots %v; the slots should survive: %t", gaps, lost, survives)
		}
	}
}

// awaitCopies waits until the standbys have that many complete copies of slots whose consumers run.
func awaitCopies(t *testing.T, master *harness.Keeper, count string, standbys ...*harness.Keeper) {
	t.Helper()
	for _, k := range standbys {
		harness.AwaitEvery(t, 500*time.Millisecond, 2*time.Minute, k.UID+" has copied the slots", func() (string, bool) {
			master.SQL().Query("select pg_log_standby_snapshot()") // otherwise logged only every 15 s
			got := k.SQL().Query("select count(*) from pg_replication_slots where synced and not temporary")
			return got, got == count
		})
	}
}

// The standbys send feedback only while there is a logical slot. The keeper disconnects a consumer once, to set
// failover on its slot.
func TestSlotSynchronizationFollowsTheSlots(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 17 {
		// Job pg17 runs this.
		t.Skip("slots are synchronized from PostgreSQL 17 on")
	}
	c := startLogical(t, 2, nil)
	master, standby := pair(c)
	const receiver = "select pid from pg_stat_wal_receiver"
	receiverPID := standby.SQL().Query(receiver)
	standby.SQL().AwaitQuery(waitTimeout, "show hot_standby_feedback", "off")

	var consumer *exec.Cmd
	consume := func() {
		file := filepath.Join(t.TempDir(), "changes")
		consumer = harness.RecvlogicalCommand(t.Context(), c.Proxies[0].SQL().ConnInfo(), "orders", file)
		if err := consumer.Start(); err != nil {
			t.Fatal(err)
		}
		master.SQL().AwaitQuery(waitTimeout, "select state from pg_stat_replication r, pg_replication_slots "+
			"where slot_name = 'orders' and active_pid = r.pid", "streaming")
	}
	stopConsumer := func() {
		consumer.Process.Kill()
		consumer.Wait()
		master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_replication", "1")
	}

	master.Process.Freeze() // the keeper could otherwise find the slot before its consumer has acquired it
	consume()
	const sender = "select active_pid, failover from pg_replication_slots where slot_name = 'orders'"
	if got := master.SQL().Query(sender); !strings.HasSuffix(got, "|false") {
		t.Fatalf("the slot has the sender and option %s before the keeper has seen it", got)
	}
	master.Process.Resume()
	master.SQL().AwaitQuery(waitTimeout, "select failover from pg_replication_slots where slot_name = 'orders'", "true")
	standby.SQL().AwaitQuery(waitTimeout, "show hot_standby_feedback", "on")

	stopConsumer()
	consume()
	connected := master.SQL().Query(sender)
	c.AwaitResolved(waitTimeout, "status", event.SlotWithoutFailover)
	awaitCopies(t, master, "1", standby)
	if got := master.SQL().Query(sender); got != connected {
		t.Errorf("the slot has the sender and option %s, want %s", got, connected)
	}

	stopConsumer()
	master.SQL().Query("select pg_drop_replication_slot('orders')")
	standby.SQL().AwaitQuery(time.Minute, userSlots, "")
	standby.SQL().AwaitQuery(waitTimeout, "show hot_standby_feedback", "off")
	master.SQL().AwaitQuery(waitTimeout, "select count(xmin) + count(catalog_xmin) from pg_replication_slots", "0")
	if got := standby.SQL().Query(receiver); got != receiverPID {
		t.Errorf("the standby has the WAL receiver %s, want %s: its replication was interrupted", got, receiverPID)
	}
}
