package ctl

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// The store stops answering at a command's first write, or just after it.
func TestCommandsReportAnUnknownOutcome(t *testing.T) {
	for args, answeredWrites := range map[string]int32{
		"switchover --yes":                     1,
		"switchover --yes --to keeper0":        0,
		"switchover --yes --at 03:00":          0,
		"reinit --yes keeper0":                 2, // the history, and the operation
		"reload --yes keeper0":                 1,
		"failkeeper --yes keeper0":             0,
		"removekeeper keeper0":                 0,
		"pause --yes":                          0,
		"init --yes --replace":                 0,
		`update --patch {"maxStandbyLag":100}`: 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.load("async")
			f.upgradeProcesses()
			var writes atomic.Int32
			f.hook = func(_ context.Context, r memory.Request) error {
				lost := writes.Load() >= max(answeredWrites, 1)
				if r.Stage == memory.After {
					return nil
				}
				if r.Kind == memory.Commit {
					lost = writes.Add(1) > answeredWrites
				}
				if lost {
					return &store.TimeoutError{Text: "no answer"}
				}
				return nil
			}

			r := f.run("", strings.Fields(args)...)
			if r.code != exitUnknown || !strings.Contains("\n"+r.stderr, "\nthe outcome is unknown: ") {
				t.Errorf("stolonctl %s ended with %+v, want an unknown outcome", args, r)
			}
		})
	}
}
