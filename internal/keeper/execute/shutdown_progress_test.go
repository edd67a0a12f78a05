package execute

import (
	"testing"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

func TestShutdownAdvancesOnlyWhileSomethingWorks(t *testing.T) {
	type status = postgresql.DataDirStatus
	checkpoint := func(s uint64) status { return status{Activity: postgresql.Activity{CheckpointerWrote: s << 20}} }
	backend := func(s uint64) status { return status{Activity: postgresql.Activity{BackendsWrote: s << 20}} }
	cpu := func(s uint64) status { return status{Activity: postgresql.Activity{BackendsCPU: time.Duration(s)}} }
	const limit, end = StopTimeout, 3 * StopTimeout
	for name, tt := range map[string]struct {
		at             func(second uint64) status
		awaitsBackends bool
		wantUntil      time.Duration
	}{
		"the checkpoint writes": {checkpoint, false, end},
		"a backend is ignored":  {backend, false, 0},
		"a backend writes":      {backend, true, end},
		"a backend runs":        {cpu, true, limit},
		"the device writes":     {func(s uint64) status { return status{DeviceWroteMiB: s} }, true, limit},
		"a limit delays it":     {func(uint64) status { return status{DeviceIsLimited: true} }, true, limit},
		"a process reads":       {func(s uint64) status { return status{DeviceWroteMiB: s % 2 * 100} }, true, 0},
	} {
		progress := shutdownProgress{awaitsBackends: tt.awaitsBackends}
		var until time.Duration
		for elapsed := time.Second; elapsed <= end; elapsed += time.Second {
			if progress.observe(tt.at(uint64(elapsed.Seconds())), mono.Time(0).Add(elapsed)) {
				until = elapsed
			}
		}
		if until != tt.wantUntil {
			t.Errorf("%s: it advances until %s, want %s", name, until, tt.wantUntil)
		}
	}
}
