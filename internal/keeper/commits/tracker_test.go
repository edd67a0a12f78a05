package commits

import (
	"context"
	"errors"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

var errHangs = errors.New("the test doesn't return")

// A symptom changes the input of each second.
type symptom func(*input)

func commit(in *input)   { in.instance.CommitMark++ }
func flushes(in *input)  { in.instance.Position++ }
func lwLock(in *input)   { in.instance.AwaitsLWLock = true }
func noStore(in *input)  { in.storeLost = true }
func timesOut(in *input) { in.instance.Queried, in.instance.SampleTimedOut = false, true }

func awaitsIO(in *input)  { in.instance.TestAwaitsIO = true }
func saturated(in *input) { in.walSaturated = true }

func inKernel(in *input) { in.processes = postgresql.Activity{AwaitsDisk: true, SentWAL: "0"} }
func lacksCPU(in *input) { in.processes.LacksCPU = true }
func sends(in *input)    { in.processes.SentWAL = in.now.Sub(0).String() }

func confirms(in *input) {
	in.instance.Confirmed++
	in.instance.Acknowledged++
}

// confirmsWithoutReplay is a standby that receives WAL, while commits wait for its replay.
func confirmsWithoutReplay(in *input) {
	in.instance.FileParameters = map[string]string{"synchronous_commit": "remote_apply"}
	in.instance.Confirmed++
}

func testAwaits(wait postgresql.TestCommitWait) symptom {
	return func(in *input) { in.instance.TestCommitWait = wait }
}

// awaitsReplay is a wait of the clients alone.
func awaitsReplay(in *input) {
	in.instance.Stages = cluster.Stages{
		{Kind: cluster.StageCommit, State: cluster.Stalled, Cause: cluster.WaitsForStandby, Idle: 10 * time.Second},
	}
}

func awaitsStandby(in *input) {
	awaitsReplay(in)
	in.instance.TestCommitWait = postgresql.TestAwaitsStandby
}

func TestEvidenceAfterTwentySeconds(t *testing.T) {
	fencedAfter := func(d time.Duration) symptom { return func(in *input) { in.routed = in.now.Sub(0) < d } }
	briefWait := func(in *input) { in.instance.AwaitsLWLock = in.now.Sub(0) == 5*time.Second }
	awaitsWAL, awaitsFinalLock := testAwaits(postgresql.TestAwaitsWAL), testAwaits(postgresql.TestAwaitsFinalLock)
	shortLimit := func(in *input) { in.overloadTimeout = 10 * time.Second }
	slowStandby := func(in *input) { in.standbyAwaitedSince = 1 }
	diskHangs := func(in *input) { in.diskUnwritable = true }

	for _, tt := range []struct {
		name     string
		symptoms []symptom
		result   error // of each test
		tests    int
		want     CommitState
	}{
		{"idle", nil, nil, 0, CommitsUnknown},
		{"one sample shows a wait", []symptom{briefWait}, nil, 0, CommitsUnknown},
		{"overloaded, and clients commit", []symptom{lwLock, awaitsStandby, commit, confirms}, nil, 0, CommitsCompleting},
		{"a doubt is refuted", []symptom{lwLock}, nil, 4, CommitsCompleting},
		{"the test hangs", []symptom{lwLock}, errHangs, 1, CommitsStalled},
		{"the samples hang too", []symptom{timesOut}, errHangs, 1, CommitsStalled},
		{"WAL without commits", []symptom{lwLock, confirms}, errHangs, 1, CommitsStalled},
		{"clients cancel their waits", []symptom{awaitsStandby, commit}, errHangs, 1, CommitsStalled},
		{"the test is queued behind a bulk load", []symptom{awaitsStandby, confirms}, errHangs, 1, CommitsQueued},
		{"it is queued behind flushes", []symptom{lwLock, awaitsWAL, flushes}, errHangs, 1, CommitsQueued},
		{"it is queued behind one long flush", []symptom{lwLock, awaitsWAL, awaitsIO, saturated}, errHangs, 1, CommitsQueued},
		{"it needs a lock whose holder is queued", []symptom{lwLock, awaitsIO, saturated}, errHangs, 1, CommitsQueued},
		{"all queries wait for one flush", []symptom{timesOut, saturated, inKernel}, errHangs, 1, CommitsQueued},
		{"a flush takes too long", []symptom{lwLock, awaitsIO, saturated, shortLimit}, errHangs, 1, CommitsStalled},
		{"so it does without samples", []symptom{timesOut, saturated, inKernel, shortLimit}, errHangs, 1, CommitsStalled},
		{"each flush is in time", []symptom{lwLock, awaitsIO, saturated, flushes, shortLimit}, errHangs, 1, CommitsQueued},
		{"the test lacks processor time", []symptom{lwLock, awaitsFinalLock, lacksCPU}, errHangs, 1, CommitsQueued},
		{"so do all queries", []symptom{timesOut, lacksCPU}, errHangs, 1, CommitsQueued},
		{"so does the test's login", []symptom{timesOut, lacksCPU}, context.DeadlineExceeded, 4, CommitsQueued},
		{"that lasts too long", []symptom{timesOut, lacksCPU, shortLimit}, errHangs, 1, CommitsStalled},
		{"a query reads a disk that is not saturated", []symptom{timesOut, inKernel}, errHangs, 1, CommitsStalled},
		{"flushes outlast a hang", []symptom{timesOut, saturated, inKernel, sends}, errHangs, 1, CommitsStalled},
		{"a lock of the WAL hangs on a slow disk", []symptom{lwLock, awaitsWAL, saturated}, errHangs, 1, CommitsStalled},
		{"a flush hangs", []symptom{lwLock, awaitsWAL, awaitsIO}, errHangs, 1, CommitsStalled},
		{"a lock hangs, and others flush WAL", []symptom{lwLock, flushes, confirms, awaitsIO}, errHangs, 1, CommitsStalled},
		{"a lock hangs on a slow disk", []symptom{lwLock, awaitsFinalLock, awaitsIO, saturated}, errHangs, 1, CommitsStalled},
		{"an I/O error, and others flush WAL", []symptom{lwLock, flushes}, postgresql.ErrCommitFailed, 4, CommitsStalled},
		{"a replay hangs", []symptom{awaitsReplay, confirmsWithoutReplay}, nil, 4, CommitsUnknown},
		{
			"a replay hangs, and waits are canceled", []symptom{awaitsReplay, confirmsWithoutReplay, commit},
			nil, 4, CommitsUnknown,
		},
		{"a catalog stays locked for a slow standby", []symptom{timesOut, slowStandby}, errHangs, 1, CommitsQueued},
		{"a replay is slow", []symptom{awaitsReplay, confirmsWithoutReplay, confirms}, nil, 4, CommitsQueued},
		{"the test is refused", []symptom{lwLock}, errors.New("read-only transaction"), 4, CommitsUnknown},
		{"an I/O error", []symptom{lwLock, fencedAfter(5 * time.Second)}, postgresql.ErrCommitFailed, 4, CommitsStalled},
		{"not routed", []symptom{lwLock, fencedAfter(0)}, nil, 0, CommitsUnknown},
		{"a disk is known to hang", []symptom{lwLock, diskHangs}, nil, 0, CommitsUnknown},
		{
			"a standby is missing", []symptom{awaitsStandby, func(in *input) { in.instance.Confirmed = 0 }},
			nil, 0, CommitsUnknown,
		},
		{"the store is lost", []symptom{noStore}, nil, 1, CommitsCompleting},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got, tests := track(tt.symptoms, false, tt.result); got.Commits != tt.want || tests != tt.tests {
				t.Errorf("got outcome %d after %d tests, want %d after %d", got.Commits, tests, tt.want, tt.tests)
			}
		})
	}
}

func TestOnlyAStallWithoutAnySignOfWorkHangs(t *testing.T) {
	lately := func(s symptom) symptom {
		return func(in *input) {
			in.processes = postgresql.Activity{}
			if in.now.Sub(0) == 16*time.Second {
				s(in)
			}
		}
	}
	for name, tt := range map[string]struct {
		symptom symptom
		want    bool
	}{
		"a lock hangs":                 {lwLock, true},
		"the samples hang too":         {func(in *input) { in.instance.At = 1 }, true},
		"silenceTimeout is long":       {func(in *input) { in.hangTimeout = time.Minute }, false},
		"the test waits for a standby": {awaitsStandby, false},
		"a process waits for a disk":   {lately(inKernel), false},
		"or for a processor":           {lately(lacksCPU), false},
		"a little WAL is written":      {lately(flushes), true},
		"much WAL is written":          {lately(func(in *input) { in.instance.Position += minWorkWAL }), false},
		"the disk is saturated":        {saturated, false},
	} {
		got, _ := track([]symptom{lwLock, tt.symptom}, false, errHangs)
		if got.Commits != CommitsStalled || got.Hangs != tt.want {
			t.Errorf("%s: got %+v, want a stall with Hangs %t", name, got, tt.want)
		}
	}
}

func TestPauseOfTheMachineIsNoHang(t *testing.T) {
	var w work
	in := input{hangTimeout: 7 * time.Second}
	for _, second := range []time.Duration{1, 2, 30} {
		in.now = mono.Time(0).Add(second * time.Second)
		w.observe(in, true, 1)
	}
	if w.hasCeased(in) {
		t.Error("the time in which the keeper didn't run counts as a hang")
	}
}

func TestLackOfProcessorTimeIsNotBlamedOnTheDisk(t *testing.T) {
	evidence, _ := track([]symptom{lwLock, lacksCPU}, false, errHangs)
	inferred := cluster.Stages{{Kind: cluster.StageCommit, Cause: cluster.WaitsForDisk}}
	if got := evidence.Override(inferred, 0).Get(cluster.StageCommit).Cause; got != cluster.WaitsForCPU {
		t.Errorf("got cause %q, want %q", got, cluster.WaitsForCPU)
	}
}

func TestHangIsNotBlamedOnTheDisk(t *testing.T) {
	inferred := cluster.Stages{{Kind: cluster.StageCommit, Cause: cluster.WaitsForDisk}}
	for want, symptoms := range map[cluster.StallCause][]symptom{"": {lwLock}, cluster.WaitsForDisk: {lwLock, inKernel}} {
		evidence, _ := track(symptoms, false, errHangs)
		if got := evidence.Override(inferred, 0).Get(cluster.StageCommit); !got.CommitsStalled || got.Cause != want {
			t.Errorf("got %+v, want a stall with the cause %q", got, want)
		}
	}
}

// A test commit needs few of the locks that a sample and a client need, so it can't replace a sample.
func TestOnlyCommitsOfClientsReplaceASample(t *testing.T) {
	for _, clientsCommit := range []bool{false, true} {
		if got, _ := track([]symptom{timesOut}, clientsCommit, nil); got.OnlySlow != clientsCommit {
			t.Errorf("OnlySlow = %t, want %t", got.OnlySlow, clientsCommit)
		}
	}
}

func TestSaturatedDiskExplainsLateSamplesForALimitedTime(t *testing.T) {
	for timeout, want := range map[time.Duration]bool{time.Minute: true, 10 * time.Second: false} {
		limit := func(in *input) { in.overloadTimeout = timeout }
		if got, _ := track([]symptom{timesOut, saturated, inKernel, limit}, false, nil); got.OnlySlow != want {
			t.Errorf("with a limit of %s: OnlySlow = %t, want %t", timeout, got.OnlySlow, want)
		}
	}
}

func TestCommitsOutrankAStalledStage(t *testing.T) {
	for outcome, want := range map[CommitState]cluster.StageState{
		CommitsUnknown: cluster.Stalled, CommitsCompleting: cluster.Steady, CommitsQueued: cluster.Steady,
	} {
		stages := Evidence{Commits: outcome}.Override(cluster.Stages{{Kind: cluster.StageCommit, State: cluster.Stalled}}, 0)
		if got := stages.Get(cluster.StageCommit); got.State != want || got.CommitsStalled {
			t.Errorf("outcome %d: got state %q and CommitsStalled %t, want %q and false",
				outcome, got.State, got.CommitsStalled, want)
		}
	}
}

func TestQueuedCommitsAreAnOutageAfterFailInterval(t *testing.T) {
	queued := []symptom{lwLock, testAwaits(postgresql.TestAwaitsWAL), flushes}
	for failInterval, want := range map[time.Duration]cluster.StageState{
		time.Minute: cluster.Steady, 10 * time.Second: cluster.Stalled,
	} {
		evidence, _ := track(append(queued, func(in *input) { in.failInterval = failInterval }), false, errHangs)

		got := evidence.Override(nil, mono.Time(0).Add(20*time.Second)).Get(cluster.StageCommit)
		if got.State != want || got.Idle != 18*time.Second || got.CommitsStalled {
			t.Errorf("failInterval %s: got %+v, want the state %q after 18s, and not CommitsStalled", failInterval, got, want)
		}
	}
}

func TestStallKeepsItsCauseWhenTheStandbyReturns(t *testing.T) {
	evidence, _ := track([]symptom{awaitsStandby}, false, errHangs)
	var later cluster.Stages // of a sample in which nothing waits
	if got := evidence.Override(later, 0).Get(cluster.StageCommit).Cause; got != cluster.WaitsForStandby {
		t.Errorf("got cause %q, want %q", got, cluster.WaitsForStandby)
	}
}

// track gives a tracker one sample a second, and returns its evidence after 20 s and the number of its tests.
func track(symptoms []symptom, clientsCommit bool, result error) (e Evidence, tests int) {
	in := input{routed: true, failInterval: 20 * time.Second, overloadTimeout: 5 * time.Minute}
	in.hangTimeout = 7 * time.Second
	in.instance.Queried = true
	in.instance.SyncNames = "a"
	in.instance.Confirmed = 1
	in.instance.At = 1
	t := newTracker(in.instance)

	for elapsed := time.Second; elapsed <= 20*time.Second; elapsed += time.Second {
		in.now = mono.Time(0).Add(elapsed)
		in.instance.At = in.now
		for _, apply := range symptoms {
			apply(&in)
		}
		t.observe(in)
		if t.test.phase != noTest || !t.isTestDue(in) {
			continue
		}

		tests++
		t.beginTest(in.now)
		if !errors.Is(result, errHangs) {
			t.recordTest(in.now, clientsCommit, result)
		}
	}
	return t.evidence(in), tests
}
