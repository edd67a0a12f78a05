package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// LocalRecoveryTimeout is how long the search for the end of the local WAL may make no progress. After that the end
// stays unknown, and the data is replaced. It also limits how long data that is tried as a standby may answer no query.
const LocalRecoveryTimeout = 5 * time.Minute

// nextForStandby returns the next step toward a running standby or parked master.
func nextForStandby(in Input, db *cluster.DB, mode conf.Mode) Step {
	observed := in.Observed
	run := Run{DB: db, Mode: mode, Config: in.Renderer(db).Render(mode, conf.AllUsers)}
	if step := leavePrimaryRole(in, run); step != nil {
		return step
	}
	if mode == conf.Standby && !conf.FollowsExternal(db) {
		if step := prepareToFollow(in, run); step != nil {
			return step
		}
	}

	switch {
	case !observed.Running && mode == conf.Parked:
		return startParked(in, run)
	case !observed.Running:
		run.UpstreamHistory = upstreamHistory(in, db)
		return Start{Because("%v", mode), run}
	case restartMayRepairLogins(in):
		return restart(in, Because("every login failed with an error of the server"))
	case restartDropsSyncedSlots(in, run):
		return restart(in, Because("its copies of logical slots are no longer synchronized, and must be dropped"))
	case listensElsewhere(in):
		return restart(in, addressChanged(observed.Address, observed.Port))
	default:
		return nextForRunningStandby(in, db, mode)
	}
}

// leavePrimaryRole returns the step for data that is a primary's although its DB must not be a primary, or nil. Such
// data normally becomes a standby only by a resync, for which the sentinel assigns a new DB.
func leavePrimaryRole(in Input, run Run) Step {
	if in.Observed.RunsAsPrimary() {
		return stop(in, Because("it runs as a primary and the cluster has another master"))
	}

	// The master of a demoted cluster is the exception. It was shut down cleanly, and the other site continues exactly
	// where its WAL ends (protocol.md W5).
	if run.Mode == conf.Standby && in.EndsAtToken() {
		return Start{Because("demoted"), run}
	}

	const why = "cannot move from master role to standby role"
	if promotedManually(in) {
		return Refuse{Reason: Because(why), NeedsResync: true}
	}
	wasMaster := !in.Observed.StandbySignal && in.Stored.DB.Generation > 0
	if run.Mode == conf.Standby && wasMaster {
		return Refuse{Reason: Because(why)}
	}
	return nil
}

// prepareToFollow returns the step that a standby needs before it may stream from another DB of the cluster, or nil.
func prepareToFollow(in Input, run Run) Step {
	db := run.DB

	// While a standby awaits the fork, it has no connection string on purpose.
	lacksUpstream := in.Observed.Running && run.Config.Recovery.PrimaryConninfo == ""
	if lacksUpstream && !awaitsFork(in, db) {
		return Refuse{Reason: Because("the db to follow is not in the cluster data or has no address")}
	}
	if canDropMasterSlotsInPlace(in) {
		return dropMasterSlots(in)
	}
	if changesFollowedDB(in, db) && in.Records.AmbiguousTimeline {
		return isolate(in, db, run.Config)
	}
	return nil
}

// startParked returns the next step for a replaced master that is down. It runs as a standby without an upstream, so
// that it can be elected again if its successor fails (protocol.md K4).
func startParked(in Input, run Run) Step {
	switch {
	case in.Process.ShuttingDown:
		// The former master would start during its successor's promotion, and the standbys would reconnect to it just
		// before they have to follow the successor.
		return Idle{Because("the keeper is stopping, so PostgreSQL is not started")}
	case awaitsSuccessor(in):
		return Idle{Because("waiting for the promotion of the new master")}
	}
	return recoverFirst(in, Start{Because("%v", run.Mode), run})
}

// successorTimeout is how long a master stays down after a switchover, unless it is assigned a standby earlier.
const successorTimeout = 5 * time.Second

// awaitsSuccessor reports whether a switchover has just stopped the instance, and its successor has not failed. A start
// would compete with the promotion, and be followed at once by a stop for the rejoin (protocol.md K4).
func awaitsSuccessor(in Input) bool {
	at, successor := in.State.SwitchedOverAt, in.Data.Master()
	justSwitchedOver := !at.IsZero() && in.Now.Sub(at) < successorTimeout
	return justSwitchedOver && successor != nil && successor.Status.Healthy
}

// WithoutStore returns the step to execute if the store doesn't answer, or nil.
//
// Every action normally needs a linearizable read. But if a synchronous standby exits during an outage of the store,
// commits would wait until that outage ends. So a standby that has exited by itself is started again, provided that it
// runs just as it did before: with the same generation and the same upstream (protocol.md C6).
func WithoutStore(in Input, step Step) Step {
	start, starts := step.(Start)
	if !starts || start.Mode != conf.Standby || !in.Observed.StandbySignal {
		return nil
	}
	unchanged := in.Stored.DB.Generation == start.DB.Generation && !changesFollowedDB(in, start.DB)
	exitedByItself := in.State.Outage.Code == event.PostgresStartedAgain
	if !unchanged || !exitedByItself {
		return nil
	}
	start.WithoutStore = true
	return start
}

// nextForRunningStandby returns the next step for a standby or parked master whose postmaster runs. The steps that need
// no session come first, because the instance may accept no connections without them.
func nextForRunningStandby(in Input, db *cluster.DB, mode conf.Mode) Step {
	if step := leaveIncompleteRecord(in, db); step != nil {
		return step
	}
	if restoreBlocksPromotion(in, db) {
		return stop(in, stalledRestore())
	}
	if needsRestoreCommandBack(in, db) {
		return stop(in, Because("it needs restore_command to become consistent"))
	}
	if step, needed := reload(in, db, mode, conf.AllUsers); needed {
		return step
	}
	if stopsStuckReplay(in, db) {
		return stop(in, stuckReplay())
	}

	// A standby that awaits a snapshot may accept no connections until a new master exists. It can be elected only with
	// its generation, so that is recorded without the steps below. The master of a standby cluster must wait, because
	// clients would be routed to it.
	hasNewGeneration := in.Stored.DB.Generation != db.Generation
	if hasNewGeneration && in.Observed.LoginsBlocked && !conf.ServesStandbyCluster(in.Data, db) {
		return recordGeneration(in, db)
	}
	if !in.Observed.Queried {
		return fetchArchivedWALFirst(in, db, Wait{Because("waiting for the instance to accept connections")})
	}

	if step := changeStandbySlots(in, db); !step.IsEmpty() {
		return step
	}
	if step := restartIfNeeded(in, db); step != nil {
		return step
	}
	if hasNewGeneration {
		return recordGeneration(in, db)
	}
	if step := verifyToken(in, db); step != nil {
		return step
	}
	return fetchArchivedWALFirst(in, db, converged(in))
}

// recordGeneration returns the step for an instance that has applied its generation.
func recordGeneration(in Input, db *cluster.DB) RecordGeneration {
	return RecordGeneration{Generation: db.Generation, LeadsStandbyCluster: conf.FollowsExternal(db) && in.Data.IsFenced()}
}

// promotedManually reports whether a user, and not the keeper, has promoted the standby. The WAL written since then
// must be kept, but its later timeline doesn't show that the cluster data is outdated (protocol.md K9). An interrupted
// rewind also leaves data without standby.signal, but that data is useless.
func promotedManually(in Input) bool {
	lostSignal := in.Stored.Followed.Standby && in.Observed.Initialized && !in.Observed.StandbySignal
	return lostSignal && in.Stored.DataPhase() != state.Rewriting
}

// changesFollowedDB reports whether the standby is to follow another DB than before.
func changesFollowedDB(in Input, db *cluster.DB) bool {
	previous, follow := in.Stored.Followed.DB, db.Spec.FollowConfig
	return follow != nil && previous != "" && previous != follow.DBUID
}

// isolate disconnects a standby from its previous upstream, if both that DB and the new upstream may create, or may
// have created, a timeline with the same number (protocol.md K7). With its old configuration the standby could still
// receive the previous upstream's timeline. So the standby is stopped, and then runs without a source until its last
// timeline is known. Meanwhile the keeper reports the standby's position, because the standby may be elected.
func isolate(in Input, db *cluster.DB, config conf.Config) Step {
	followed := in.Data.NameOf(db.Spec.FollowConfig.DBUID)
	switch {
	case !in.Observed.Running:
		config.Recovery.PrimaryConninfo = ""
		why := Because("to determine its timeline before it follows %v", followed)
		return Start{why, Run{DB: db, Mode: conf.Standby, Config: config}}
	case !in.State.runsIsolated():
		return stop(in, Because("%v, which it has followed, may create a timeline with the same ID as %v, "+
			"which it must follow now", in.Data.NameOf(in.Stored.Followed.DB), followed))
	case seeksWALEnd(in, db):
		return Wait{Because("waiting for local recovery to finish, to determine the timeline")}
	default:
		timeline, _ := in.Observed.MinimumEnd()
		return Refuse{Reason: timelineAmbiguous(followed, timeline), NeedsResync: true}
	}
}

// seeksWALEnd reports whether the end of the local WAL is unknown, and the search for it has not been abandoned.
func seeksWALEnd(in Input, db *cluster.DB) bool {
	lastProgress := max(in.State.StartedAt, in.Observed.AdvancedAt)
	timedOut := in.State.runsIsolated() && in.Now.Sub(lastProgress) > LocalRecoveryTimeout
	hasFailed := in.State.Attempts.of(db).EndNotFound
	abandoned := hasFailed || timedOut || in.State.CannotRecover(in.Observed)
	return !in.Observed.WALEnd.Exact && !abandoned
}
