package sentinel

import (
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/lifeline"
)

// A container ends, and its keeper reports from the next one. What arrives of the first then is
// not the exit of a sentinel.
func TestNewsOfADroppedLifelineAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		s.noteLifeline(t.Context(), lifeline.Event{UID: "boot1", State: lifeline.Exited})
		for _, e := range r.logs.All() {
			if strings.Contains(e.Message, "has exited") {
				t.Errorf("the sentinel says %q", e.Message)
			}
		}
	})
}
