package commits

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/stall"
)

const (
	// doubtDelay is how long the samples must show a doubt before the keeper makes a test commit. The checkpoint of a
	// healthy idle primary also waits for the disk and for the standbys, but for less than this.
	doubtDelay = time.Second
	// maxSampleAge is the age at which a sample is no longer current. It exceeds the longest interval between two samples.
	maxSampleAge = 4 * time.Second
	// testInterval is the time from the end of one test commit to the next, while the doubt lasts.
	testInterval = 5 * time.Second
	// maxFlushesInQueue is how many flushes a process may have to wait for until it can insert a WAL record: the one that
	// is running, that of the WAL writer which is queued behind it, and one more because lightweight locks are not fair.
	maxFlushesInQueue = 3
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
	// LacksCPU reports that the server is short of processor time. It is set only for CommitsQueued.
	LacksCPU bool
	// Overdue reports that the commits have waited for failInterval. It is set only for CommitsQueued. The wait still
	// doesn't count against the primary, but it is shown as an outage, because it is one for the clients.
	Overdue bool
	// OnlySlow reports that the primary serves clients although the keeper's samples time out: the test commits have
	// seen clients commit within failInterval, or complete on a saturated disk, or the commits are queued.
	OnlySlow bool
}

// AddTo adds the evidence to a keeper's report. The commit stage of that report is only inferred from WAL positions and
// wait events, so the evidence overrides it.
func (e Evidence) AddTo(report *cluster.PostgresState, now mono.Time) {
	report.OnlySlow = e.OnlySlow && !report.Healthy && !report.Login.IsFatal()

	inferred := report.Stages.Get(cluster.StageCommit)
	isCommit := func(s cluster.Stage) bool { return s.Kind == cluster.StageCommit }
	others := slices.DeleteFunc(slices.Clone(report.Stages), isCommit)

	switch {
	case e.Commits == CommitsCompleting && inferred.State == cluster.Stalled:
		report.Stages = others
	case e.Commits == CommitsQueued:
		report.Stages = append(cluster.Stages{e.queuedStage(inferred, now)}, others...)
	case e.Commits == CommitsStalled:
		report.Stages = append(cluster.Stages{e.stalledStage(inferred, now)}, others...)
	}
}

// queuedStage returns the commit stage for CommitsQueued. stage is the inferred one, and may be zero.
func (e Evidence) queuedStage(stage cluster.Stage, now mono.Time) cluster.Stage {
	stage.Kind = cluster.StageCommit
	if e.LacksCPU {
		stage.Cause = cmp.Or(stage.Cause, cluster.WaitsForCPU)
	}
	stage.Cause = cmp.Or(stage.Cause, cluster.WaitsForDisk)
	if e.AwaitsStandby {
		stage.Cause = cluster.WaitsForStandby
	}
	stage.Idle = now.Sub(e.Since)
	stage.State = cluster.Steady
	if e.Overdue {
		stage.State = cluster.Stalled
	}
	return stage
}

// stalledStage returns the commit stage for CommitsStalled. stage is the inferred one, and may be zero.
func (e Evidence) stalledStage(stage cluster.Stage, now mono.Time) cluster.Stage {
	stage.Kind = cluster.StageCommit
	stage.State = cluster.Stalled
	stage.CommitsStalled = true
	stage.Idle = now.Sub(e.Since)
	stage.Error = e.Error

	switch {
	case e.AwaitsStandby:
		stage.Cause = cluster.WaitsForStandby
	case stage.Cause == cluster.WaitsForStandby:
		// The sample has caught the WAL of another transaction on its way to a standby. The test commit waits for
		// something else, so the standby is not the cause.
		stage.Cause = ""
		stage.DB = ""
		stage.AwaitsReplay = false
	}
	return stage
}

// input is what the keeper knows at one moment.
type input struct {
	now             mono.Time
	instance        postgresql.Observation
	failInterval    time.Duration
	slowDiskTimeout time.Duration
	// routed reports that clients are routed to the instance, and that no switchover stops it.
	routed bool
	// storeLost reports that the keeper's heartbeats don't reach the store.
	storeLost bool
	// diskUnwritable reports that the keeper has found a disk that can't be written.
	diskUnwritable bool
	// walSaturated reports that writes wait for long in the queue of the WAL's disk, which may still be completing them.
	walSaturated bool
	// processes is zero while there is a current sample and no test is running.
	processes postgresql.Activity
	// standbyAwaitedSince is when commits that keep a system catalog locked began to wait for a standby that is alive. It
	// is zero if there are none (protocol.md K21).
	standbyAwaitedSince mono.Time
}

func (in input) sampleIsLate() bool { return in.now.Sub(in.instance.At) > maxSampleAge }

func (in input) hasCurrentSample() bool { return in.instance.Queried && !in.sampleIsLate() }

// samplesTimeOut reports whether the last sample has timed out, or the next one is taking too long.
func (in input) samplesTimeOut() bool {
	return in.instance.SampleTimedOut || (in.instance.Queried && in.sampleIsLate())
}

// hasLasted reports whether something that began at since has lasted for d. A zero since means that it has not begun.
func (in input) hasLasted(since mono.Time, d time.Duration) bool {
	return !since.IsZero() && in.now.Sub(since) >= d
}

// happenedWithin reports whether an event at that time is less than d ago. A zero time means that there was no event.
func (in input) happenedWithin(at mono.Time, d time.Duration) bool {
	return !at.IsZero() && in.now.Sub(at) < d
}

// position is a WAL position that never decreases.
type position struct {
	lsn        wal.LSN
	advancedAt mono.Time // zero until it first advances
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
//
// The commits of clients are the cheapest evidence (observeCommits). If there are none, and a sample gives a reason for
// doubt (isInDoubt), a test commit is due (isTestDue). While that test runs, the tracker follows the queue in which it
// waits (observeQueue), to distinguish a primary that hangs from one that is overloaded (evidence).
type tracker struct {
	// commits is the result of the last client's commit, or of the last test that has ended. It is never CommitsQueued,
	// and is CommitsStalled only after an I/O error: evidence judges a test that is still running.
	commits CommitState
	// failure is that I/O error. It is "" unless commits is CommitsStalled.
	failure string

	// commitMark is the last Sample.CommitMark.
	commitMark int64
	// flushed, confirmed and acknowledged follow the observation's Position, Confirmed and Acknowledged.
	flushed, confirmed, acknowledged position

	// The end of a transaction alone proves nothing, because its commit may have been asynchronous, or its wait for the
	// standbys may have been canceled. So a client's commit counts only when a transaction has ended (sawCommit) and new
	// WAL has been acknowledged (sawAcknowledgement). Different samples may show the two, and then both are reset.
	sawCommit, sawAcknowledgement bool
	// clientCommittedAt is when the samples last showed a client's commit, or zero.
	clientCommittedAt mono.Time
	// standbyDelaysSince is when commits began to wait for a standby. It is zero unless the inferred commit stage is
	// stalled for that cause.
	standbyDelaysSince mono.Time

	// doubtSince is when the present doubt began. It is zero while there is none.
	doubtSince mono.Time

	// testBegan is when the running test began. It is zero unless a test is running.
	testBegan mono.Time
	// testEnded is when the last test ended, or zero.
	testEnded mono.Time
	// testAwaitsStandby reports that the running test has been seen to wait for a standby. It stays set until the test
	// ends, because a sample may show that the standby is back just before the test returns. The whole wait would then
	// count against the primary.
	testAwaitsStandby bool
	// queueAdvancedAt is when the WAL behind which a test was waiting last advanced.
	queueAdvancedAt mono.Time
	// walStandstill limits for how long an overload explains a doubt while the WAL doesn't advance.
	walStandstill stall.Meter[struct{}]
	// lackedCPUAt is when a lack of processor time last explained the doubt, or zero.
	lackedCPUAt mono.Time
	// longFlush is zero while there is a current sample, and restarts when a test completes.
	longFlush longFlush
	// sampledAt is when there last was a current sample, and awaitedDiskAt when a process last waited for the saturated
	// disk while there was none.
	sampledAt, awaitedDiskAt mono.Time
	// testedWithoutStore reports that a test has completed since the store was lost, and since the last client's commit.
	testedWithoutStore bool
	// clientsSeenAt is a time after which clients have certainly committed, or zero. It serves while there are no
	// samples: each test tells whether clients have committed since the previous one, and this is the end of that
	// previous test.
	clientsSeenAt mono.Time
}

// longFlush counts the flushes of a primary whose samples time out. No query can show them then. But a WAL sender sends
// only flushed WAL, and its process title shows how far it has got.
type longFlush struct {
	sentWAL   string // the last Activity.SentWAL that was known
	completed int    // how often it has changed
}

func newTracker(first postgresql.Observation) *tracker {
	return &tracker{
		sampledAt:    first.At,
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
		t.longFlush = longFlush{}
		t.sampledAt = in.now
	} else {
		t.observeLongFlush(in)
	}

	if !in.storeLost {
		t.testedWithoutStore = false
	}
	if t.isInDoubt(in) {
		t.doubtSince = cmp.Or(t.doubtSince, in.now)
	} else {
		t.doubtSince = 0
	}

	// A doubt that no test may resolve makes the earlier result obsolete.
	if t.testBegan.IsZero() && t.doubtHasLasted(in) && !t.mayTest(in) {
		t.setResult(CommitsUnknown)
	}
}

// setResult records a result that has no I/O error.
func (t *tracker) setResult(commits CommitState) {
	t.commits = commits
	t.failure = ""
}

// observeCommits records what a sample shows of the clients' commits.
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
		t.sawCommit = false
		t.sawAcknowledgement = false
		t.clientCommittedAt = o.At
		t.setResult(CommitsCompleting)
		t.doubtSince = 0
		t.testedWithoutStore = false
	}
}

// observeQueue records what a running test waits for, and whether that queue advances. New WAL alone proves nothing,
// because other processes keep writing WAL while every commit hangs on a lock.
func (t *tracker) observeQueue(in input) {
	o := in.instance
	wasFlushed := t.flushed.observe(o.Position, o.At)
	wasConfirmed := t.confirmed.observe(o.Confirmed, o.At)

	// On a saturated disk, one flush or the creation of one segment can take longer than failInterval, so no position
	// advances although the disk works. Meanwhile the test may even wait for its transaction ID, because the background
	// writer holds XidGenLock while it inserts WAL (LogStandbySnapshot in standby.c).
	diskAdvances := t.observeOverload(in, wasFlushed, o.TestAwaitsIO)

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
		t.testAwaitsStandby = !t.testBegan.IsZero()
	}
	if advanced {
		t.queueAdvancedAt = in.now
	}
}

// observeLongFlush takes the place of observeQueue for a primary whose samples time out.
//
// A process may hold XidGenLock while it waits for a slow flush. A login then waits for that lock, and holds
// ProcArrayLock meanwhile (ProcArrayAdd in procarray.c). Every query hangs, just as if a process had stopped with
// ProcArrayLock. The difference is that a healthy primary continues once the holder of XidGenLock has inserted its
// record. So the saturated disk is accepted as the cause only until maxFlushesInQueue flushes have completed.
func (t *tracker) observeLongFlush(in input) {
	flush, sent := &t.longFlush, in.processes.SentWAL
	wasFlushed := sent != "" && flush.sentWAL != "" && sent != flush.sentWAL
	if wasFlushed && in.walSaturated {
		flush.completed++
	}
	flush.sentWAL = cmp.Or(sent, flush.sentWAL)

	if t.observeOverload(in, wasFlushed, in.processes.AwaitsDisk) && flush.completed < maxFlushesInQueue {
		t.queueAdvancedAt = in.now
		t.awaitedDiskAt = in.now
	}
}

// observeOverload records a lack of processor time, which can explain any wait. It reports whether a process waits for
// the saturated disk, which explains only some.
//
// Neither proves that the server works. The device may work only for others, or hang without showing it, and the
// process may be running a query. So both explanations end when the WAL has not advanced for slowDiskTimeout.
func (t *tracker) observeOverload(in input, walAdvanced, awaitsDisk bool) (awaitsSaturatedDisk bool) {
	reading := stall.Reading[struct{}]{Advanced: walAdvanced || t.doubtSince.IsZero(), Works: true}
	if t.walStandstill.Observe(in.now, reading, stall.Limits{MaxExcuse: in.slowDiskTimeout}) == stall.Stuck {
		return false
	}

	if in.processes.LacksCPU {
		t.lackedCPUAt = in.now
		t.queueAdvancedAt = in.now
	}
	return in.walSaturated && awaitsDisk
}

// isInDoubt reports whether something suggests that a commit might not complete. A healthy idle primary shows nothing
// of the kind. Neither does one that has no free connection, or whose clients wait for each other's locks.
func (t *tracker) isInDoubt(in input) bool {
	if t.commits == CommitsStalled || !in.hasCurrentSample() {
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
	return in.storeLost && isSynchronous && !t.testedWithoutStore
}

// doubtHasLasted reports whether the samples have shown a doubt for doubtDelay. The lack of a current sample needs no
// such delay.
func (t *tracker) doubtHasLasted(in input) bool {
	if t.doubtSince.IsZero() {
		return false
	}
	return !in.hasCurrentSample() || in.instance.At.Sub(t.doubtSince) >= doubtDelay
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
	tooSoon := in.happenedWithin(t.testEnded, testInterval)
	return t.doubtHasLasted(in) && t.mayTest(in) && !tooSoon
}

// isTestObsolete reports whether the running test should be canceled. If the doubt has ended and the test still hangs
// after failInterval, only the test's own backend is stuck.
func (t *tracker) isTestObsolete(in input) bool {
	return t.doubtSince.IsZero() && in.now.Sub(t.testBegan) > in.failInterval
}

// recordTest records the result of Client.TestCommit, or the reason why no test was possible.
func (t *tracker) recordTest(now mono.Time, clientsCommitted bool, err error) {
	previousEnd := t.testEnded
	t.testBegan = 0
	t.testEnded = now
	t.testAwaitsStandby = false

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
		t.longFlush = longFlush{}
		t.testedWithoutStore = true
		if clientsCommitted {
			t.clientsSeenAt = previousEnd
		}
	}
}

// evidence returns what is known after observe.
func (t *tracker) evidence(in input) Evidence {
	switch {
	case t.commits == CommitsStalled:
		return Evidence{Commits: CommitsStalled, Since: t.doubtSince, Error: t.failure}
	case !in.standbyAwaitedSince.IsZero() && !in.hasCurrentSample(): // a test waits for that standby too
		e := t.queuedSince(in, in.standbyAwaitedSince)
		e.AwaitsStandby = true
		return e
	case t.testIsLate(in):
		return t.evidenceOfLateTest(in)
	case t.clientsAwaitStandby(in):
		return t.evidenceOfWaitingClients(in)
	case t.lacksCPU(in) && in.samplesTimeOut():
		return t.queuedSince(in, t.doubtSince)
	}

	// A test needs fewer locks than a client, so its success alone doesn't show that a primary without samples serves.
	// But a bulk load may not commit for a long time, while it saturates the disk from which the samples must read.
	clientsCommit := in.happenedWithin(t.clientsSeenAt, in.failInterval)
	diskDelaysSamples := in.happenedWithin(t.awaitedDiskAt, in.failInterval) &&
		in.happenedWithin(t.sampledAt, in.slowDiskTimeout)
	serves := t.commits == CommitsCompleting && (clientsCommit || diskDelaysSamples)
	return Evidence{Commits: t.commits, OnlySlow: serves && in.samplesTimeOut()}
}

// testIsLate reports whether both the running test and the doubt have lasted for cluster.TestCommitTimeout. Each commit
// of a client restarts the doubt, so a test is never late while clients commit.
func (t *tracker) testIsLate(in input) bool {
	return in.hasLasted(t.testBegan, cluster.TestCommitTimeout) && in.hasLasted(t.doubtSince, cluster.TestCommitTimeout)
}

// evidenceOfLateTest distinguishes a test that hangs from one that waits in a queue which advances.
func (t *tracker) evidenceOfLateTest(in input) Evidence {
	lastProgress := max(t.testBegan, t.queueAdvancedAt)
	if in.hasLasted(lastProgress, cluster.TestCommitTimeout) {
		return Evidence{Commits: CommitsStalled, Since: t.doubtSince, AwaitsStandby: t.testAwaitsStandby}
	}
	return t.queuedSince(in, max(t.testBegan, t.doubtSince))
}

// clientsAwaitStandby reports whether the samples show that commits wait for a standby, and no client has committed
// lately. A completed test doesn't refute that: it waits only until the standbys have flushed its WAL, while clients
// with remote_apply wait for the replay.
func (t *tracker) clientsAwaitStandby(in input) bool {
	clientsCommit := in.happenedWithin(t.clientCommittedAt, cluster.StageCommit.StallTimeout())
	return !t.standbyDelaysSince.IsZero() && in.hasCurrentSample() && !clientsCommit
}

// evidenceOfWaitingClients returns CommitsQueued if the standby for which the clients wait advances. Otherwise it
// returns no evidence, so that the report keeps the stalled stage that the samples show.
func (t *tracker) evidenceOfWaitingClients(in input) Evidence {
	standbyAdvances := in.happenedWithin(t.acknowledged.advancedAt, cluster.StageCommit.StallTimeout())

	// If only some sessions have chosen remote_apply, the acknowledged position is the flushed one. It then says nothing
	// about the replay for which those sessions wait.
	stage := in.instance.Stages.Get(cluster.StageCommit)
	onlySessionsAwaitReplay := stage.AwaitsReplay && !in.instance.CommitsAwaitReplay()

	if !standbyAdvances || onlySessionsAwaitReplay {
		return Evidence{}
	}
	return t.queuedSince(in, max(t.standbyDelaysSince, t.clientCommittedAt))
}

func (t *tracker) lacksCPU(in input) bool {
	return in.happenedWithin(t.lackedCPUAt, cluster.TestCommitTimeout)
}

// queuedSince returns the evidence that commits have been queued since that time.
func (t *tracker) queuedSince(in input, since mono.Time) Evidence {
	return Evidence{
		Commits:  CommitsQueued,
		Since:    since,
		LacksCPU: t.lacksCPU(in),
		Overdue:  in.now.Sub(since) >= in.failInterval,
		OnlySlow: in.samplesTimeOut(),
	}
}
