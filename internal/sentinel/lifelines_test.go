package sentinel

import (
	"testing"

	"stolon/internal/lifeline"
)

// A container has ended, and its keeper already reports from the next one. A late notification about the first one
// must not be taken for the exit of a sentinel.
func TestDroppedLifelineIsIgnored(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")

		s.handleLifeline(t.Context(), lifeline.Event{UID: "boot1", State: lifeline.Exited})
		if logged := f.logs.FilterMessageSnippet("has exited").All(); len(logged) > 0 {
			t.Errorf("logged %v, want no exit", logged)
		}
	})
}
