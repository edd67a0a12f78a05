package datadir

import (
	"testing"

	"stolon/internal/postgresql/proc"
)

func newDir(t *testing.T, o proc.Options) *Dir {
	t.Helper()
	return New(o, proc.NewTracker(o.DataDir), proc.NewRunner(o.BinDir), nil)
}
