package commitwatch

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// doubtDelay is how long the samples must show a doubt before it is tested. A checkpoint of an idle primary waits for
	// its disk and its standbys too, but more briefly.
	doubtDelay = time.Second
	// maxSampleAge exceeds the longest interval between two samples.
	maxSampleAge = 4 * time.Second
	// testInterval is the time from the end of a test to the next, while the doubt lasts.
	testInterval = 5 * time.Second
	// maxFlushesInQueue is how many flushes a process may have to wait for until it can insert a record: the one that is
	// running, that of the WAL writer which is queued behind it, and one for the unfairness of lightweight locks.
	maxFlushesInQueue = 3
	// maxFlushTime is how long one of those flushes may take. Without a sample, a process that waits for the disk may as
	// well be a query, and then no flush ever completes.
	maxFlushTime = time.Minute
)

// CommitState is what is known of a primary's commits.
type CommitState int

const (
	// CommitsUnknown means that there is no evidence: no client commits, and no test is needed, possible or conclusive.
	CommitsUnknown CommitState = iota
	// CommitsCompleting means that a client's commit or the last test has completed, and nothing has contradicted that
	// since.
	CommitsCompleting
	// CommitsQueued means that commits wait behind other WAL, which the disk is writing or the standbys are confirming.
	CommitsQueued
	// CommitsStalled means that no client's commit completes, and the test hangs or has failed with an I/O error.
	CommitsStalled
)

// Evidence is what a Watcher has found.
type Evidence struct {
	Commits CommitState
	// Since is when commits have CommitsStalled, or since when they are CommitsQueued. Error is the I/O error of the test,
	// if any.
	Since mono.Time
	Error string
	// Overdue reports that CommitsQueued commits have waited for failInterval. That never counts against the primary, but
	// to a client it is an outage all the same.
	Overdue bool
	// AwaitsStandby reports that the CommitsStalled test has waited for a standby.
	AwaitsStandby bool
	// OnlySlow reports that the samples time out, and that either the tests have seen clients commit within failInterval,
	// or commits are CommitsQueued.
	OnlySlow bool
}

// AddTo corrects a report, whose commit stage is only inferred from positions and wait events.
func (e Evidence) AddTo(report *cluster.PostgresState, now mono.Time) {
	report.OnlySlow = e.OnlySlow && !report.Healthy && !report.Login.IsFatal()

	stage := report.Stages.Get(cluster.StageCommit)
	isCommit := func(s cluster.Stage) bool { return s.Kind == cluster.StageCommit }
	others := slices.DeleteFunc(slices.Clone(report.Stages), isCommit)
	switch {
	case e.Commits == CommitsCompleting && stage.State == cluster.Stalled:
		report.Stages = others
	case e.Commits == CommitsQueued:
		stage.Kind = cluster.StageCommit
		stage.Cause = cmp.Or(stage.Cause, cluster.WaitsForDisk)
		stage.Idle = now.Sub(e.Since)
		stage.State = cluster.Steady
		if e.Overdue {
			stage.State = cluster.Stalled
		}
		report.Stages = append(cluster.Stages{stage}, others...)
	case e.Commits == CommitsStalled:
		stage.Kind = cluster.StageCommit
		stage.State = cluster.Stalled
		stage.CommitsStalled = true
		stage.Idle = now.Sub(e.Since)
		stage.Error = e.Error
		if e.AwaitsStandby {
			stage.Cause = cluster.WaitsForStandby
		} else if stage.Cause == cluster.WaitsForStandby {
			stage.Cause, stage.DB, stage.AwaitsReplay = "", "", false // the WAL of another transaction is in transit
		}
		report.Stages = append(cluster.Stages{stage}, others...)
	}
}

// input is what the keeper knows at one moment.
type input struct {
	now          mono.Time
	instance     postgresql.Observation
	failInterval time.Duration
	// routed reports that clients are routed to the instance, and that no switchover stops it.
	routed bool
	// storeLost reports that the keeper's heartbeats don't reach the store.
	storeLost bool
	// diskUnwritable reports that the keeper has found a disk that can't be written.
	diskUnwritable bool
	// walSaturated reports that writes wait for long in the queue of the WAL's disk, which keeps completing them.
	walSaturated bool
	// processes is known only while that disk is saturated and there is no current sample.
	processes postgresql.Processes
}

func (in input) sampleIsLate() bool { return in.now.Sub(in.instance.At) > maxSampleAge }

func (in input) hasCurrentSample() bool { return in.instance.Queried && !in.sampleIsLate() }

// position is a WAL position that never decreases.
type position struct {
	lsn        wal.LSN
	advancedAt mono.Time
}

// observe reports whether the position has advanced.
func (p *position) observe(lsn wal.LSN, at mono.Time) (advanced bool) {
	if lsn <= p.lsn {
		return false
	}
	*p = position{lsn, at}
	return true
}

// tracker collects the evidence about one incarnation of a primary, and decides when to test. It does no I/O.
type tracker struct {
	commitMark int64
	// The positions of the last sample, and when each last advanced.
	flushed, confirmed, acknowledged position

	// A commit may be asynchronous, or its wait for the standbys may have been canceled. So it counts only together with
	// newly acknowledged WAL, which another sample may show.
	sawCommit, sawAcknowledgement bool
	// clientCommittedAt is when the samples last showed a client's commit.
	clientCommittedAt mono.Time
	// standbyDelaysSince is when commits began to wait for a standby, while that stage is stalled; otherwise zero.
	standbyDelaysSince mono.Time
	// queueAdvancedAt is when the WAL behind which a test was waiting last advanced.
	queueAdvancedAt mono.Time
	// While the samples time out on a saturated disk, sentWAL is the last Processes.SentWAL, flushes counts its
	// changes, and flushBegan is the time of the last one.
	sentWAL    string
	flushes    int
	flushBegan mono.Time

	doubtSince mono.Time // zero while there is no doubt
	// testedWithoutStore reports that a test has completed since the store was lost, and since the last client's commit.
	testedWithoutStore bool

	testBegan mono.Time // zero unless a test is running
	testEnded mono.Time
	// testAwaitsStandby stays set until the test ends. A sample may show that the standby has returned before the test
	// does, and the whole wait would then count against the primary.
	testAwaitsStandby bool
	// clientsSeenAt is the end of the last test after which, according to the next test, clients have committed.
	clientsSeenAt mono.Time

	commits CommitState // of the last client's commit, or of the last test that has ended
	failure string      // the error of that test, if the outcome is CommitsStalled
}

func newTracker(first postgresql.Observation) *tracker {
	return &tracker{
		commitMark:   first.CommitMark,
		flushed:      position{lsn: first.Position},
		confirmed:    position{lsn: first.Confirmed},
		acknowledged: position{lsn: first.Acknowledged},
	}
}

// observe updates the tracker. The instance's observation may be the same as in the previous call.
func (t *tracker) observe(in input) {
	if in.instance.Queried {
		t.observeCommits(in.instance)
	}
	if in.hasCurrentSample() {
		t.observeQueue(in)
		t.sentWAL, t.flushes, t.flushBegan = "", 0, 0
	} else {
		t.observeLongFlush(in)
	}
	t.testedWithoutStore = t.testedWithoutStore && in.storeLost

	if t.isInDoubt(in) {
		t.doubtSince = cmp.Or(t.doubtSince, in.now)
	} else {
		t.doubtSince = 0
	}
	if t.testBegan.IsZero() && t.doubtHasLasted(in) && !t.mayTest(in) {
		t.commits, t.failure = CommitsUnknown, ""
	}
}

func (t *tracker) observeCommits(o postgresql.Observation) {
	if o.CommitMark != t.commitMark {
		t.commitMark = o.CommitMark
		t.sawCommit = true
	}
	if t.acknowledged.observe(o.Acknowledged, o.At) {
		t.sawAcknowledgement = true
	}

	stage := o.Stages.Get(cluster.StageCommit)
	if stage.State == cluster.Stalled && stage.Cause == cluster.WaitsForStandby {
		t.standbyDelaysSince = cmp.Or(t.standbyDelaysSince, o.At.Add(-stage.Idle))
	} else {
		t.standbyDelaysSince = 0
	}

	if t.sawCommit && t.sawAcknowledgement {
		t.sawCommit, t.sawAcknowledgement = false, false
		t.clientCommittedAt = o.At
		t.commits, t.failure = CommitsCompleting, ""
		t.doubtSince = 0
		t.testedWithoutStore = false
	}
}

// observeQueue records what a running test waits for, and whether that advances. New WAL alone proves nothing, because
// other processes keep writing it while every commit hangs on a lock.
func (t *tracker) observeQueue(in input) {
	o := in.instance
	wasFlushed := t.flushed.observe(o.Position, o.At)
	wasConfirmed := t.confirmed.observe(o.Confirmed, o.At)

	// On a saturated disk, one flush or the creation of one segment can take longer than failInterval. Meanwhile even the
	// assignment of a transaction ID may wait, because the background writer holds XidGenLock while it inserts WAL
	// (LogStandbySnapshot in standby.c).
	diskAdvances := in.walSaturated && o.TestAwaitsIO

	var advanced bool
	switch o.TestCommitWait {
	case postgresql.TestAwaitsOther:
		advanced = diskAdvances
	case postgresql.TestAwaitsWAL:
		advanced = wasFlushed || diskAdvances
	case postgresql.TestAwaitsFinalLock: // it needs neither the disk nor a standby
	case postgresql.TestAwaitsStandby:
		advanced = wasConfirmed
		t.testAwaitsStandby = !t.testBegan.IsZero()
	}
	if advanced {
		t.queueAdvancedAt = in.now
	}
}

// observeLongFlush is observeQueue for a primary whose samples time out.
//
// While XidGenLock is held during a flush, a login waits for it with ProcArrayLock (ProcArrayAdd in procarray.c). Every
// query then hangs, just as if the holder of that lock had stopped. But on a healthy primary this ends once the holder
// of XidGenLock has inserted its record. So the saturated disk is accepted as the cause only for maxFlushesInQueue.
func (t *tracker) observeLongFlush(in input) {
	if sent := in.processes.SentWAL; sent != t.sentWAL {
		if t.sentWAL != "" {
			t.flushes++
		}
		t.sentWAL = sent
		t.flushBegan = in.now
	}
	t.flushBegan = cmp.Or(t.flushBegan, in.now)

	mayBeQueued := t.flushes < maxFlushesInQueue && in.now.Sub(t.flushBegan) < maxFlushTime
	if in.processes.AwaitDisk && mayBeQueued {
		t.queueAdvancedAt = in.now
	}
}

// isInDoubt reports whether something suggests that a commit might not complete. A healthy idle primary shows nothing
// of the kind, and neither does one that is full, or whose clients wait for their own locks.
func (t *tracker) isInDoubt(in input) bool {
	o := in.instance
	switch {
	case t.commits == CommitsStalled, !in.hasCurrentSample():
		return true
	case o.Stages.Get(cluster.StageCommit).Idle >= doubtDelay, o.AwaitsLWLock, o.WritesAbort:
		return true
	}

	// The network may drop large packets. The result can't be published then, but the standbys report that they don't
	// get the test's WAL. One test is enough for that, and the sentinel would take more for the commits of clients.
	return in.storeLost && o.SyncNames != "" && !t.testedWithoutStore
}

func (t *tracker) doubtHasLasted(in input) bool {
	if t.doubtSince.IsZero() {
		return false
	}
	return !in.hasCurrentSample() || in.instance.At.Sub(t.doubtSince) >= doubtDelay
}

// mayTest reports whether a test would prove something, and do no harm.
func (t *tracker) mayTest(in input) bool {
	switch {
	case in.instance.Wraparound:
		return false
	case in.hasCurrentSample() && in.instance.Confirmed == 0: // it would wait for a standby that is not connected
		return false
	case in.diskUnwritable: // a test needs only the WAL's disk, and its WAL would suggest that the other disk works
		return false
	}
	return in.routed || t.commits == CommitsStalled // the fence of a failover must not end its cause
}

func (t *tracker) isTestDue(in input) bool {
	tooSoon := !t.testEnded.IsZero() && in.now.Sub(t.testEnded) < testInterval
	return t.doubtHasLasted(in) && t.mayTest(in) && !tooSoon
}

// isTestObsolete reports whether the running test has outlasted its doubt, so that only its own backend can be stuck.
func (t *tracker) isTestObsolete(in input) bool {
	return t.doubtSince.IsZero() && in.now.Sub(t.testBegan) > in.failInterval
}

// recordTest records the result of Client.TestCommit, or the reason why no test was possible.
func (t *tracker) recordTest(now mono.Time, clientsCommitted bool, err error) {
	previous := t.testEnded
	t.testBegan, t.testEnded = 0, now
	t.testAwaitsStandby = false
	switch {
	case errors.Is(err, postgresql.ErrCommitFailed):
		t.commits, t.failure = CommitsStalled, err.Error()
	case err != nil:
		t.commits, t.failure = CommitsUnknown, ""
	default:
		t.commits, t.failure = CommitsCompleting, ""
		t.doubtSince = 0
		t.testedWithoutStore = true
		if clientsCommitted {
			t.clientsSeenAt = previous
		}
	}
}

// evidence returns what is known after observe.
func (t *tracker) evidence(in input) Evidence {
	isOverdue := func(since mono.Time) bool { return !since.IsZero() && in.now.Sub(since) >= cluster.TestCommitTimeout }
	isRecent := func(at mono.Time) bool { return !at.IsZero() && in.now.Sub(at) < cluster.StageCommit.StallTimeout() }
	testIsLate := isOverdue(t.testBegan) && isOverdue(t.doubtSince)

	// The test waits only until the standbys have flushed its WAL. With remote_apply it completes while clients wait for a
	// replay, so only their own commits refute a wait for a standby.
	stage := in.instance.Stages.Get(cluster.StageCommit)
	clientsAwaitStandby := !t.standbyDelaysSince.IsZero() && in.hasCurrentSample() && !isRecent(t.clientCommittedAt)
	onlySessionsAwaitReplay := stage.AwaitsReplay && !in.instance.CommitsAwaitReplay()

	samplesTimeOut := in.instance.SampleTimedOut || (in.instance.Queried && in.sampleIsLate())
	queued := func(since mono.Time) Evidence {
		overdue := in.now.Sub(since) >= in.failInterval
		return Evidence{Commits: CommitsQueued, Since: since, Overdue: overdue, OnlySlow: samplesTimeOut}
	}

	switch {
	case t.commits == CommitsStalled:
		return Evidence{Commits: CommitsStalled, Since: t.doubtSince, Error: t.failure}
	case testIsLate && isOverdue(max(t.testBegan, t.queueAdvancedAt)):
		return Evidence{Commits: CommitsStalled, Since: t.doubtSince, AwaitsStandby: t.testAwaitsStandby}
	case testIsLate:
		return queued(max(t.testBegan, t.doubtSince))
	case clientsAwaitStandby && isRecent(t.acknowledged.advancedAt) && !onlySessionsAwaitReplay:
		return queued(max(t.standbyDelaysSince, t.clientCommittedAt))
	case clientsAwaitStandby:
		return Evidence{}
	}

	clientsSeen := !t.clientsSeenAt.IsZero() && in.now.Sub(t.clientsSeenAt) < in.failInterval
	return Evidence{Commits: t.commits, OnlySlow: t.commits == CommitsCompleting && samplesTimeOut && clientsSeen}
}
