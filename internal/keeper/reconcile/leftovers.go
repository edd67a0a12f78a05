package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
)

// A master that recovers in place keeps the files that its crash has left. It passes over their numbers by itself, but
// a successor would use them, and this instance would replay that table into the old file. So the task SkipLeftoverOIDs
// makes the master reserve these numbers in its WAL. Until then the data counts as crashed, and is rewound if it is
// replaced (protocol.md K48).

// mayHaveLeftovers reports whether SkipLeftoverOIDs is due. A crash is not always recorded, because an operator may
// have started the server. So each incarnation is checked, unless it has begun as a standby, which keeps the check out
// of a failover.
func mayHaveLeftovers(in Input) bool {
	db := in.DB()
	if db == nil || !in.Observed.Primary || in.Data.RoutedDB() != db.UID {
		return false
	}
	return in.Stored.Crash.Happened() || in.Stored.Leftovers.Checked() != in.Observed.Incarnation()
}

// recordStandbyChecked spares a standby the check. It has been resynced since any crash as a primary, possibly by a
// keeper of 0.17, which doesn't clear the record (protocol.md K34).
func recordStandbyChecked(stored *state.State, in Input) {
	if db := in.DB(); db != nil && db.Spec.Role == cluster.RoleStandby {
		state.LeftoversChecked(in.Observed.Incarnation(), 0)(stored)
	}
}

// HasUnrecordedCrash reports whether a primary has restarted by itself after a crash (restart_after_crash), perhaps
// while no keeper was running. That must be recorded at once, because nothing shows it after a shutdown.
func HasUnrecordedCrash(observed postgresql.Observation, stored state.State) bool {
	hasCrashed := observed.RunsAsPrimary() && observed.HasCrashedSince(stored.Leftovers.Checked())
	return hasCrashed && !stored.Crash.Happened()
}
