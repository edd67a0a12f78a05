package reconcile

import (
	"fmt"
	"reflect"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// The table of methods decides as the predicates did that it has replaced, which are below.
func TestTableDecidesAsThePredicatesDid(t *testing.T) {
	type edit = func(*Input)
	none := func(*Input) {}
	crash := func(phase state.CrashPhase, offset wal.LSN) edit {
		return func(in *Input) {
			end := in.Observed.WALEnd
			in.Stored.Crash = state.Crash{Phase: phase, Timeline: end.Timeline, End: end.Position + offset}
			in.Observed.State = postgresql.ShutDown
		}
	}
	var ends []edit
	// Timeline 1 is unreported, 2 was left at 100, 3 was skipped, 4 is the source's, and 5 is a later one.
	for timeline, positions := range map[uint64][]wal.LSN{1: {100}, 2: {99, 100, 101}, 3: {100}, 4: {200, 201}, 5: {100}} {
		for _, position := range positions {
			for _, exact := range []bool{true, false} {
				ends = append(ends, func(in *Input) {
					in.Observed.CheckpointTimeline, in.Observed.Checkpoint = timeline, position
					in.Observed.WALEnd = postgresql.WALEnd{Timeline: timeline, Position: position, Exact: exact}
					in.Observed.WALEnd.SegmentSize = 16 << 20
				})
			}
		}
	}
	begun := func(rejoin state.Rejoin) edit {
		return func(in *Input) {
			in.Stored.DB, in.Stored.Rejoin = state.DB{UID: "db4", Initializing: true}, rejoin
			if rejoin.Rewound != "" {
				in.Observed.State = postgresql.InArchiveRecovery
			}
		}
	}
	failed := Failure{"db2", "failed"}
	dimensions := [][]edit{
		ends,
		{none, crash(state.Crashed, 0), crash(state.Crashed, 1), crash(state.RecoveredInPlace, 0),
			func(in *Input) {
				in.Stored.Followed, in.Observed.StandbySignal = state.Followed{DB: "db0", Standby: true}, true
			},
			func(in *Input) { in.Stored.Followed.Standby = true },
			func(in *Input) { in.Stored.DB = state.DB{} }},
		{none, begun(state.Rejoin{}), begun(state.Rejoin{IntactFor: "db4"}),
			begun(state.Rejoin{IntactFor: "db4", KeepOldData: true}), begun(state.Rejoin{Rewound: "db4", RewindSource: "db2"})},
		{none, func(in *Input) { in.Records.AmbiguousTimeline = true }, func(in *Input) { in.Observed.SystemID = "8" },
			func(in *Input) { in.Observed.SystemID, in.Data.DBs["db2"].Status.SystemID = "", "" },
			func(in *Input) { in.Observed.Initialized = false }},
		{none, func(in *Input) { in.DB().Spec.UsePgrewind = false }},
		{none, func(in *Input) { in.Data.Cluster.Spec.Role = new(cluster.RoleStandby) },
			func(in *Input) { in.Records.ResyncForced = true },
			func(in *Input) { in.Data.Cluster.Spec.ResyncConfig = &cluster.ResyncConfig{} }},
		{none, func(in *Input) { in.Data.DBs["db2"].Status.OlderWalFile = "000000010000000000000001" },
			func(in *Input) { in.Observed.WALEnd.History = []wal.HistoryEntry{{TimelineID: 2, SwitchPoint: 90}} }},
		{none, func(in *Input) { in.State.Attempts = ResyncAttempts{DB: "db4", EndNotFound: true} },
			func(in *Input) { in.State.Attempts = ResyncAttempts{DB: "db4", EndNotFound: true, Follow: failed} },
			func(in *Input) { in.State.Attempts = ResyncAttempts{DB: "db4", Follow: failed, Rewind: failed} }},
	}

	total := 1
	for _, edits := range dimensions {
		total *= len(edits)
	}
	outcomes := map[string]int{}
	base := master(assignResync)
	for n := range total {
		in := base
		data, c, spec := *base.Data, *base.Data.Cluster, *base.Data.Cluster.Spec
		followed, own, ownSpec := *data.DBs["db2"], *data.DBs["db4"], *data.DBs["db4"].Spec
		c.Spec, own.Spec = &spec, &ownSpec
		data.Cluster, data.DBs = &c, map[string]*cluster.DB{"db2": &followed, "db4": &own}
		in.Data = &data
		source := &in.Data.DBs["db2"].Status
		source.TimelineID, source.XLogPos = 4, 200
		source.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 2, SwitchPoint: 100}}
		var choices []int
		for _, edits := range dimensions {
			choices = append(choices, n%len(edits))
			edits[n%len(edits)](&in)
			n /= len(edits)
		}

		got, want := resync(in, in.DB()), oldResync(in, in.DB())
		outcome := fmt.Sprintf("%T", got)
		if step, ok := got.(Resync); ok {
			outcome = string(step.Method)
			keeps := step.Found.Role.MustBeKept()
			step.Found, step.Cause = Found{}, ""
			got = oldStep{step, keeps}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("choices %v:\n got %+v\nwant %+v", choices, got, want)
		}
		outcomes[outcome]++
	}
	t.Log(total, outcomes)
	if len(outcomes) < 7 {
		t.Errorf("the combinations reach only %v", outcomes)
	}
}

type oldStep struct {
	Resync
	KeepOldData bool
}

func oldResync(in Input, db *cluster.DB) Step {
	followed := conf.Followed(in.Data, db)
	followsMember := followed != nil && db.Spec.FollowConfig.Type == cluster.FollowInternal
	if !followsMember || followed.Status.ListenAddress == "" {
		return Refuse{Reason: Because("the db to copy is not in the cluster data or has no address")}
	}

	config := in.Renderer(db).Render(conf.Standby, conf.AllUsers)
	step := oldStep{Resync: Resync{
		Reason:     Because("db %v must be resynchronized from keeper %v", db.UID, followed.Spec.KeeperUID),
		Run:        Run{DB: db, Mode: conf.Standby, Config: config, UpstreamHistory: upstreamHistory(in, db)},
		FollowedDB: followed.UID,
		Method:     BaseBackup,
	}}
	switch {
	case in.HasCompleteBackup():
		return step // the keeper was interrupted after the base backup, which only has to be recorded
	case in.Observed.Running:
		return stop(in, Because("it must be resynchronized as db %v", db.UID))
	case promotedManually(in):
		step.KeepOldData = true
		return oldChooseMethod(in, step)
	}

	local := assessLocalData(in, followed)
	if first := oldPrepareLocalData(in, db, followed, local); first != nil {
		return first
	}

	source := in.FollowedReport(followed)
	wasForced := in.Stored.DB.Initializing && in.Stored.Rejoin.Forced // in an earlier attempt, perhaps for another DB
	step.Forced = in.Records.ResyncForced || wasForced
	step.KeepOldData = diskRolledBack(in, source)
	step.Rewound = local.sameSystem && isRewoundTo(in, followed)
	if local.intact && local.sameHistory && !step.KeepOldData {
		_, end := in.Observed.MinimumEnd()
		step.Fork = &wal.Fork{Master: SourceBranch(source), OwnEnd: end, RedoAtCrash: in.Stored.Crash.Redo}
	}
	return oldChooseMethod(in, step)
}

type localData struct {
	mayBeSameSystem bool
	sameSystem      bool
	intact          bool
	sameHistory     bool
}

func assessLocalData(in Input, followed *cluster.DB) localData {
	hasOwnData := in.Observed.Initialized && !in.HasRestoredData()
	mayBeSameSystem := hasOwnData && in.Observed.SystemID == followed.Status.SystemID
	sameSystem := mayBeSameSystem && in.Observed.SystemID != ""
	return localData{
		mayBeSameSystem: mayBeSameSystem,
		sameSystem:      sameSystem,
		intact:          sameSystem && in.Stored.DataPhase() != state.Rewriting,
		sameHistory:     sameSystem && !in.Records.AmbiguousTimeline,
	}
}

func oldPrepareLocalData(in Input, db, followed *cluster.DB, local localData) Step {
	source := in.FollowedReport(followed)
	if local.intact && in.hasCrashedAsPrimary() {
		if in.Stored.Crash.Phase == state.RecoveredInPlace {
			return recordCrashAtFork(in, db, SourceBranch(source))
		}
		if in.EndAtCrash() == 0 && !in.State.Attempts.of(db).EndNotFound {
			return recordCrash(in, db)
		}
	}
	timeline, position := in.Observed.MinimumEnd()
	if local.sameHistory && isAhead(timeline, position, source) {
		return Refuse{Reason: dataAhead(timeline, position, in.Data.NameOf(followed.UID), in.Process.Setup.DataDir)}
	}
	if local.intact && seeksWALEnd(in, db) {
		return findWALEnd(in, db)
	}
	if local.mayBeSameSystem && in.Stored.HasMasterSlots() {
		return dropMasterSlots(in)
	}
	return nil
}

func oldChooseMethod(in Input, step oldStep) Step {
	followed, tried := in.Data.DBs[step.FollowedDB], in.State.Attempts.of(step.DB)
	source := in.FollowedReport(followed)
	lacksSlot := followed.Status.Healthy && followed.Status.CurrentGeneration < followed.Generation
	if lacksSlot && in.Now.Sub(tried.AssignedAt) < slotTimeout {
		return Wait{step.Reason}
	}

	if step.mayReuseData() {
		mayFollow := !step.Rewound && canFollow(in, source)
		if mayFollow && tried.Follow.FollowedDB != followed.UID {
			step.Method = Follow
			return step
		}

		mayRewind := step.Rewound || canRewind(in, step.DB.Spec.UsePgrewind, source)
		if mayRewind && tried.Rewind.FollowedDB != followed.UID {
			step.Method = Rewind
			if in.hasCrashedAsPrimary() && !isShutDownPastFork(in, Found{Source: SourceBranch(source)}) {
				step.Recovery = new(recoverCrash(in, step.DB))
			}
			return step
		}
	}

	if commands := restoreCommands(in, tried); commands != nil {
		step.Method = FromBackup
		step.Commands = commands
	}
	return step
}

func (r oldStep) mayReuseData() bool {
	if r.KeepOldData || r.Forced {
		return false
	}
	return r.Fork != nil || r.Rewound
}

func isAhead(timeline uint64, position wal.LSN, source cluster.PostgresState) bool {
	if timeline != source.TimelineID {
		return timeline > source.TimelineID
	}
	return position > source.XLogPos
}

func canRewind(in Input, usePgrewind bool, source cluster.PostgresState) bool {
	if isStandbyCluster(in.Data) {
		return false
	}
	timeline, position := in.Observed.MinimumEnd()
	if timeline >= source.TimelineID {
		return false // there is no fork to rewind to
	}

	endsBeforeFork := in.Observed.WALEnd.Exact && position <= SourceBranch(source).End(timeline)
	if in.hasCrashedAsPrimary() {
		if _, known := SourceBranch(source).Left(timeline); !known {
			return false
		}
		return in.EndAtCrash() != 0 && (usePgrewind || endsBeforeFork)
	}
	return usePgrewind && !endsBeforeFork
}

func canFollow(in Input, source cluster.PostgresState) bool {
	end := in.Observed.WALEnd
	if !end.Exact {
		return false
	}
	if in.hasCrashedAsPrimary() {
		return false // it may have files that no WAL describes (protocol.md K34)
	}
	if source.TimelineID == end.Timeline && source.XLogPos < end.Position {
		return false // it has WAL that the source lacks
	}

	_, oldest, _ := wal.ParseSegmentName(source.OlderWalFile, end.SegmentSize) // 0 if unknown
	if end.Position < oldest {
		return false // the source has removed the WAL that follows
	}
	own := wal.Branch{Timeline: end.Timeline, Position: end.Position, History: end.History}
	return !wal.Diverged(SourceBranch(source), own)
}

func diskRolledBack(in Input, source cluster.PostgresState) bool {
	stored, end := in.Stored, in.Observed.WALEnd
	followedNoDB := stored.DB.UID != "" && stored.Followed.DB == ""
	hasCrashed := in.hasCrashedAsPrimary()
	wasMaster := (followedNoDB || hasCrashed) && !isStandbyCluster(in.Data)

	fork, _ := SourceBranch(source).Left(end.Timeline) // 0 if unknown
	endsBeforeFork := end.Exact && end.Position < fork

	switch {
	case stored.DB.Initializing:
		isFoundLate := hasCrashed && wasMaster && endsBeforeFork
		return stored.Rejoin.KeepOldData || isFoundLate
	case !wasMaster:
		return false
	case !end.Exact:
		return in.Records.AmbiguousTimeline
	default:
		return endsBeforeFork
	}
}
