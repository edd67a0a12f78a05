package execute

import (
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// shutdownProgress decides whether a shutdown advances (protocol.md W1). The writes of its checkpoint always count,
// because crash recovery would take longer than the rest of that checkpoint.
type shutdownProgress struct {
	// awaitsBackends also counts the work that precedes the checkpoint or delays it. A backend may take long to notice the
	// shutdown, as while it writes the graph of an HNSW index or compiles a query, and on a saturated device one fsync
	// can take many seconds.
	awaitsBackends bool

	previous *postgresql.DataDirStatus // nil before the first observation, whose counters include earlier work
	// deviceWrote is the last known DeviceWroteMiB, which is 0 whenever no process waits for the device.
	deviceWrote uint64
	wroteAt     mono.Time // when the instance itself last wrote
}

// observe reports whether the shutdown has advanced since the previous call.
func (p *shutdownProgress) observe(dir postgresql.DataDirStatus, now mono.Time) bool {
	previous := p.previous
	p.previous = &dir
	if previous == nil {
		p.wroteAt = now
		return false
	}

	backendsWrote := p.awaitsBackends && dir.BackendsWroteMiB > previous.BackendsWroteMiB
	if dir.CheckpointedMiB > previous.CheckpointedMiB || backendsWrote {
		p.wroteAt = now
		return true
	}

	deviceAdvanced := p.deviceWrote != 0 && dir.DeviceWroteMiB > p.deviceWrote
	p.deviceWrote = max(p.deviceWrote, dir.DeviceWroteMiB)
	isBusy := deviceAdvanced || dir.BackendsCPU > previous.BackendsCPU

	// A backend may compute without end, and a device may be busy for others while the instance hangs.
	return p.awaitsBackends && isBusy && now.Sub(p.wroteAt) < StopTimeout
}
