package keeper

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// A recovery that has reached its target can't reach it once more: PostgreSQL would
// refuse to start for ever. What went wrong after it is tried again without.
func TestARecoveryThatIsOverIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		spec := master()
		spec.InitMode = cluster.InitPITR
		spec.PITRConfig = &cluster.PITRConfig{DataRestoreCommand: "x", RecoveryTargetSettings: &cluster.RecoveryTargetSettings{RecoveryTargetName: "here"}}
		b.create(spec, nil)
		b.pg.fails["ready"] = postgresql.ErrLoginRejected
		b.start()
		defer b.stop()
		settle(2*restoreBackoff + time.Second)
		var recovered []bool
		b.pg.set(func() { recovered = slices.Clone(b.pg.recovered) })
		if len(recovered) < 2 || !recovered[0] || slices.Contains(recovered[1:], true) {
			t.Errorf("starts with a recovery: %t, want the first one and no other", recovered)
		}
		b.pg.set(func() { delete(b.pg.fails, "ready") })
		settle(2 * restoreBackoff)
		running := false
		b.pg.set(func() { running = b.pg.look.Running })
		if !running {
			t.Error("it does not run once the login is taken")
		}
	})
}
