package execute

import (
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/stall"
)

// shutdownProgress decides whether a shutdown advances (protocol.md W1). The writes of its checkpoint always count,
// because crash recovery would take longer than the rest of that checkpoint.
type shutdownProgress struct {
	// awaitsBackends also counts the work that precedes the checkpoint or delays it. A backend may take long to notice the
	// shutdown, as while it writes the graph of an HNSW index or compiles a query, and on a saturated device one fsync
	// can take many seconds.
	awaitsBackends bool

	meter    stall.Meter[struct{}]
	previous *postgresql.Activity // nil before the first observation, whose counters include earlier work
	// deviceWrote is the last known DeviceWroteMiB, which is 0 whenever no process waits for the device.
	deviceWrote uint64
}

// observe reports whether the shutdown has advanced since the previous call.
func (p *shutdownProgress) observe(dir postgresql.DataDirStatus, now mono.Time) bool {
	// A backend may compute without end, and a device may be busy for others while the instance hangs.
	limits := stall.Limits{MaxExcuse: StopTimeout}

	current, previous := dir.Activity, p.previous
	p.previous = &current
	if previous == nil {
		p.meter.Observe(now, stall.Reading[struct{}]{}, limits)
		return false
	}

	checkpointWrote := current.CheckpointerWrote>>20 > previous.CheckpointerWrote>>20
	backendsWrote := current.BackendsWrote>>20 > previous.BackendsWrote>>20
	deviceWorks := dir.DeviceIsLimited || (p.deviceWrote != 0 && dir.DeviceWroteMiB > p.deviceWrote)
	reading := stall.Reading[struct{}]{
		Advanced: checkpointWrote || (p.awaitsBackends && backendsWrote),
		Works:    p.awaitsBackends && (deviceWorks || current.BackendsCPU > previous.BackendsCPU),
	}
	if !reading.Advanced {
		p.deviceWrote = max(p.deviceWrote, dir.DeviceWroteMiB)
	}
	return p.meter.Observe(now, reading, limits) != stall.Stuck
}
