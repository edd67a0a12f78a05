package commits

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// CommitState is what is known of a primary's commits.
type CommitState int

const (
	// CommitsUnknown means that there is no evidence: no client commits, and a test commit is not needed, is not
	// possible, or has proven nothing.
	CommitsUnknown CommitState = iota
	// CommitsCompleting means that a client's commit or the last test commit has completed, and that nothing has
	// contradicted that since.
	CommitsCompleting
	// CommitsQueued means that commits wait for a processor, or behind other WAL, which the disk is writing or the
	// standbys are confirming. The primary is overloaded but works, so this state never causes a failover.
	CommitsQueued
	// CommitsStalled means that no client's commit completes, and that the test commit hangs or has failed with an I/O
	// error. It reaches the sentinel as cluster.Stage.CommitsStalled, and can cause a failover.
	CommitsStalled
)

// Evidence is what a Watcher has found. The zero value means that nothing is known.
type Evidence struct {
	Commits CommitState
	// Since is when the commits began to wait. It is set only for CommitsQueued and CommitsStalled.
	Since mono.Time
	// Error is the I/O error of the test commit. It is set only for CommitsStalled, and is "" if the test hangs.
	Error string
	// AwaitsStandby reports that the test commit which hangs has waited for a standby, or that commits are queued for a
	// standby while there is no sample.
	AwaitsStandby bool
	// Hangs is cluster.Stage.Hangs.
	Hangs bool
	// LacksCPU reports that the server is short of processor time. It is set only for CommitsQueued.
	LacksCPU bool
	// Overdue reports that the commits have waited for failInterval. It is set only for CommitsQueued. The wait still
	// doesn't count against the primary, but it is shown as an outage, because it is one for the clients.
	Overdue bool
	// OnlySlow reports that the primary serves clients although the keeper's samples time out: the test commits have
	// seen clients commit within failInterval, or complete on a saturated disk, or the commits are queued.
	// Package assess then calls the instance Slow.
	OnlySlow bool
}

// state is the situation of a primary's commits. The first one that applies counts.
type state int

const (
	// testFailed means that the last test has ended with an I/O error.
	testFailed state = iota
	// heldBySlowStandby means that a commit keeps a catalog locked, so that there is no sample, while it waits for
	// standbys that all answer. A test waits for them too, and proves nothing. respondToLock in lock.go limits this state
	// to slowStandbyFactor times failInterval.
	heldBySlowStandby
	// testHangs means that the running test is late, and that its queue has not advanced for cluster.TestCommitTimeout.
	testHangs
	// testIsQueued means that the running test is late, but its queue advances.
	testIsQueued
	// standbyIsSlow means that clients wait for a standby that advances.
	standbyIsSlow
	// standbyStalls means that they wait for one that doesn't.
	standbyStalls
	// starved means that the samples time out for lack of processor time.
	starved
	// settled means that nothing contradicts the last result.
	settled
)

// state returns the state after observe.
func (t *tracker) state(in input) state {
	// Each commit of a client restarts the doubt, so a test is never late while clients commit.
	const timeout = cluster.TestCommitTimeout
	testIsLate := in.hasLasted(t.test.began, timeout) && in.hasLasted(t.doubtSince, timeout)

	switch {
	case t.commits == CommitsStalled:
		return testFailed
	case !in.standbyAwaitedSince.IsZero() && !in.hasCurrentSample():
		return heldBySlowStandby
	case testIsLate && in.hasLasted(max(t.test.began, t.queue.advancedAt), timeout):
		return testHangs
	case testIsLate:
		return testIsQueued
	case t.clients.awaitStandby(in) && t.clients.standbyAdvances(in):
		return standbyIsSlow
	case t.clients.awaitStandby(in):
		return standbyStalls
	case t.queue.lacksCPU(in) && in.samplesTimeOut():
		return starved
	}
	return settled
}

// evidence returns what is known after observe.
func (t *tracker) evidence(in input) Evidence {
	switch t.state(in) {
	case testFailed:
		return Evidence{Commits: CommitsStalled, Since: t.doubtSince, Error: t.failure}
	case heldBySlowStandby:
		e := t.queuedSince(in, in.standbyAwaitedSince)
		e.AwaitsStandby = true
		return e
	case testHangs:
		e := Evidence{Commits: CommitsStalled, Since: t.doubtSince, AwaitsStandby: t.test.phase == testAwaitsStandby}
		e.Hangs = !e.AwaitsStandby && t.work.hasCeased(in)
		return e
	case testIsQueued:
		return t.queuedSince(in, max(t.test.began, t.doubtSince))
	case standbyIsSlow:
		return t.queuedSince(in, max(t.clients.standbyDelaysSince, t.clients.committedAt))
	case standbyStalls:
		return Evidence{} // so that the report keeps the stalled stage that the samples show
	case starved:
		return t.queuedSince(in, t.doubtSince)
	}

	// A test needs fewer locks than a client, so its success alone doesn't show that a primary without samples serves.
	// But a bulk load may not commit for a long time, while it saturates the disk from which the samples must read.
	clientsCommit := in.happenedWithin(t.clients.seenAt, in.failInterval)
	serves := t.commits == CommitsCompleting && (clientsCommit || t.queue.diskDelaysSamples(in))
	return Evidence{Commits: t.commits, OnlySlow: serves && in.samplesTimeOut()}
}

// queuedSince returns the evidence that commits have been queued since that time.
func (t *tracker) queuedSince(in input, since mono.Time) Evidence {
	return Evidence{
		Commits:  CommitsQueued,
		Since:    since,
		LacksCPU: t.queue.lacksCPU(in),
		Overdue:  in.now.Sub(since) >= in.failInterval,
		OnlySlow: in.samplesTimeOut(),
	}
}
