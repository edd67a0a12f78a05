package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
)

// checkUnusableData returns the step for a DB whose complete data must not run, or nil. The sentinel then elects
// another master, or assigns the keeper a new DB, for which the data is replaced.
func checkUnusableData(in Input, db *cluster.DB) Step {
	isMaster := in.Data.Cluster.Status.Master == db.UID

	if reset := in.WALReset(); reset.Happened() {
		refuse := Refuse{Reason: walWasReset(in.Process.KeeperUID, isMaster, reset.HasRun), NeedsResync: !isMaster}
		if in.paused() {
			return refuse // an operator who has started the instance must see the reason before the pause ends
		}
		return stopFirst(in, Because("its WAL was reset"), refuse)
	}

	// While the instance runs, the keeper's guard of the tablespaces stops it, and no observation shows the tablespace.
	if shared := in.Observed.SharedTablespace; shared.ForbidsRunning(isMaster, in.Observed.StandbySignal) {
		return Refuse{Reason: tablespaceIsShared(shared), NeedsResync: !isMaster}
	}
	return nil
}

// WALReset returns the stored record, updated with the observation.
//
// pg_resetwal discards the WAL, and writes a shutdown checkpoint beyond it, on the same timeline. The data then seems
// to have every commit of its standbys, although it lacks all that its files had not received (protocol.md K42).
func (in Input) WALReset() state.WALReset {
	r, db, o := in.Stored.WALReset, in.Stored.DB, in.Observed
	if !o.Initialized || db.UID == "" || o.DBUID != db.UID {
		return r
	}

	switch {
	case db.Initializing:
		hasOldData := in.Stored.DataPhase() == state.Rejoining && !in.HasCompleteBackup()
		if !hasOldData || r.SystemID != o.SystemID {
			return r
		}
	case r.DB != db.UID || r.SystemID != o.SystemID:
		r = state.WALReset{DB: db.UID, SystemID: o.SystemID, Since: o.Checkpoint}
	}

	if o.Checkpoint < r.Position { // an operator has put the data from before the reset back
		r.Position = 0
		r.HasRun = false
	}
	// Data that pg_upgrade or an adoption has prepared has run since, and so has a later checkpoint than its reset.
	if o.WALResetAt > r.Since || (o.WALResetAt != 0 && o.WALResetAt == o.Checkpoint) {
		r.Position = o.WALResetAt
	}
	isUntouched := o.Checkpoint == r.Position && o.State == postgresql.ShutDown && !o.Running
	r.HasRun = r.Happened() && (r.HasRun || !isUntouched)
	return r
}

// HasUsableData reports whether a cluster could be created from the local data, and would continue this one.
func (in Input) HasUsableData() bool {
	o := in.Observed
	isComplete := o.Initialized && !o.BackupLabel && !in.HasRestoredData() && in.Stored.DataPhase() != state.Rewriting
	isIntact := !in.WALReset().Happened() && o.SharedTablespace.Location == ""
	starts := !in.State.StartFailures.AreFinal()
	return isComplete && isIntact && starts && !in.HasForeignData()
}
