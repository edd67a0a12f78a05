package commits

import (
	"cmp"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/stall"
)

// maxFlushesInQueue is how many flushes a process may have to wait for until it can insert a WAL record: the one that
// is running, that of the WAL writer which is queued behind it, and one more because lightweight locks are not fair.
const maxFlushesInQueue = 3

// queue follows what a commit would have to wait for: the disk, the standbys and the processor.
type queue struct {
	// flushed and confirmed follow the observation's Position and Confirmed.
	flushed, confirmed position
	// advancedAt is when the WAL behind which a test was waiting last advanced.
	advancedAt mono.Time
	// walStandstill limits for how long an overload explains a doubt while the WAL doesn't advance.
	walStandstill stall.Meter[struct{}]
	// lackedCPUAt is when a lack of processor time last explained the doubt, or zero.
	lackedCPUAt mono.Time
	// longFlush is zero while there is a current sample, and restarts when a test completes.
	longFlush longFlush
	// sampledAt is when there last was a current sample, and awaitedDiskAt when a process last waited for the saturated
	// disk while there was none.
	sampledAt, awaitedDiskAt mono.Time
}

// longFlush counts the flushes of a primary whose samples time out. No query can show them then. But a WAL sender sends
// only flushed WAL, and its process title shows how far it has got.
type longFlush struct {
	sentWAL   string // the last Activity.SentWAL that was known
	completed int    // how often it has changed
}

func newQueue(first postgresql.Observation) queue {
	return queue{sampledAt: first.At, flushed: position{lsn: first.Position}, confirmed: position{lsn: first.Confirmed}}
}

// observe updates the queue. inDoubt reports that a commit might not complete.
func (q *queue) observe(in input, inDoubt bool) {
	if !in.hasCurrentSample() {
		q.observeLongFlush(in, inDoubt)
		return
	}
	q.observeSample(in, inDoubt)
	q.longFlush = longFlush{}
	q.sampledAt = in.now
}

// observeSample records what a running test waits for, and whether that queue advances. New WAL alone proves nothing,
// because other processes keep writing WAL while every commit hangs on a lock.
func (q *queue) observeSample(in input, inDoubt bool) {
	o := in.instance
	wasFlushed := q.flushed.observe(o.Position, o.At)
	wasConfirmed := q.confirmed.observe(o.Confirmed, o.At)

	// On a saturated disk, one flush or the creation of one segment can take longer than failInterval, so no position
	// advances although the disk works. Meanwhile the test may even wait for its transaction ID, because the background
	// writer holds XidGenLock while it inserts WAL (LogStandbySnapshot in standby.c).
	diskAdvances := q.observeOverload(in, inDoubt, wasFlushed, o.TestAwaitsIO)

	var advanced bool
	switch o.TestCommitWait {
	case postgresql.TestAwaitsOther:
		advanced = diskAdvances
	case postgresql.TestAwaitsWAL:
		advanced = wasFlushed || diskAdvances
	case postgresql.TestAwaitsFinalLock:
		// The test has flushed its WAL, and waits for neither the disk nor a standby. No queue explains that.
	case postgresql.TestAwaitsStandby:
		advanced = wasConfirmed
	}
	if advanced {
		q.advancedAt = in.now
	}
}

// observeLongFlush takes the place of observeSample for a primary whose samples time out.
//
// A process may hold XidGenLock while it waits for a slow flush. A login then waits for that lock, and holds
// ProcArrayLock meanwhile (ProcArrayAdd in procarray.c). Every query hangs, just as if a process had stopped with
// ProcArrayLock. The difference is that a healthy primary continues once the holder of XidGenLock has inserted its
// record. So the saturated disk is accepted as the cause only until maxFlushesInQueue flushes have completed.
func (q *queue) observeLongFlush(in input, inDoubt bool) {
	flush, sent := &q.longFlush, in.processes.SentWAL
	wasFlushed := sent != "" && flush.sentWAL != "" && sent != flush.sentWAL
	if wasFlushed && in.walSaturated {
		flush.completed++
	}
	flush.sentWAL = cmp.Or(sent, flush.sentWAL)

	if q.observeOverload(in, inDoubt, wasFlushed, in.processes.AwaitsDisk) && flush.completed < maxFlushesInQueue {
		q.advancedAt = in.now
		q.awaitedDiskAt = in.now
	}
}

// observeOverload records a lack of processor time, which can explain any wait. It reports whether a process waits for
// the saturated disk, which explains only some.
//
// Neither proves that the server works. The device may work only for others, or hang without showing it, and the
// process may be running a query. So both explanations end when the WAL has not advanced for overloadTimeout.
func (q *queue) observeOverload(in input, inDoubt, walAdvanced, awaitsDisk bool) (awaitsSaturatedDisk bool) {
	reading := stall.Reading[struct{}]{Advanced: walAdvanced || !inDoubt, Works: true}
	if q.walStandstill.Observe(in.now, reading, stall.Limits{MaxExcuse: in.overloadTimeout}) == stall.Stuck {
		return false
	}

	if in.processes.LacksCPU {
		q.lackedCPUAt = in.now
		q.advancedAt = in.now
	}
	return in.walSaturated && awaitsDisk
}

func (q *queue) lacksCPU(in input) bool {
	return in.happenedWithin(q.lackedCPUAt, cluster.TestCommitTimeout)
}

// diskDelaysSamples reports whether the saturated disk, from which the samples must read, explains why there are none.
func (q *queue) diskDelaysSamples(in input) bool {
	return in.happenedWithin(q.awaitedDiskAt, in.failInterval) && in.happenedWithin(q.sampledAt, in.overloadTimeout)
}
