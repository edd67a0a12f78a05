// Package reconcile decides what a keeper does: from the cluster data, what is seen of its
// instance and its local state it derives the one next step. The loop carries the step out,
// looks again and asks again, until there is none. It is pure.
//
// Start with Next. Its answers are in step.go, and the reasons that it gives in reason.go;
// config.go makes what the instance is configured with.
package reconcile

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// DBState is what a data directory belongs to; its JSON is the file dbstate.
type DBState struct {
	UID              string
	Generation       int64 // applied; 0 is none
	Initializing     bool  // an initialisation or copy is not complete
	InitPGParameters map[string]string
}

// Observed is what was found of the instance.
type Observed struct {
	Initialized bool
	// Damaged reports that there is data, and that it can't be read.
	Damaged  bool
	SystemID string
	Running  bool
	// Lingers reports that the postmaster has ended, but PostgreSQL takes it for a running
	// one. That is over in a moment.
	Lingers       bool
	StandbySignal bool // the data directory is a standby's
	// Address and Port are where a running instance listens, the first address of several. Port
	// is "" if that isn't known, and Address also if it only has sockets.
	Address, Port string
	// Checkpoint is pg_control's last one.
	Checkpoint wal.LSN
	// Timeline that the data is on; where the instance doesn't answer, that of
	// Checkpoint, which may be an earlier one.
	Timeline uint64
	// Answers reports that the instance was sampled. What follows is from that.
	Answers    bool
	Primary    bool
	Position   wal.LSN
	ReceiverUp bool
	// Recovering reports that a standby replays the WAL that it had when it was started.
	Recovering bool
	// WithoutReceiver reports that it has had no WAL receiver for a minute.
	WithoutReceiver bool
	PendingRestart  bool
	// InForce are those of Limits as a running primary has them, Needed what a
	// standby must have of them to start; nil: not asked.
	InForce, Needed map[string]int
	// TargetTimeline is recovery_target_timeline in the configuration files, ""
	// when it isn't there.
	TargetTimeline string

	InSync []string // DB UIDs of standbys proven in sync with the list in force
	Joined []string // DB UIDs of standbys that stream the timeline that this primary is on
	Slots  []Slot   // nil: not asked
}

// Slot is a replication slot that is not temporary.
type Slot struct {
	Name   string
	Active bool
	// Lost reports that PostgreSQL has given it up, because it kept too much WAL or was idle
	// for too long.
	Lost bool
	// Logical slots are never stolon's. Synced reports that one was synchronised from a primary.
	Logical, Synced bool
}

// LocalState is the keeper and what it remembers.
type LocalState struct {
	KeeperUID, BootUUID string
	// BootSeen reports that BootUUID was once recorded in the cluster data.
	BootSeen bool
	State    DBState
	// Applied is the configuration that this process last gave the instance; nil:
	// unknown, as when it runs since before.
	Applied *Applied
	// UsersKeptOut reports that users are kept out until the synchronous standbys have caught
	// up (doc/protocol.md K10).
	UsersKeptOut bool
	// DataBehindReport is the DB whose data was found to end before what it had reported
	// (doc/protocol.md K14).
	DataBehindReport string
	// Promoted is the DB as which the data directory was last promoted, "" for
	// none, and Created the timeline that it then began; NotedTimeline is the one that the
	// cluster knows it to have created.
	Promoted      string
	Created       uint64
	NotedTimeline uint64
	// Followed is the DB that the standby was last pointed at; "": unknown.
	Followed string
	// RanAsStandby reports that the data was last run as a standby's, and not promoted by an
	// order of the cluster since.
	RanAsStandby bool
	// HasMasterSlots reports that the data's replication slots are from its time as master.
	HasMasterSlots bool
	// Restarted reports that a restart was done for the configuration in force, so that
	// another would not help.
	Restarted bool
	// Copied reports that the copy for a resync is complete and in place.
	Copied bool
	End    End
	// StreamingFailed reports that the data was tried as a standby of the followed DB and
	// didn't stream.
	StreamingFailed bool
	// NoWALForLong reports that the standby has got no WAL for long, though its master would
	// serve it.
	NoWALForLong bool
	// MayHoldLostWAL reports that the data once got no WAL for long. Its master may have lost
	// what only this data has.
	MayHoldLostWAL bool
	// Origin is the UID of the cluster that the data was made for; "": unknown.
	// OriginNew: that has not been seen initialised since.
	Origin    string
	OriginNew bool
	// InitNotBegun reports that an initialisation that is not complete has not begun to
	// change the data.
	InitNotBegun bool
	// WentBack is what the Resync that was begun has said.
	WentBack bool
	// CopyAsked reports that an operator wanted a copy in place of the data here, for a DB that
	// didn't get it yet.
	CopyAsked bool
	// MajorVersion is the version of PostgreSQL that the data is of; 0: not known.
	MajorVersion int
	// Scram reports that the data was made by a keeper that uses scram-sha-256, so that no
	// earlier password can be stored otherwise.
	Scram bool
	// Handover is what was done for the last switchover. ShutsDown: the instance
	// was told to stop for it and wasn't started since.
	Handover  cluster.Handover
	ShutsDown bool
	// Leaving reports that the keeper was told to stop, and only completes a switchover or waits
	// for its standby to be replaced.
	Leaving bool
	// TookDown reports that this process has stopped the instance itself, and not started it
	// since.
	TookDown bool
	// Refused is what PostgreSQL doesn't take of the configuration that is asked
	// for; Accepted are the users' parameters that it last took, HBA the pgHBA lines.
	Refused  Refused
	Accepted map[string]string
	HBA      HBALines
	Setup
}

// Input is what a step is decided from.
type Input struct {
	Data *cluster.ClusterData // has passed Check; nil when there is none
	Seen Observed
	Own  LocalState
	// Followed is the last report of the followed DB's keeper, nil when it is
	// not known; only looked at before a copy.
	Followed *cluster.PostgresState
	// AmbiguousTimeline reports that two DBs may have created a timeline that both the data
	// here and the followed DB are on, so that they may be different histories under one
	// number (doc/protocol.md K7). Without Own.End the data may be on more timelines than
	// one sees. It is only looked at before a copy and before another DB is followed.
	AmbiguousTimeline bool
	// GivenUp reports that an operator gave up the data here for this cluster. It is only
	// looked at before data of another cluster is replaced.
	GivenUp bool
	// CopyAsked reports that an operator wants the DB's data copied, whatever is here. It is
	// only looked at before a DB gets its data.
	CopyAsked bool
	// Switchover is the one under way, nil for none.
	Switchover *cluster.Switchover
	// Paused reports that an operator has the cluster paused.
	Paused bool
	// RestartAsked reports that an operator asks for a restart of the instance.
	RestartAsked bool
	// ReloadAsked reports that an operator asks for a reload, though nothing may have changed.
	ReloadAsked bool
	// CrashAsked reports that an operator wants the master's instance to end as by a crash.
	CrashAsked bool
	// StaysDown reports that it has ended so, and that another DB is to be elected before it is
	// started again.
	StaysDown bool
}

// Next decides the next step.
func Next(in Input) Step {
	step := in.nextUnpaused()
	if in.Paused {
		return in.whilePaused(step)
	}
	return step
}

// nextUnpaused decides the next step of a cluster that isn't paused.
func (in Input) nextUnpaused() Step {
	if in.Data == nil {
		return Idle{Because(event.NoClusterData)}
	}
	if why := in.newerPrimary(); why.Code != "" {
		return Refuse{Reason: why}
	}
	keeper := in.Data.Keepers[in.Own.KeeperUID]
	if keeper == nil {
		return Idle{Because(event.KeeperNotRegistered)}
	}
	db := in.Data.DBOf(in.Own.KeeperUID)
	if db == nil {
		return in.stopIfRunning(Because(event.NoDB), Idle{Because(event.NoDB)})
	}
	if keeper.Status.BootUUID != in.Own.BootUUID {
		return in.isHeldByBoot(db)
	}
	if db.UID == in.Own.State.UID && db.Generation < in.Own.State.Generation { // doc/protocol.md K1
		return Refuse{Reason: Because(event.StoreOlder, db.Generation, db.UID, in.Own.State.Generation)}
	}
	if in.Seen.Lingers {
		// A start would fail, and count as one that fails; one to find out where
		// the data ends would have it copied.
		return Wait{Because(event.PostmasterNotReaped)}
	}
	if db.UID != in.Own.State.UID || in.Own.State.Initializing {
		return in.initialise(db)
	}
	if !in.Seen.Initialized {
		return Refuse{Reason: Because(event.DataMissing, db.UID, in.Own.KeeperUID)}
	}
	switch mode := in.mode(db); mode {
	case Primary:
		return in.primary(db)
	default:
		return in.standby(db, mode)
	}
}

// stopIfRunning stops the instance, and returns the other step once it is stopped.
func (in Input) stopIfRunning(why Reason, stopped Step) Step {
	if in.Seen.Running {
		return Stop{why}
	}
	return stopped
}

// isHeldByBoot returns a step that waits as long as no leading sentinel has recorded
// this process. What runs already goes on running untouched, except for a primary that
// the cluster has replaced (doc/protocol.md K3).
func (in Input) isHeldByBoot(db *cluster.DB) Step {
	if in.Own.BootSeen {
		return in.stopIfRunning(Because(event.ProcessReplaced), Refuse{Reason: Because(event.DuplicateUID)})
	}
	if in.Seen.Running && in.isPrimary() && in.mode(db) != Primary {
		return Stop{Because(event.MasterReplaced)}
	}
	return Idle{Because(event.ProcessNotRecorded)}
}

// isPrimary reports whether a primary runs; without an answer it goes by the files.
func (in Input) isPrimary() bool {
	if in.Seen.Answers {
		return in.Seen.Primary
	}
	return !in.Seen.StandbySignal
}

func (in Input) mode(db *cluster.DB) Mode {
	switch {
	case db.Spec.Role != cluster.RoleMaster:
		return Standby
	case in.Data.Cluster.Status.Master == db.UID:
		return Primary
	}
	return Parked
}

// initialise gives the db its data.
func (in Input) initialise(db *cluster.DB) Step {
	if why := in.whyForeign(db); why.Code != "" {
		return in.stopIfRunning(Because(event.OtherClustersData), Refuse{Reason: why})
	}
	switch db.Spec.InitMode {
	case cluster.InitNew:
		return InitNew{Because(event.NewDB, db.UID), Run{DB: db, Mode: Primary, Config: in.firstConfig(db)}}
	case cluster.InitExisting:
		return in.adopt(db)
	case cluster.InitPITR:
		return in.restore(db)
	case cluster.InitResync:
		return in.resync(db)
	case cluster.InitNone:
		return in.stopIfRunning(Because(event.OtherDBsData), Refuse{Reason: in.whyNotItsData(db)})
	}
	return in.stopIfRunning(Because(event.UnknownInitMode), Refuse{Reason: Because(event.InitModeTooNew, db.Spec.InitMode)})
}

// FollowedAt returns where the followed db was last seen.
func (in Input) FollowedAt(followed *cluster.DB) (timeline uint64, position wal.LSN) {
	if r := in.Followed; r != nil && r.UID == followed.UID && r.Healthy {
		return r.TimelineID, r.XLogPos
	}
	return followed.Status.TimelineID, followed.Status.XLogPos
}

// primary brings about a running primary.
func (in Input) primary(db *cluster.DB) Step {
	if st := in.switchoverOf(db); st.Stops() {
		return in.stopForSwitchover(st)
	}
	if in.Own.ShutsDown && in.Seen.Running {
		return Stop{Because(event.HandoverAborted)}
	}
	if !in.Seen.Running {
		if in.StaysDown {
			return Idle{Because(event.KilledForDrill)}
		}
		if in.Own.DataBehindReport == db.UID {
			return Refuse{Reason: Because(event.DataBehind, db.UID, in.Own.KeeperUID)}
		}
		if in.Seen.StandbySignal {
			// A standby's data becomes a primary's by promotion only.
			return Start{Because(event.ElectedAndDown), Run{DB: db, Mode: Parked, Config: in.Config(db, Parked, false)}}
		}
		return Start{Because(event.IsMaster), Run{DB: db, Mode: Primary, Config: in.Config(db, Primary, true), UsersKeptOut: true}}
	}
	if in.listensElsewhere() {
		return Restart{Because(event.ListenAddressChanged, in.Seen.Address, in.Seen.Port)}
	}
	if !in.Seen.Answers {
		return Wait{Because(event.NotAcceptingConnections)}
	}
	if !in.Seen.Primary {
		return in.promote(db)
	}
	usersKeptOut := in.Own.UsersKeptOut && !in.standbysCaughtUp(db)
	if step := in.reload(db, Primary, usersKeptOut); step != nil {
		return step
	}
	if step, changes := in.slots(db); changes {
		return step
	}
	// Before a standby can be told to follow: the recorded generation is what makes the
	// sentinel do that. A keeper of 0.17 that promoted it has recorded nothing.
	if in.Seen.Timeline > 1 && in.Own.NotedTimeline != in.Seen.Timeline {
		return Note{Because(event.CreatedTimeline, in.Seen.Timeline)}
	}
	if in.CrashAsked {
		return Crash{Because(event.OperatorDrill)}
	}
	if step := in.restartOrRecord(db); step != nil {
		return step
	}
	if in.Own.UsersKeptOut {
		return Wait{Because(event.SyncStandbysBehind)}
	}
	if step := in.prepare(db); step != nil {
		return step
	}
	if in.asksRestart() {
		return Refuse{Reason: Because(event.RequestNeedsSyncStandbys, strings.Join(in.outOfSync(db), ", "))}
	}
	if in.wantsRestart(db) {
		return Refuse{Reason: Because(event.RestartNeedsSyncStandbys, strings.Join(in.outOfSync(db), ", "))}
	}
	return Done{}
}

// promote makes the standby that runs a primary. Before it is one, the list of
// standbys it must wait for is one that no standby can confirm, or empty without
// synchronous replication (doc/protocol.md K5).
func (in Input) promote(db *cluster.DB) Step {
	if !in.Own.Applied.HasList(in.standbySyncNames()) {
		config := in.withoutNeedlessRestart(in.Config(db, Parked, false))
		return Reload{Because(event.BeforePromotion), Run{DB: db, Mode: Parked, Config: config}, in.needsCheckpoint(config)}
	}
	// The other standbys come at once; without their slots they would have to
	// come again.
	slots, _ := in.slots(db)
	return Promote{Because(event.Elected), db, slots, in.peers(db)}
}

// wantsRestart reports whether changed parameters are to be brought into force
// by a restart now, as far as the db's other settings go.
func (in Input) wantsRestart(db *cluster.DB) bool {
	return in.Seen.PendingRestart && !in.Own.Restarted && in.restartTurn(db) == restartNow && in.restartsAutomatically()
}

// waitsForTurn reports whether that restart comes once another standby is back.
func (in Input) waitsForTurn(db *cluster.DB) bool {
	return in.Seen.PendingRestart && !in.Own.Restarted && in.restartsAutomatically() && in.restartTurn(db) == restartLater
}

func (in Input) asksRestart() bool { return in.RestartAsked && !in.Paused }

func (in Input) restartsAutomatically() bool {
	return !in.Paused && in.Data.Cluster.Spec.Settings().AutomaticPgRestart
}

// standby brings about a running standby, or a parked master.
func (in Input) standby(db *cluster.DB, mode Mode) Step {
	config := in.Config(db, mode, false)
	f := db.Spec.FollowConfig
	switch {
	case in.Seen.Running && in.isPrimary():
		return Stop{Because(event.MasterReplaced)}
	case !in.Seen.StandbySignal && in.Own.State.Generation > 0 && mode == Standby || in.promotedByHand():
		return Refuse{Because(event.WasMaster), in.promotedByHand()}
	case mode == Standby && config.Recovery.PrimaryConninfo == "" && in.Seen.Running && !external(db):
		return Refuse{Reason: Because(event.NothingToFollow)}
	case in.dropsMasterSlotsInPlace(db, mode):
		return in.dropMasterSlots()
	case mode == Standby && f != nil && !external(db) && in.Own.Followed != "" && in.Own.Followed != f.DBUID && in.AmbiguousTimeline:
		return in.leaveFollowed(db, config)
	case !in.Seen.Running && mode == Parked && in.Own.Leaving:
		// A former master would start during its successor's promotion, and the standbys would
		// reconnect to it just before they have to follow the successor.
		return Idle{Because(event.KeeperStopping)}
	case !in.Seen.Running:
		return Start{Because(event.IsNotMaster, mode), Run{DB: db, Mode: mode, Config: config}}
	case in.listensElsewhere():
		return Restart{Because(event.ListenAddressChanged, in.Seen.Address, in.Seen.Port)}
	}
	if step := in.reload(db, mode, false); step != nil {
		return step
	}
	if !in.Seen.Answers {
		return Wait{Because(event.NotAcceptingConnections)}
	}
	if step, changes := in.slots(db); changes {
		return step
	}
	if step := in.restartOrRecord(db); step != nil {
		return step
	}
	// Its master may fail before the copy is begun: then this one may be elected.
	if mode == Standby && in.Own.NoWALForLong && in.Data.DBs[f.DBUID] != nil && in.Data.DBs[f.DBUID].Status.Healthy {
		return Refuse{Because(event.WALStarved), true}
	}
	return Done{}
}

// reload gives the instance its configuration if it doesn't have it, else it returns
// nil. One that takes no connections yet may need it to get there.
func (in Input) reload(db *cluster.DB, mode Mode, usersKeptOut bool) Step {
	want := in.withoutNeedlessRestart(in.Config(db, mode, usersKeptOut))
	a := in.Own.Applied
	if a != nil && a.ListState == ListUnknown && !in.Seen.Answers {
		if equalConfig(a.known(), Applied{want, ListUnknown}.known()) {
			return nil
		}
	} else if a != nil && equalConfig(a.known(), want) && in.Own.UsersKeptOut == usersKeptOut {
		if in.ReloadAsked && in.Seen.Answers {
			return Reload{Reason: Because(event.OperatorReload), Run: Run{DB: db, Mode: mode, Config: want, UsersKeptOut: usersKeptOut}}
		}
		return nil
	}
	why := Because(event.ConfigUnknown)
	if a != nil {
		// The list that it was promoted with is in force until one of its standbys has come.
		justPromoted := mode == Primary && in.Own.Promoted == db.UID && (in.Own.State.Generation != db.Generation || len(db.Spec.SynchronousStandbys) > 0)
		if justPromoted && !in.ReloadAsked && in.Own.UsersKeptOut == usersKeptOut && equalConfig(forPrimary(a.known()), forPrimary(want)) {
			return nil // clients need not wait for it, nor the list that their commits wait for
		}
		why = Because(event.ConfigDiffers, whatDiffers(a.known(), want))
	}
	return Reload{why, Run{DB: db, Mode: mode, Config: want, UsersKeptOut: usersKeptOut}, in.needsCheckpoint(want)}
}

// slots makes and drops the slots of stolon's; others are never touched. It reports
// whether there are any to change.
func (in Input) slots(db *cluster.DB) (step ChangeSlots, changes bool) {
	if in.Seen.Slots == nil {
		return step, false
	}
	wanted := map[string]bool{}
	for _, uid := range db.Spec.Followers {
		if uid != db.UID {
			wanted[conf.SlotName(uid)] = true
		}
	}
	for _, name := range db.Spec.AdditionalReplicationSlots {
		wanted[conf.SlotName(name)] = true
	}
	for _, s := range in.Seen.Slots {
		if s.Logical {
			continue
		}
		if _, ours := conf.DBUID(s.Name); ours && !s.Active && (s.Lost || !wanted[s.Name]) {
			step.Drop = append(step.Drop, s.Name)
			continue // a lost one is made again: its standby could never stream again
		}
		delete(wanted, s.Name)
	}
	step.Create = cluster.SortedKeys(wanted)
	return step, len(step.Create)+len(step.Drop) > 0
}

// restartOrRecord restarts the instance if that is needed and allowed, and records what
// is applied. A synchronous master is restarted only while its standbys are in sync:
// afterwards users are kept out until they are (doc/protocol.md K10).
func (in Input) restartOrRecord(db *cluster.DB) Step {
	if !in.Seen.Primary || in.standbysCaughtUp(db) {
		switch {
		case in.asksRestart():
			return Restart{Because(event.OperatorRestart)}
		case in.wantsRestart(db):
			return Restart{Because(event.ParametersPending)}
		}
	}
	if in.waitsForTurn(db) {
		return Wait{Because(event.RestartQueued)}
	}
	if in.Own.State.Generation != db.Generation {
		return Record{Generation: db.Generation}
	}
	return nil
}
