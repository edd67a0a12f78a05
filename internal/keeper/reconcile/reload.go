package reconcile

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// reload returns the step that gives a running instance its configuration, and whether that step is needed. It also
// applies to an instance that accepts no connections yet, which may need the configuration to get there.
func reload(in Input, db *cluster.DB, mode conf.Mode, access conf.Access) (step Reload, needed bool) {
	resumes := resumesArchiving(in)
	if resumes {
		// Compare with the empty archive_command that is really in effect.
		in.State = Apply(in.State, ArchivingResumes)
	}

	desired := in.Renderer(db).RenderForReload(mode, access)
	step = Reload{
		Run:              Run{DB: db, Mode: mode, Config: desired, UsersLockedOut: access == conf.InternalOnly},
		NeedsProof:       needsProof(in, desired),
		ResumesArchiving: resumes,
	}
	applied := in.State.Applied
	if applied == nil {
		step.Reason = Because("the active configuration is unknown")
		return step, true
	}

	// Only a query can confirm the list of synchronous standbys. If nothing else is in doubt, another reload is useless
	// until the instance accepts connections.
	current := applied.Confirmed()
	cannotConfirmList := applied.ListState == conf.ListUnknown && !in.Observed.Queried
	if cannotConfirmList && conf.Equal(current, conf.Without(desired, conf.SyncStandbyNames)) {
		return Reload{}, false
	}

	if step.NeedsProof && mayIgnoreFirstList(in) {
		step.Reason = Because("this minor release may not wait for the synchronous standbys yet")
		return step, true
	}

	sameAccess := in.State.UsersLockedOut == step.UsersLockedOut
	if sameAccess && !cannotConfirmList && conf.Equal(current, desired) {
		return reloadUnchanged(in, step)
	}
	if sameAccess && mayPostpone(in, step, current) {
		return Reload{}, false
	}

	step.Reason = Because("%v", strings.Join(conf.Diff(current, desired), ", "))
	return step, true
}

// reloadUnchanged is reload for an instance that already has the configuration of the step.
func reloadUnchanged(in Input, step Reload) (_ Reload, needed bool) {
	switch {
	case in.isRequested(cluster.OpReload) && in.Observed.Queried:
		step.Reason = Because("an operator requested a reload")
		step.Requested = true
		return step, true
	case len(UncheckedIdentPatterns(in, step.DB)) > 0:
		step.Reason = Because("pgIdent must be checked")
		return step, true
	}
	return Reload{}, false
}

// mayPostpone reports whether the step would only remove the recovery settings from a primary that was just promoted.
// A primary ignores those settings, so neither its clients nor its list of synchronous standbys should wait for that
// reload. The next change removes them too.
func mayPostpone(in Input, step Reload, current conf.Config) bool {
	if in.isRequested(cluster.OpReload) || len(UncheckedIdentPatterns(in, step.DB)) > 0 {
		return false
	}
	onlyRecoveryDiffers := conf.Equal(conf.WithoutRecovery(current), conf.WithoutRecovery(step.Config))
	return onlyRecoveryDiffers && justPromoted(in, step.DB, step.Mode)
}

// justPromoted reports whether the primary may still be on the critical path of a failover: it has not recorded its
// generation yet, or it has synchronous standbys, whose arrival changes its list.
func justPromoted(in Input, db *cluster.DB, mode conf.Mode) bool {
	if mode != conf.Primary || in.Stored.Promotion.DB != db.UID {
		return false
	}
	return in.Stored.DB.Generation != db.Generation || len(db.Spec.SynchronousStandbys) > 0
}

// RecordBegun updates what must be on disk before the instance is reloaded. standbySignal is as for Run.Record.
func (r Reload) RecordBegun(stored *state.State, standbySignal bool) {
	// An operator has started the primary as a standby, which counts as a crash (see hasCrashedAsPrimary). The reload
	// replaces the record that the data ran as a primary, so the crash must be recorded now.
	if stored.RanAsPrimary() && standbySignal {
		state.CrashPresumed(stored)
	}

	r.Record(stored, standbySignal)

	// If the keeper is killed during this reload, its next process must not assume that a list is in force
	// (protocol.md K29).
	if r.NeedsProof || r.Config.Parameters[conf.SyncStandbyNames] == "" {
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
	// TerminateStaleSenders is true before a promoted primary gets its first list of real standbys, if the promotion has
	// discarded an incomplete record. WAL senders from before the promotion may have sent that record, so their standbys
	// have confirmed positions that the primary writes again. The placeholder stays until they are gone (protocol.md K5).
	TerminateStaleSenders bool
	// ChangesSyncList reports that the list of synchronous standbys must be confirmed afterwards.
	ChangesSyncList bool
	// Proof is how the list can be proven to be in force, if the step needs that.
	Proof ListProof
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
	hasOtherUpstream := previous.DB != step.Followed(previous).DB
	leavesFollowed := previous.DB != "" && (hasNoUpstream || hasOtherUpstream)
	// A standby that awaits WAL switches its upstream by itself.
	keepsReceiving := in.Observed.ReceiverUp && !in.Observed.AwaitsWAL

	// A standby's list is not active for the monitor, so a promoted primary must confirm even an unchanged one.
	activatesList := isPrimary && !in.State.SyncList.Active

	plan := ReloadPlan{
		Config:                step.Config,
		TerminateStaleSenders: isPrimary && listsStandbys && in.Stored.Promotion.StaleSenders,
		ChangesSyncList:       !in.State.Applied.HasSyncList(names) || activatesList,
		Proof:                 feasibleProof(in, names),
		TerminateReceiver:     leavesFollowed && keepsReceiving,
		AdmitsUsers:           in.State.UsersLockedOut && !step.UsersLockedOut,
	}
	if in.State.ArchivingSuspended {
		plan.Config = conf.SuspendArchiving(step.Config)
	}
	return plan
}
