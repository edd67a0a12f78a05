// Package stall tells work that is slow from work that is stuck. It has one rule: work is stuck if it doesn't advance
// and its processes don't work, and working without advancing is excused only for a limited time.
//
// Start with Meter. The keeper has one for each of these waits:
//
//	wait                       advances with                works while                     quiet       excuse
//	unblock.standstill         the record, a page of I/O    the startup process is awake    3 s         unlimited
//	monitor.stuckReplayTracker the segment, a page of I/O   the startup process works       5 s         unlimited
//	monitor.lacksWAL           any progress of recovery                                     5 s
//	monitor.stageHistory       the stage's position                                         by stage
//	disks.deviceProgress       256 KiB written              it is unknown, or throttled     1 min       one request
//	commits.queue              a flush of WAL               a process awaits disk or CPU                5 min
//	execute.shutdownProgress   a MiB written                a backend or the device works               StopTimeout
//	postmaster.senderWait      the checkpoint, WAL read                                     1 or 5 s
//	postmaster.archiverWait    the archiver's file                                          10 s
//	proc.childMeters           any I/O, or 0.1 s of CPU                                     1 or 2 s
package stall

import (
	"time"

	"stolon/internal/mono"
)

// A Reading is what one sample shows of some work. Each of the first three fields can show that the work has advanced.
type Reading[P comparable] struct {
	// Position is where the work stands. Any change is progress.
	Position P
	// IO counts bytes, or other work. It is progress once it has grown by Limits.MinIO.
	IO uint64
	// Advanced reports progress that the caller has established in another way, or that there is nothing to wait for.
	Advanced bool

	// Works reports that the processes use the CPU or wait for a disk, so that they may only be slow.
	Works bool
}

// Limits are the thresholds of one wait.
type Limits struct {
	// MinIO is the least I/O that counts as progress. If it is 0, Reading.IO is ignored.
	MinIO uint64
	// Quiet is how long the processes must neither advance nor work until they are Stuck.
	Quiet time.Duration
	// MaxExcuse is for how long after the last progress Reading.Works counts. If it is 0, there is no limit.
	MaxExcuse time.Duration
}

// State is what a Meter concludes from a reading.
type State int

// The states. Each can follow any other.
const (
	Advancing State = iota // the reading is the first one, or shows progress
	Working                // there is no progress, but the processes work, and that is still excused
	Waiting                // they don't, or it isn't, but for less than Limits.Quiet
	Stuck                  // that has lasted for Limits.Quiet
)

// A Meter follows one piece of work. The zero value has seen no reading, and a copy continues independently.
type Meter[P comparable] struct {
	started bool

	// position, io and advancedAt are from the last reading that was Advancing.
	position   P
	io         uint64
	advancedAt mono.Time

	quiet time.Duration
	// wasQuiet reports that no work was excused in the last reading, which was taken at readAt.
	wasQuiet bool
	readAt   mono.Time
}

// Observe records a reading that was taken at the given time, which must not precede that of an earlier one.
func (m *Meter[P]) Observe(at mono.Time, r Reading[P], l Limits) State {
	hasDoneIO := l.MinIO != 0 && r.IO >= m.io+l.MinIO
	advanced := !m.started || r.Advanced || r.Position != m.position || hasDoneIO
	if advanced {
		*m = Meter[P]{started: true, position: r.Position, io: r.IO, advancedAt: at}
	}

	isExcused := r.Works && (l.MaxExcuse == 0 || at.Sub(m.advancedAt) < l.MaxExcuse)
	if !isExcused && m.wasQuiet {
		m.quiet += at.Sub(m.readAt)
	}
	m.wasQuiet = !isExcused
	m.readAt = at

	switch {
	case advanced:
		return Advancing
	case isExcused:
		return Working
	case m.quiet < l.Quiet:
		return Waiting
	}
	return Stuck
}

// Position returns the position in the last reading.
func (m *Meter[P]) Position() P { return m.position }

// Quiet returns for how long the processes have not worked since the last progress. The time between two readings
// counts only if neither shows work. So a moment of sleep adds nothing, and a moment of work takes nothing away.
func (m *Meter[P]) Quiet() time.Duration { return m.quiet }
