package reconcile

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// ListProof says how the keeper can prove that commits wait for the next list of synchronous standbys (protocol.md
// K29).
//
// Commits wait only while a flag in shared memory is set. The checkpointer sets or clears it some time after it has
// read synchronous_standby_names (SyncRepUpdateSyncStandbysDefined in syncrep.c). A commit that waits shows that the
// flag is set now, but the checkpointer may be about to clear it for an empty list that it has read earlier. So such a
// commit is a proof only if no list has been empty since the flag was known to be clear.
//
//	a start with a list                                      -> ByWaitingCommit
//	a start with an empty list                               -> AfterIgnoringCommit
//	a list that is in force is emptied                       -> AfterIgnoringCommit
//	AfterIgnoringCommit, and a commit ignores the standbys   -> ByWaitingCommit
//	the commit guard may have cleared the flag               -> ByCheckpoints
//	the proof is complete, or anything else changes the list -> ByCheckpoints
type ListProof int

// The proofs.
const (
	// ByCheckpoints is always possible, but writes all dirty buffers at once.
	ByCheckpoints ListProof = iota
	// AfterIgnoringCommit means that the list is empty, and that the flag will stay clear once it is clear.
	AfterIgnoringCommit
	// ByWaitingCommit means that the flag will stay set once it is set.
	ByWaitingCommit
)

// proofAfterStart returns the ListProof of an instance that was started with these names.
func proofAfterStart(names string) ListProof {
	if names == "" {
		return AfterIgnoringCommit
	}
	return ByWaitingCommit
}

// proofAfterChange returns the ListProof once the instance may have read these names.
func (s State) proofAfterChange(names string) ListProof {
	switch {
	case names != "" && s.ListProof == ByWaitingCommit:
		return ByWaitingCommit
	case names == "" && (s.ListProof == AfterIgnoringCommit || !s.Applied.MayHaveEmptySyncList()):
		return AfterIgnoringCommit
	}
	return ByCheckpoints
}

// CommitIgnoredStandbys means that a commit has completed without a standby, after PlanReload had returned
// AfterIgnoringCommit.
func CommitIgnoredStandbys(s *State) { s.ListProof = ByWaitingCommit }

// ListProven means that commits are proven to wait for the list.
func ListProven(s *State) { s.ListProof = ByCheckpoints }

// feasibleProof returns how the list with these names is proven.
func feasibleProof(in Input, names string) ListProof {
	switch {
	case !in.Observed.Primary:
		return ByCheckpoints
	case strings.Contains(names, conf.FakeStandby):
		return ByCheckpoints // the test commit would never end, and no client can commit anyway
	case in.State.ListProof == AfterIgnoringCommit && !in.Observed.CheckpointerStarted:
		return ByCheckpoints // until the checkpointer has first written the flag, a commit says nothing about it
	}
	return in.State.ListProof
}

// mayIgnoreFirstList reports whether a primary may not wait yet for the list with which it was started.
func mayIgnoreFirstList(in Input) bool {
	observed := in.Observed
	isUnproven := in.State.ListProof == ByWaitingCommit && !observed.CheckpointerStarted
	return observed.Primary && observed.SyncNames != "" && isUnproven && ignoresListAtStart(observed.Version)
}

// ignoresListAtStart reports whether commits wait for no standby until the checkpointer has started. That is so in the
// minor releases before May 2025.
func ignoresListAtStart(v cluster.BinaryVersion) bool {
	firstFixed := map[int]int{13: 21, 14: 18, 15: 13, 16: 9, 17: 5}
	return v.Min < firstFixed[v.Maj]
}

// needsProof reports whether the list of synchronous standbys may go from empty to non-empty. A reload alone doesn't
// put such a list into force.
func needsProof(in Input, desired conf.Config) bool {
	return desired.Parameters[conf.SyncStandbyNames] != "" && !hasSyncListInForce(in)
}

// hasSyncListInForce reports whether every backend is known to wait for some list of synchronous standbys. An earlier
// keeper process may have established that.
func hasSyncListInForce(in Input) bool {
	if mayIgnoreFirstList(in) {
		return false
	}

	recorded := in.Stored.SyncListCheckpointer
	sameCheckpointer := recorded != 0 && recorded == in.Observed.CheckpointerPID
	stillInForce := sameCheckpointer && in.Observed.SyncNames != ""
	return stillInForce || !in.State.Applied.MayHaveEmptySyncList()
}
