package reconcile

import (
	"fmt"
	"slices"
)

// wanted is what a step should be.
type wanted struct {
	kind  string
	holds func(Step) bool
}

// is wants a step of the type for which the checks hold.
func is[S Step](checks ...func(S) bool) wanted {
	return wanted{kind(*new(S)), func(got Step) bool {
		s, ok := got.(S)
		return ok && !slices.ContainsFunc(checks, func(holds func(S) bool) bool { return !holds(s) })
	}}
}

func kind(s Step) string { return fmt.Sprintf("%T", s) }

// runOf returns how the instance is to run after the step, the zero Run where it doesn't say.
func runOf(s Step) Run {
	run, _ := RunOf(s)
	return run
}

func tries(s Resync, method ResyncMethod) bool { return slices.Contains(s.Methods, method) }
