package reconcile

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// reload returns the step that gives a running instance its configuration, or nil if it has it. An instance that
// accepts no connections yet may need the configuration to get there.
func reload(in Input, db *cluster.DB, mode conf.Mode, lockOutUsers bool) Step {
	resumes := resumesArchiving(in)
	if resumes {
		in.State = Apply(in.State, ArchivingResumes) // so that archive_command differs
	}

	access := conf.AllUsers
	if lockOutUsers {
		access = conf.InternalOnly
	}
	desired := in.Renderer(db).RenderForReload(mode, access)

	applied := in.State.Applied
	step := Reload{
		Run:              Run{DB: db, Mode: mode, Config: desired, UsersLockedOut: lockOutUsers},
		Checkpoint:       needsCheckpoint(in, desired),
		ResumesArchiving: resumes,
	}
	if applied == nil {
		step.Reason = Because("the active configuration is unknown")
		return step
	}

	current := applied.Confirmed()
	sameAccess := in.State.UsersLockedOut == lockOutUsers
	requested := in.isRequested(cluster.OpReload)
	checksIdent := len(UncheckedIdentPatterns(in, db)) > 0
	if applied.ListState == conf.ListUnknown && !in.Observed.Queried {
		// The list can't be confirmed until the instance accepts connections.
		if conf.Equal(current, conf.Without(desired, conf.SyncStandbyNames)) {
			return nil
		}
	} else if sameAccess && conf.Equal(current, desired) {
		switch {
		case requested && in.Observed.Queried:
			step.Reason = Because("an operator requested a reload")
			step.Requested = true
		case checksIdent:
			step.Reason = Because("pgIdent must be checked")
		default:
			return nil
		}
		return step
	}

	// After a promotion, neither clients nor the list of synchronous standbys should wait for the removal of the
	// recovery settings. It is combined with the next change.
	onlyRecoveryDiffers := conf.Equal(conf.WithoutRecovery(current), conf.WithoutRecovery(desired))
	postponable := sameAccess && onlyRecoveryDiffers && !requested && !checksIdent
	if postponable && justPromoted(in, db, mode) {
		return nil
	}

	step.Reason = Because("%v", strings.Join(conf.Diff(current, desired), ", "))
	return step
}

// justPromoted reports whether the primary may still be on the critical path of a failover: it has not recorded its
// generation yet, or it has synchronous standbys, whose arrival changes its list.
func justPromoted(in Input, db *cluster.DB, mode conf.Mode) bool {
	if mode != conf.Primary || in.Stored.Promotion.DB != db.UID {
		return false
	}
	return in.Stored.DB.Generation != db.Generation || len(db.Spec.SynchronousStandbys) > 0
}

// needsCheckpoint reports whether the list of synchronous standbys may go from empty to non-empty. Only after a
// checkpoint has every backend noticed that it must wait (protocol.md K29); see SyncRepUpdateSyncStandbysDefined in
// syncrep.c.
func needsCheckpoint(in Input, desired conf.Config) bool {
	return desired.Parameters[conf.SyncStandbyNames] != "" && !hasSyncListInForce(in)
}

// hasSyncListInForce reports whether every backend is known to wait for some list of synchronous standbys. An earlier
// keeper process may have established that.
func hasSyncListInForce(in Input) bool {
	recorded := in.Stored.SyncListCheckpointer
	stillInForce := recorded != 0 && recorded == in.Observed.CheckpointerPID && in.Observed.SyncNames != ""
	return stillInForce || !in.State.Applied.MayHaveEmptySyncList()
}

// RecordBegun updates what must be on disk before the instance is reloaded. standbySignal is as for Run.Record.
func (r Reload) RecordBegun(stored *state.State, standbySignal bool) {
	// An operator has started the primary as a standby, which counts as a crash (see hasCrashedAsPrimary). The reload
	// replaces the record that the data ran as a primary, so the crash must be recorded now.
	if stored.RanAsPrimary() && standbySignal {
		state.CrashPresumed(stored)
	}

	r.Record(stored, standbySignal)
	if r.Checkpoint || r.Config.Parameters[conf.SyncStandbyNames] == "" {
		stored.SyncListCheckpointer = 0
	}
}

// IsOutdated reports whether the DB has another generation by now, or a primary needs another list of synchronous
// standbys.
func (r Reload) IsOutdated(in Input) bool {
	db := in.DB()
	if db == nil || db.UID != r.DB.UID || db.Generation != r.DB.Generation {
		return true
	}
	if r.Mode != conf.Primary || !in.Observed.Queried {
		return false
	}
	return in.Renderer(db).SyncNames(r.Mode) != r.Config.Parameters[conf.SyncStandbyNames]
}

// ReloadPlan lists what a Reload involves at the moment of its execution.
type ReloadPlan struct {
	// Config is what to write. It differs from the step's while archiving is suspended.
	Config conf.Config
	// TerminateStaleSenders is true before a promoted primary gets its first list of real standbys. Until the WAL
	// senders that could confirm discarded WAL are gone, commits wait for the placeholder (protocol.md K5).
	TerminateStaleSenders bool
	// ChangesSyncList reports that the list of synchronous standbys must be confirmed afterwards.
	ChangesSyncList bool
	// TerminateReceiver is true if the standby still streams from its previous master. PostgreSQL switches only when
	// replay needs more WAL, and would until then receive WAL that the new master lacks (protocol.md K17); see
	// pendingWalRcvRestart in xlogrecovery.c.
	TerminateReceiver bool
	// AdmitsUsers reports that the reload ends a lockout.
	AdmitsUsers bool
}

// PlanReload returns the plan for a step. It is separate from Next because a promotion executes several reloads.
func PlanReload(in Input, step Reload) ReloadPlan {
	names := step.Config.Parameters[conf.SyncStandbyNames]
	isPrimary := step.Mode == conf.Primary
	listsStandbys := names != "" && names != conf.FakeStandby

	previous := in.Stored.Followed
	hasNoUpstream := step.Mode == conf.Standby && step.Config.Recovery.PrimaryConninfo == ""
	leavesFollowed := previous.DB != "" && (hasNoUpstream || previous.DB != step.Followed(previous).DB)

	plan := ReloadPlan{
		Config:                step.Config,
		TerminateStaleSenders: isPrimary && listsStandbys && in.Stored.Promotion.StaleSenders,
		ChangesSyncList:       !in.State.Applied.HasSyncList(names) || (isPrimary && !in.State.SyncList.Active),
		TerminateReceiver:     leavesFollowed && in.Observed.ReceiverUp && !in.Observed.AwaitsWAL,
		AdmitsUsers:           in.State.UsersLockedOut && !step.UsersLockedOut,
	}
	if in.State.ArchivingSuspended {
		plan.Config = conf.SuspendArchiving(step.Config)
	}
	return plan
}
