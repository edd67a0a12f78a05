package reconcile

import (
	"time"

	"stolon/internal/mono"
)

// releaseDelay is how long the checkpointer gets to put an empty list of synchronous standbys into force.
const releaseDelay = time.Second

// ReleaseCommits has the commit guard put an empty list of synchronous standbys into force, because the checkpointer is
// too busy to do so (protocol.md K29).
type ReleaseCommits struct{ Reason }

// EmptyList describes the time since a primary's list of synchronous standbys was last seen to have a name.
type EmptyList struct {
	// Since is the time of the first inspection that has shown no name, or zero.
	Since mono.Time
	// Released reports that a ReleaseCommits has ended. Without the commit guard, another one would not help.
	Released bool
}

// releaseCommits returns the step for a primary whose commits wait although its list is empty, and otherwise nil.
func releaseCommits(in Input) Step {
	if !in.Observed.CommitsAwaitCheckpointer() || in.State.EmptyList.Released || !in.State.Applied.HasSyncList("") {
		return nil
	}

	why := Because("commits wait for the checkpointer to read the empty list of synchronous standbys")
	if in.Now.Sub(in.State.EmptyList.Since) < releaseDelay {
		return Wait{why}
	}
	return ReleaseCommits{why}
}

// ReleaseBegun means that the flag which makes commits wait may be cleared by another process than the checkpointer. A
// commit that doesn't wait then says nothing about the lists that the checkpointer has yet to act on.
func ReleaseBegun(s *State) { s.ListProof = ByCheckpoints }

// CommitsReleased means that a ReleaseCommits has ended.
func CommitsReleased(s *State) { s.EmptyList.Released = true }
