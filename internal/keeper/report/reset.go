package report

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
)

// addWALReset completes the report of a DB whose WAL was reset, and reports whether that is the case. Such a report has
// no sample even if the instance runs, because its position would suggest that it has every commit (protocol.md K42).
func addWALReset(st *cluster.PostgresState, in reconcile.Input) bool {
	reset := in.WALReset()
	if !reset.Happened() || !in.Stored.DB.Holds(reset.DB) {
		return false
	}

	st.WALReset = cluster.ResetAndDown
	if reset.HasRun {
		st.WALReset = cluster.ResetAndRun
	}
	// The sentinel need not wait for a start. But in a pause an operator may still make one, so the failure counts only
	// when the keeper has inspected the instance after the pause.
	if in.PauseID == "" && in.State.AckedPauseID == "" {
		st.StartFailures = cluster.MaxStartFailures
		st.StartError = "its WAL was reset with pg_resetwal"
	}
	return true
}
