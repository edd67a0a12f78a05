package faults

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// monitorDisks leaves time for the three measurements that it takes to notice a degraded disk.
func monitorDisks(c *world.Config) {
	c.MonitorDisks = true
	c.FaultPeriod += 2 * time.Minute
}

// degradeDisk degrades a disk for long enough to be noticed, and rarely two at once.
func degradeDisk(n *Nemesis) (func(), time.Duration) {
	keeper := n.Pick(world.Keeper)
	allowsTwo := n.RNG.Chance(10)
	for _, h := range n.World.Hosts() {
		if state, _ := h.DiskState(); state != "" && (h == keeper.Host || !allowsTwo) {
			return nil, 0
		}
	}

	state := rng.Pick(n.RNG, cluster.DiskFull, cluster.DiskFailing, cluster.DiskHanging)
	return n.DegradeDisk(keeper, state), n.RNG.Duration(10*time.Second, 90*time.Second)
}

// DegradeDisk changes the state of a keeper's disk, with the effect that this has on its instance.
func (n *Nemesis) DegradeDisk(keeper *world.Process, state cluster.DiskState) (repair func()) {
	repair = func() {}
	switch state {
	case cluster.DiskHanging:
		repair = keeper.Host.Instance.HangDisk()
	case cluster.DiskFailing:
		repair = n.BreakPostgres(keeper)
	}
	keeper.Host.SetDiskState(state)

	undo := sequence(repair, func() { keeper.Host.SetDiskState("") })
	return n.traced(fmt.Sprintf("the disk of %s is %q", keeper.Name, state), undo)
}

func rollBackDisk(n *Nemesis) (func(), time.Duration) {
	rollBack := n.SnapshotDisk(n.Pick(world.Keeper).Host)
	age := n.RNG.Duration(10*time.Millisecond, 8*time.Second)
	downtime := min(n.AnyDuration(), n.World.Config.FaultPeriod)
	n.wg.Go(func() {
		n.World.Sleep(age)
		rollBack(downtime)
	})
	return nil, 0
}

// SnapshotDisk takes a snapshot of a host's disk, with or without the keeper's state files.
//
// rollBack kills the host and restarts it from the snapshot after the downtime, like a restored
// volume or a disk that has lost flushed writes. It keeps the newer data where stolon could not
// detect or repair the loss, which doc/operations/runbook.md leaves to an operator.
func (n *Nemesis) SnapshotDisk(h *world.Host) (rollBack func(downtime time.Duration)) {
	w := n.World
	withStateFiles := n.RNG.Chance(50)
	files, position := h.StateFiles(), h.Instance.State().Position
	restore := h.Instance.Snapshot()
	w.Trace.Printf("fault: snapshot the disk of %s, with state files: %t", h.Keeper, withStateFiles)

	return func(downtime time.Duration) {
		if invariants.Healthy(w) != nil {
			return // other copies may be incomplete too
		}
		h.MayHaveLostWAL.Store(true)
		keeper := w.Process(h.Keeper)
		n.KillHost(keeper)
		keeper.Wait()
		w.Sleep(downtime)
		if w.Process(h.Keeper) != keeper || h.Instance.State().Running {
			return // another fault has restarted it
		}

		then, now := world.ParseDBState(files[world.DBStateFile]), world.ParseDBState(h.StateFiles()[world.DBStateFile])
		sameDB := then.UID == now.UID && !then.Initializing && !now.Initializing
		if sameDB && isRepairable(w, now.UID) && IsDetectable(w, now.UID, position) {
			w.Trace.Printf("fault: roll back the disk of %s", h.Keeper)
			h.RolledBackFrom.Store(uint64(h.Instance.State().Position))
			restore()
			if withStateFiles {
				h.RestoreStateFiles(files)
			}
			n.Check.DiskRolledBack(h.Keeper)
		}
		keeper.Restart()
	}
}

// IsDetectable reports whether the store records that the db has been beyond a position.
func IsDetectable(w *world.World, db string, position wal.LSN) bool {
	recorded := w.Store.State().Replayed.ValidUnder(w.ClusterData().Cluster.Status.Master)[db]
	return max(recorded.Position, recorded.Attested) > position
}

// AcceptLag acts as the operator whom protocol.md S22 requires if an asynchronous master has lost WAL, and the best
// standby lags too much or by an unknown amount: it runs the command that the leader offers. It does nothing in any
// other situation, and reports whether it has acted.
func AcceptLag(w *world.World) bool {
	const lagUnknown = "may have served long after its last known position"

	cd := w.ClusterData()
	master := cd.Master()
	if master == nil || master.Spec.SynchronousReplication {
		return false
	}
	lostEnd := wal.LSN(w.Host(master.Spec.KeeperUID).RolledBackFrom.Load())
	if lostEnd == 0 {
		return false
	}

	for _, p := range w.Store.State().Sentinels[w.Store.Leader()].Problems {
		for _, h := range w.Hosts() {
			adopts := func(a event.Action) bool { return a.Command == event.AdoptCommand(h.Keeper) }
			lags := h.Instance.State().Position+wal.LSN(cd.Cluster.Spec.Settings().MaxStandbyLag) < lostEnd
			if slices.ContainsFunc(p.Remedy, adopts) && (lags || strings.Contains(p.Text, lagUnknown)) {
				w.Operator.Adopt(h.Keeper)
				return true
			}
		}
	}
	return false
}

// isRepairable reports whether the cluster recovers if the db has lost WAL, with no other help than AcceptLag.
func isRepairable(w *world.World, uid string) bool {
	cd := w.ClusterData()
	master := cd.Master()
	synchronous := master.Spec.SynchronousReplication
	switch {
	case w.Config.MixedVersions && synchronous:
		return false // a sentinel of 0.17 may elect it, and its keeper then refuses to start it
	case uid != master.UID:
		return true
	case cd.Cluster.Spec.Settings().Role == cluster.RoleStandby:
		return false
	}

	for _, db := range cd.DBs {
		if db == master || db.Spec.KeeperUID == w.Config.NeverMaster {
			continue
		}
		hasData := db.Status.CurrentGeneration != 0 && db.Status.Healthy
		if slices.Contains(world.InSync(master), db.UID) || (hasData && !synchronous) {
			return true
		}
	}
	return false
}
