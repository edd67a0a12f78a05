package reconcile

import (
	"strings"
	"testing"

	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const resetAt wal.LSN = 0x9000028

// resetWAL is what pg_resetwal does to data that the keeper has seen before.
func resetWAL(in *Input) {
	in.Observed.DBUID = in.Stored.DB.UID
	in.Stored.WALReset = in.WALReset()
	down(in)
	in.Observed.State = postgresql.ShutDown
	in.Observed.Checkpoint = resetAt
	in.Observed.WALResetAt = resetAt
}

// See protocol.md K42.
func TestWALReset(t *testing.T) {
	record := func(in *Input) { in.Stored.WALReset = in.WALReset() }
	checkpoint := func(in *Input) { in.Observed.Checkpoint += 200 }
	recycle := func(in *Input) { in.Observed.Checkpoint += 1 << 30; in.Observed.WALResetAt = 0 }
	forget := func(in *Input) { in.Stored.WALReset = state.WALReset{} }
	again := func(in *Input) { in.Observed.WALResetAt += 1 << 24; in.Observed.Checkpoint = in.Observed.WALResetAt }

	for _, tt := range []struct {
		name             string
		edits            []func(*Input)
		happened, hasRun bool
	}{
		{"untouched", nil, true, false},
		{"untouched, and never seen before", []func(*Input){forget}, true, false},
		{"running", []func(*Input){func(in *Input) { in.Observed.Running = true }}, true, true},
		{"run and crashed", []func(*Input){func(in *Input) { in.Observed.State = postgresql.InProduction }}, true, true},
		{"run and stopped unseen", []func(*Input){checkpoint}, true, true},
		{"its segment was recycled", []func(*Input){record, recycle}, true, true},
		{"run, and reset again", []func(*Input){checkpoint, record, again}, true, true},
		{"the earlier data is back", []func(*Input){record, func(in *Input) {
			in.Observed.Checkpoint, in.Observed.WALResetAt = in.Stored.WALReset.Since, 0
		}}, false, false},
		{"adopted", []func(*Input){record, checkpoint, func(in *Input) {
			in.Stored.DB.UID, in.Observed.DBUID = "adopted", "adopted"
		}}, false, false},
		{"upgraded", []func(*Input){checkpoint, func(in *Input) { in.Observed.SystemID = "new" }}, false, false},
		{"reset before the keeper first saw it", []func(*Input){checkpoint, forget, record, checkpoint}, false, false},
	} {
		in := master(resetWAL)
		for _, edit := range tt.edits {
			edit(&in)
		}
		if got := in.WALReset(); got.Happened() != tt.happened || got.HasRun != tt.hasRun {
			t.Errorf("%s: got %+v, want happened %t and run %t", tt.name, got, tt.happened, tt.hasRun)
		}
	}
}

// See protocol.md K41, K42.
func TestUnusableDataIsNotStarted(t *testing.T) {
	refuses := func(text string, needsResync bool) matcher {
		return is(func(s Refuse) bool { return strings.Contains(s.String(), text) && s.NeedsResync == needsResync })
	}
	copies := func(cause string) matcher {
		return is(func(s Resync) bool { return s.Method == BaseBackup && strings.Contains(s.Cause, cause) })
	}
	running := func(in *Input) { resetWAL(in); in.Observed.Running = true }
	shares := func(withPrimary bool) func(*Input) {
		return func(in *Input) {
			down(in)
			in.Observed.SharedTablespace = postgresql.SharedTablespace{Location: "/space", OwnerIsPrimary: withPrimary}
		}
	}

	checkNext(t, []nextCase{
		{"a reset master", master(resetWAL), refuses("a standby takes over", false)},
		{"a reset standby", standby(resetWAL), refuses("pg_resetwal", true)},
		{"a reset master that runs", master(running), is[Stop]()},
		{"the same in a pause", master(func(in *Input) { running(in); in.PauseID = "p" }), refuses("has run", false)},
		{"a standby that shares a tablespace", standby(shares(false)), refuses("/space", true)},
		{"its resync starts nothing", master(func(in *Input) { assignResync(in); shares(true)(in) }), copies("tablespace")},
		{"nor does that of reset data", master(func(in *Input) { resetWAL(in); assignResync(in) }), copies("pg_resetwal")},
		{"the master never yields", master(shares(true)), is[Start]()},
		{"a standby elected beside another", standby(func(in *Input) { elect(in); shares(false)(in) }), is[Start]()},
		{
			"a standby elected with the files of the old master",
			standby(func(in *Input) { elect(in); shares(true)(in) }),
			refuses("/space", false),
		},
	})
}

func TestFirstAdviceOfARefusalLosesNoData(t *testing.T) {
	foreign := resyncOverForeignData("cluster a", "b", "keeper k1", "k2", "/data")
	if first := foreign.remedy[0]; !strings.HasPrefix(first.Do, "move /data/postgres away") {
		t.Errorf("the first advice for another server's data is %q, want to move it away", first)
	}

	for _, r := range []Reason{
		foreign, storeOlder(1, "db", 2), primaryNewer(2, "m", 1, "k"), dataMissing("db", "k"), dataBehind("db", "k"),
		ReplayEndsEarly(1, 1, 2, 1, "k"), dataAhead(1, 1, "m", "/data"), dataSwapped("a", "b", "k"),
		storeSwapped("a", "b", "c", "d", "k"), initOverForeignData("a", "b", "k", "/data"), noExistingData("/data"),
		existingDataCrashed("/data"), walWasReset("k", true, false), walWasReset("k", true, true),
	} {
		if err := event.CheckRemedy(r.remedy); err != nil {
			t.Errorf("%s: %v", r.text, err)
		}
	}
}
