package main

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"stolon/tests/lib/harness"
)

// A recorder is a testing.TB that records each failure as a violation. A fatal one ends only the current step.
type recorder struct {
	*harness.Script

	mu       sync.Mutex
	stepName string
	recorded []string
}

// step calls f, and reports whether it ran to its end. Its deferred calls run in any case.
func (r *recorder) step(name string, f func()) (completed bool) {
	r.mu.Lock()
	r.stepName = name
	r.mu.Unlock()

	var wg sync.WaitGroup
	wg.Go(func() {
		f()
		completed = true
	})
	wg.Wait()
	return completed
}

func (r *recorder) violations() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.recorded)
}

// Failed reports a failure before the first step, for which the harness prints all logs. A round saves its own.
func (r *recorder) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stepName == "" && len(r.recorded) > 0
}

// Error records a violation.
func (r *recorder) Error(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	violation := fmt.Sprintf("%s %s: %s", time.Now().Format(time.TimeOnly), r.stepName, fmt.Sprint(args...))
	r.recorded = append(r.recorded, violation)
	r.Script.Error("VIOLATION", violation)
}

// Errorf records a violation.
func (r *recorder) Errorf(format string, args ...any) { r.Error(fmt.Sprintf(format, args...)) }

// Fatal records a violation and ends the step.
func (r *recorder) Fatal(args ...any) {
	r.Error(args...)
	runtime.Goexit()
}

// Fatalf records a violation and ends the step.
func (r *recorder) Fatalf(format string, args ...any) { r.Fatal(fmt.Sprintf(format, args...)) }
