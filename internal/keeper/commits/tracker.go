package commits

import (
	"cmp"
	"errors"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// doubtDelay is how long the samples must show a doubt before the keeper makes a test commit. The checkpoint of a
	// healthy idle primary also waits for the disk and for the standbys, but for less than this.
	doubtDelay = time.Second
	// testInterval is the time from the end of one test commit to the next, while the doubt lasts.
	testInterval = 5 * time.Second
)

// tracker collects the evidence about one incarnation of a primary, and decides when to test. It does no I/O.
//
// The commits of clients are the cheapest evidence. If there are none, and a sample gives a reason for doubt
// (isInDoubt), a test commit is due (isTestDue). While that test runs, the tracker follows the queue in which it waits,
// to distinguish a primary that hangs from one that is overloaded. tracker.state concludes from all of these.
type tracker struct {
	// commits is the result of the last client's commit, or of the last test that has ended. It is never CommitsQueued,
	// and is CommitsStalled only after an I/O error: tracker.state judges a test that is still running.
	commits CommitState
	// failure is that I/O error. It is "" unless commits is CommitsStalled.
	failure string
	// doubtSince is when the present doubt began. It is zero while there is none.
	doubtSince mono.Time

	clients clients
	test    test
	queue   queue
	work    work
}

// testPhase is how far a test commit has got. It only advances, until the test ends.
type testPhase int

const (
	noTest testPhase = iota
	testRuns
	// testAwaitsStandby means that the running test has been seen to wait for a standby. The phase lasts until the test
	// ends, because a sample may show that the standby is back just before the test returns. The whole wait would then
	// count against the primary.
	testAwaitsStandby
)

// test describes the running test commit, and the earlier ones.
type test struct {
	phase testPhase
	// began is zero in the phase noTest.
	began mono.Time
	// ended is when the last test ended, or zero.
	ended mono.Time
	// doneWithoutStore reports that a test has completed since the store was lost, and since the last client's commit.
	doneWithoutStore bool
}

func newTracker(first postgresql.Observation) *tracker {
	return &tracker{clients: newClients(first), queue: newQueue(first), work: work{seenAt: first.At}}
}

// observe updates the tracker. The instance's observation may be the same as in the previous call.
func (t *tracker) observe(in input) {
	if in.instance.Queried && t.clients.observe(in.instance) {
		t.setResult(CommitsCompleting)
		t.doubtSince = 0
		t.test.doneWithoutStore = false
	}

	t.queue.observe(in, !t.doubtSince.IsZero())
	if t.test.phase == testRuns && in.hasCurrentSample() && in.instance.TestCommitWait == postgresql.TestAwaitsStandby {
		t.test.phase = testAwaitsStandby
	}

	if !in.storeLost {
		t.test.doneWithoutStore = false
	}
	if t.isInDoubt(in) {
		t.doubtSince = cmp.Or(t.doubtSince, in.now)
	} else {
		t.doubtSince = 0
	}
	t.work.observe(in, !t.doubtSince.IsZero(), t.queue.advancedAt)

	// A doubt that no test may resolve makes the earlier result obsolete.
	if t.test.phase == noTest && t.doubtHasLasted(in) && !t.mayTest(in) {
		t.setResult(CommitsUnknown)
	}
}

// setResult records a result that has no I/O error.
func (t *tracker) setResult(commits CommitState) {
	t.commits = commits
	t.failure = ""
}

// isInDoubt reports whether something suggests that a commit might not complete. A healthy idle primary shows nothing
// of the kind. Neither does one that has no free connection, or whose clients wait for each other's locks.
func (t *tracker) isInDoubt(in input) bool {
	if t.commits == CommitsStalled || in.awaitsSample() {
		return true
	}

	o := in.instance
	commitsWait := o.Stages.Get(cluster.StageCommit).Idle >= doubtDelay
	if commitsWait || o.AwaitsLWLock || o.WritesAbort {
		return true
	}

	// If the network drops large packets, this keeper loses the store and can't report. So it writes one test commit: the
	// standbys see that they lack its WAL, and report that. It writes only one, because the sentinel takes steadily
	// growing WAL as proof that clients commit.
	isSynchronous := o.SyncNames != ""
	return in.storeLost && isSynchronous && !t.test.doneWithoutStore
}

// doubtHasLasted reports whether the samples have shown a doubt for doubtDelay. A sample that is late needs no such
// delay.
func (t *tracker) doubtHasLasted(in input) bool {
	if t.doubtSince.IsZero() {
		return false
	}
	return in.awaitsSample() || in.instance.At.Sub(t.doubtSince) >= doubtDelay
}

// mayTest reports whether a test commit would prove something, and do no harm.
func (t *tracker) mayTest(in input) bool {
	switch {
	case in.instance.Wraparound:
		// PostgreSQL assigns no transaction ID, so the test can't commit.
		return false
	case in.hasCurrentSample() && in.instance.Confirmed == 0:
		// A synchronous standby is not connected, so the test would wait for it although the primary works.
		return false
	case in.diskUnwritable:
		// The test needs only the WAL's disk. Its WAL would suggest to the sentinel that the other disk works too.
		return false
	}

	// A failover begins by fencing the proxies. If the tests ended with the route, the evidence that has caused the
	// failover would disappear before the election. So the tests continue after an I/O error.
	return in.routed || t.commits == CommitsStalled
}

func (t *tracker) isTestDue(in input) bool {
	tooSoon := in.happenedWithin(t.test.ended, testInterval)
	return t.doubtHasLasted(in) && t.mayTest(in) && !tooSoon
}

// isTestObsolete reports whether the running test should be canceled. If the doubt has ended and the test still hangs
// after failInterval, only the test's own backend is stuck.
func (t *tracker) isTestObsolete(in input) bool {
	return t.doubtSince.IsZero() && in.now.Sub(t.test.began) > in.failInterval
}

func (t *tracker) beginTest(now mono.Time) {
	t.test.phase = testRuns
	t.test.began = now
}

// recordTest records the result of Client.TestCommit, or the reason why no test was possible.
func (t *tracker) recordTest(now mono.Time, clientsCommitted bool, err error) {
	previous := t.test
	t.test = test{ended: now, doneWithoutStore: previous.doneWithoutStore}

	switch {
	case errors.Is(err, postgresql.ErrCommitFailed):
		t.commits = CommitsStalled
		t.failure = err.Error()
	case err != nil:
		// Any other error, such as a refused login, says nothing about the commits of clients.
		t.setResult(CommitsUnknown)
	default:
		t.setResult(CommitsCompleting)
		t.doubtSince = 0
		t.queue.longFlush = longFlush{}
		t.test.doneWithoutStore = true
		if clientsCommitted {
			t.clients.seenAt = previous.ended
		}
	}
}
