package plan_test

import (
	"runtime"
	"testing"

	"stolon/internal/sentinel/plan/plantest"
)

// The cost of a decision is measured in allocated bytes, which don't depend on the machine's load.
func TestDecisionCostIsLinearInKeepers(t *testing.T) {
	bytesPerKeeper := func(keepers int) uint64 {
		c, err := plantest.Idle(keepers)
		if err != nil {
			t.Fatal(err)
		}

		const runs = 5
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range runs {
			c.Pass()
		}
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / uint64(runs*keepers)
	}

	if few, many := bytesPerKeeper(30), bytesPerKeeper(300); many > few*3/2 {
		t.Errorf("a decision allocates %d bytes per keeper for 30 keepers and %d for 300", few, many)
	}
}
