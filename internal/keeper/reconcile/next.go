// Package reconcile is the state machine of a keeper. It is pure.
//
// Next derives one Step from an Input: the cluster data, what was observed of the instance, what is stored on disk,
// and the State. Package execute executes the step, passes each Result to Apply to get the new State, and asks again,
// until there is nothing left to do. NextUpgradeTask decides the work that can't wait for a step to end.
//
// Start with Next, then read step.go, traits.go and state.go. promote.go, resync.go and upgrade.go each have one
// procedure from its beginning to its end. conf.Renderer renders the configuration that steps carry.
package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// ZombieTimeout is how long the parent of a postmaster that has exited gets to reap it. Init takes milliseconds, but
// has been seen to take seconds under load. A process that is never reaped must not block the keeper.
const ZombieTimeout = 10 * time.Second

// Next returns the next step.
func Next(in Input) Step {
	step := nextUnlessPaused(in)
	if in.paused() {
		return restrictToPause(in, step)
	}
	return step
}

// nextUnlessPaused returns the next step as if the cluster were not paused. It first checks that the cluster data can
// be trusted and is meant for this process, and then decides for the assigned DB.
func nextUnlessPaused(in Input) Step {
	if in.Data == nil {
		return Idle{Because("no cluster data")}
	}
	if why := in.Records.TimelineUndecided; why != nil {
		// Only the promotion of the followed DB will show whether the two have the same history (protocol.md K7).
		return Wait{*why}
	}
	if why, isNewer := checkPrimaryIsNewer(in); isNewer {
		return Refuse{Reason: why}
	}

	keeper := in.Data.Keepers[in.Process.KeeperUID]
	if keeper == nil {
		return Idle{Because("our keeper data is not available, waiting for it to appear")}
	}
	namesThisProcess := keeper.Status.BootUUID == in.Process.BootUUID
	if step := nextInUpgrade(in); step != nil && namesThisProcess {
		return step
	}

	db := in.DB()
	if db == nil {
		return stopFirst(in, Because("no db assigned"), Idle{Because("no db assigned")})
	}
	if !namesThisProcess {
		return awaitRegistration(in, db)
	}
	return nextForDB(in, db)
}

// nextForDB returns the next step for the DB that the cluster data assigns to this process.
func nextForDB(in Input, db *cluster.DB) Step {
	stored := in.Stored.DB
	if db.UID == stored.UID && db.Generation < stored.Generation {
		// The store has gone back to an earlier state. With that spec, the master could acknowledge commits without a
		// standby that may be elected (protocol.md K27).
		return Refuse{Reason: storeOlder(db.Generation, db.UID, stored.Generation)}
	}
	if zombie := in.State.Zombie; zombie.PID != 0 && in.Now.Sub(zombie.Since) < ZombieTimeout {
		// PostgreSQL takes the zombie for a running server, and doesn't start. That would count as a failed start, or make
		// the search for the end of the WAL fail, which leads to a base backup.
		return Wait{Because("waiting for the parent process to reap the postmaster")}
	}
	if !stored.Holds(db.UID) {
		return provision(in, db)
	}

	mode := conf.ModeOf(in.Data, db)
	if !in.Observed.Initialized {
		refuse := Refuse{Reason: dataMissing(db.UID, in.Process.KeeperUID)}
		if mode == conf.Parked {
			// The sessions of a replaced master could continue although its files are gone.
			return stopFirst(in, Because("its data is incomplete and the cluster has another master"), refuse)
		}
		return refuse
	}
	if step := checkUnusableData(in, db); step != nil {
		return step
	}
	if mode == conf.Primary {
		return nextForMaster(in, db)
	}
	return nextForStandby(in, db, mode)
}

// awaitRegistration decides while the cluster data names another process of this keeper. A running instance is left
// alone, unless it is a primary that the cluster has replaced (protocol.md K3).
func awaitRegistration(in Input, db *cluster.DB) Step {
	if in.Process.Registered {
		return stopFirst(in, Because("another keeper process with our uid has taken over"), Refuse{Reason: duplicateUID()})
	}
	if in.Observed.RunsAsPrimary() && conf.ModeOf(in.Data, db) != conf.Primary {
		return stop(in, Because("it runs as a primary and the cluster has another master"))
	}
	return Idle{Because("waiting for the leading sentinel to record this keeper process")}
}

// stop returns the step that stops the instance.
func stop(in Input, why Reason) Stop {
	switch {
	case in.State.StopCause == StoppedForSwitchover:
		return Stop{Reason: why, Method: FinishShutdown}
	case in.Stored.Origin.ClusterUID != in.Data.Cluster.UID:
		// The data belongs to a previous cluster, and the new cluster may be restored from that one's archive. The keeper
		// keeps no backlog for a previous cluster, so PostgreSQL must archive the last WAL itself (protocol.md K18).
		return Stop{Reason: why, Method: StopAfterArchiving}
	default:
		return Stop{Reason: why, Method: StopWithoutArchiving}
	}
}

// stopFirst returns a Stop while the instance runs, and afterwards the step then.
func stopFirst(in Input, why Reason, then Step) Step {
	if in.Observed.Running {
		return stop(in, why)
	}
	return then
}

// RecordConverged updates what is on disk after Next has returned Done or Maintain for in.
func RecordConverged(stored *state.State, in Input) {
	stored.Origin = stored.Origin.UsedIn(in.Data)
	stored.LastGood = in.State.LastGood
	recordStandbyChecked(stored, in)

	if in.Observed.SyncNames != "" && hasSyncListInForce(in) {
		stored.SyncListCheckpointer = in.Observed.CheckpointerPID
	}
}

// DataIsUnusable reports whether nothing can be decided, because the instance is down and its data is unreadable. It
// returns false if that data is to be replaced anyway. db may be nil.
func DataIsUnusable(observed postgresql.Observation, stored state.State, db *cluster.DB) bool {
	willBeReplaced := db != nil && !stored.DB.Holds(db.UID)
	return observed.Damaged != "" && !observed.Running && !willBeReplaced
}

// restrictToPause returns what remains of a step while the cluster is paused (protocol.md S18).
//
// PostgreSQL is not started, stopped or resynchronized. Its configuration still follows the cluster data; otherwise
// commits could wait for a dead synchronous standby, or for none. If the keeper itself has stopped the instance, it
// still starts it again, so that an instance is down during a pause only if it has failed or an operator has stopped
// it.
func restrictToPause(in Input, step Step) Step {
	if step.Traits().DuringPause {
		return step
	}

	switch step.(type) {
	case Start, RecordCrash, RecoverCrash:
		if in.State.StopCause != NotStopped {
			return step
		}
		return Idle{Because("the cluster is paused; PostgreSQL is down, and would be started otherwise")}
	case Stop:
		if in.State.StopCause == StoppedForSwitchover { // the switchover's shutdown hangs, and a start must follow
			return step
		}
		return Idle{Because("the cluster is paused; PostgreSQL would be stopped otherwise: %v", step.Why().String())}
	default:
		return Idle{Because("the cluster is paused; this would be done otherwise: %v", step.Why().String())}
	}
}
