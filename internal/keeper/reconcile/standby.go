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
	config := in.Renderer(db).Render(mode, conf.AllUsers)
	followsDB := mode == conf.Standby && !conf.FollowsExternal(db)
	wasMaster := mode == conf.Standby && !observed.StandbySignal && in.Stored.DB.Generation > 0

	switch {
	case observed.RunsAsPrimary():
		return stop(in, Because("it runs as a primary and the cluster has another master"))
	case mode == conf.Standby && in.EndsAtToken(): // protocol.md W5
		return Start{Because("demoted"), Run{DB: db, Mode: mode, Config: config}}
	case promotedManually(in):
		return Refuse{Reason: Because("cannot move from master role to standby role"), NeedsResync: true}
	case wasMaster:
		return Refuse{Reason: Because("cannot move from master role to standby role")}
	case followsDB && observed.Running && config.Recovery.PrimaryConninfo == "" && !awaitsFork(in, db):
		return Refuse{Reason: Because("the db to follow is not in the cluster data or has no address")}
	case followsDB && canDropMasterSlotsInPlace(in):
		return dropMasterSlots(in)
	case followsDB && changesFollowedDB(in, db) && in.Records.AmbiguousTimeline:
		return isolate(in, db, config)
	case !observed.Running && mode == conf.Parked && in.Process.ShuttingDown:
		// A former master would start during its successor's promotion, and the standbys would reconnect to it just
		// before they have to follow the successor.
		return Idle{Because("the keeper is stopping, so PostgreSQL is not started")}
	case !observed.Running && mode == conf.Parked && awaitsSuccessor(in):
		return Idle{Because("waiting for the promotion of the new master")}
	case !observed.Running && mode == conf.Parked:
		return recoverFirst(in, Start{Because("%v", mode), Run{DB: db, Mode: mode, Config: config}})
	case !observed.Running:
		run := Run{DB: db, Mode: mode, Config: config, UpstreamHistory: upstreamHistory(in, db)}
		return Start{Because("%v", mode), run}
	case restartMayRepairLogins(in):
		return restart(in, Because("every login failed with an error of the server"))
	case listensElsewhere(in):
		return restart(in, addressChanged(observed.Address, observed.Port))
	default:
		return nextForRunningStandby(in, db, mode)
	}
}

// successorTimeout is how long a master stays down after a switchover, unless it is assigned a standby earlier.
const successorTimeout = 5 * time.Second

// awaitsSuccessor reports whether a switchover has just stopped the instance, and its successor has not failed. A start
// would compete with the promotion, and be followed at once by a stop for the rejoin (protocol.md K4).
func awaitsSuccessor(in Input) bool {
	at, successor := in.State.SwitchedOverAt, in.Data.Master()
	return !at.IsZero() && in.Now.Sub(at) < successorTimeout && successor != nil && successor.Status.Healthy
}

// WithoutStore returns the step to execute if the store doesn't answer, or nil. That is only the start of a standby
// that has exited by itself, with the generation that it ran with (protocol.md C6). Commits may be waiting for it.
func WithoutStore(in Input, step Step) Step {
	start, starts := step.(Start)
	if !starts || start.Mode != conf.Standby || !in.Observed.StandbySignal {
		return nil
	}
	unchanged := in.Stored.DB.Generation == start.DB.Generation && !changesFollowedDB(in, start.DB)
	if !unchanged || in.State.Outage.Code != event.PostgresStartedAgain {
		return nil
	}
	start.WithoutStore = true
	return start
}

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
	if step := reload(in, db, mode, false); step != nil {
		return step
	}
	if stopsStuckReplay(in, db) {
		return stop(in, stuckReplay())
	}
	if in.Observed.LoginsBlocked && in.Stored.DB.Generation != db.Generation && !conf.ServesStandbyCluster(in.Data, db) {
		return recordGeneration(in, db) // otherwise the standby can't be elected
	}
	if !in.Observed.Queried {
		return fetchArchivedWALFirst(in, db, Wait{Because("waiting for the instance to accept connections")})
	}
	if step := changeSlots(in.Observed.Slots, db); !step.IsEmpty() {
		return step
	}
	if step := restartIfNeeded(in, db); step != nil {
		return step
	}
	if in.Stored.DB.Generation != db.Generation {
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

// promotedManually reports whether a user, and not the keeper, has promoted the standby. The WAL written since then is
// kept, and says nothing about the state of the cluster (protocol.md K9). An interrupted rewind also leaves data
// without standby.signal, but that data is useless.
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
	abandoned := in.State.Attempts.of(db).EndNotFound || timedOut || in.State.CannotRecover(in.Observed)
	return !in.Observed.WALEnd.Exact && !abandoned
}
