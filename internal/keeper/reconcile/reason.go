package reconcile

import "fmt"

// Reason is why a step is taken, or why there is none. Code goes by its Code; only people
// read its text.
type Reason struct {
	Code  Code
	facts []any // that its text names
}

// Because returns a reason with the facts that the text of the code names.
func Because(code Code, facts ...any) Reason { return Reason{code, facts} }

// Why returns the reason itself: so each step that has one is a Step.
func (r Reason) Why() Reason { return r }

// String returns the text for logs and for "stolonctl status".
func (r Reason) String() string { return fmt.Sprintf(string(r.Code), r.facts...) }

// Code is one kind of reason. Its value is the text, with verbs of package fmt in the
// place of the facts.
type Code string

// Why there is nothing to do, or not yet.
const (
	NoClusterData      Code = "no cluster data"
	KeeperUnknown      Code = "our keeper data is not available, waiting for it to appear"
	NoDB               Code = "no db assigned"
	ProcessNotRecorded Code = "waiting for the leading sentinel to record this keeper process"
	ToBeHandedOver     Code = "the master is to be handed over"
	PostmasterLingers  Code = "waiting until the end of the postmaster is noticed by its parent process"
	NotAnswering       Code = "waiting for the instance to take connections"
	StandbysBehind     Code = "keeping users out until the synchronous standbys have caught up"
	OtherRestartsFirst Code = "changed parameters need a restart, another standby is first"
	RecoveringAlone    Code = "waiting until the data here is recovered, to learn which timeline it is on"
	FollowedBehind     Code = "waiting for the followed db's timeline: db %s is on timeline %d, here is %d"
	KilledForDrill     Code = "PostgreSQL was killed for a drill, and stays down until another keeper has the master"
	KeeperStops        Code = "the keeper is stopping, so PostgreSQL is not started"
	PausedAndDown      Code = "the cluster is paused; PostgreSQL is down, and would be started otherwise"
	PausedAndUp        Code = "the cluster is paused; PostgreSQL would be stopped otherwise: %s"
	PausedStep         Code = "the cluster is paused; this would be done otherwise: %s"
	FollowedNotKnown   Code = "waiting for the followed db's timeline: db %s may have been on another timeline %d"
)

// Why the instance is stopped.
const (
	ProcessReplaced   Code = "another keeper process with our uid has taken over"
	MasterReplaced    Code = "it runs as a primary and the cluster has another master"
	OtherClustersData Code = "its data belongs to another cluster"
	OtherDBsData      Code = "it belongs to another db"
	UnknownInitMode   Code = "init mode not supported"
	ToBeCopied        Code = "it is to be copied anew for db %s"
	HandoverGivenUp   Code = "the switchover was given up while it was shutting down; it is started again"
	FormerMasterSlots Code = "the replication slots from its time as master are to be dropped"
	MayMixTimelines   Code = "db %s, which it has followed, may create a timeline of the same number as db %s, which it is to follow"
)

// Why the instance is started, or changed.
const (
	NewDB             Code = "db %s is to be made"
	ExistingData      Code = "db %s is to be made of the data here"
	FromBackup        Code = "db %s is to be restored from a backup"
	CopyOfFollowed    Code = "db %s is to be copied from db %s"
	EndNotKnown       Code = "to learn what the data here holds before it becomes db %s"
	TimelineNotKnown  Code = "to learn which timeline it is on before it follows db %s"
	IsMaster          Code = "master"
	IsNoMaster        Code = "%s" // but what its mode says
	Elected           Code = "elected master"
	ElectedAndDown    Code = "elected master, to be promoted"
	BeforePromotion   Code = "before promotion"
	FetchesWAL        Code = "to fetch WAL from db %s before the promotion"
	ConfigNotKnown    Code = "the configuration in force is not known"
	ConfigDiffers     Code = "%s" // the names of the settings
	ParametersPending Code = "changed parameters need a restart"
	ListensElsewhere  Code = "it still listens at %s port %s, which its keeper's settings don't say any more"
	RestartAsked      Code = "an operator asked for a restart"
	CrashAsked        Code = "an operator asked for a drill"
	ReloadAsked       Code = "an operator asked for a reload"
	CreatedTimeline   Code = "timeline %d was created by this db"
	SwitchoverTo      Code = "db %s is to take over"
)

// Why an operator has to act, or a new copy is needed.
const (
	UIDUsedTwice Code = "another keeper process runs with our uid: every keeper needs its own; or the store was restored from an older state"
	StoreOlder   Code = "the store holds generation %d of db %s, generation %d is applied already: was the store restored from a backup? " +
		"Restore the newest cluster data by \"stolonctl clusterdata write\""
	PrimaryNewer Code = "the primary here, on timeline %d, is newer than the master that the store names (db %s, timeline %d): " +
		"was the store restored or swapped? It is left running, but no client is forwarded to it. Restore the newest cluster data by \"stolonctl clusterdata write\", or make a cluster of the data here. To do that: %s"
	DataGone   Code = "the data directory of db %s is gone or not complete: mount its disk; or, once another db is master, run \"stolonctl reinit %s\" for a new copy"
	DataBehind Code = "the data of db %s ends before what it had reported: its disk was swapped or restored. Give it the right disk; or, once another db is master, run \"stolonctl reinit %s\" for a new copy"
	DataAhead  Code = "the data here (timeline %d, at least %s) is ahead of db %s that it shall be replaced by a copy of: " +
		"was the store restored or swapped? To go on all the same, move %s/postgres away"
	DataSwapped Code = "the data directory belongs to db %q, not to %s that this keeper was given: it was lost or swapped, or the store was restored. " +
		"Restore the newest cluster data by \"stolonctl clusterdata write\"; or, once another db is master, \"stolonctl removekeeper %s\" gives this keeper a new copy"
	StoreSwapped Code = "the data directory belongs to db %q, not to %s that this keeper was given: it is that of %s, and the store holds cluster %s: was the store swapped? " +
		"To go on with this data, restore its cluster data by \"stolonctl clusterdata write\", or run %s"
	NotOverOtherData Code = "the data here belongs to %s, not to %s that is to be made new: was the store wiped or swapped? " +
		"Nothing is done to it. To go on with this data, restore the cluster data by \"stolonctl clusterdata write\", or run %s; " +
		"to start with an empty database, move %s/postgres away or run \"stolonctl init\""
	NotCopiedOverOtherData Code = "the data here belongs to %s, not to %s whose db %s it is to be replaced by a copy of: was the store swapped? " +
		"Nothing is done to it. To go on all the same, move %s/postgres away"
	NoExistingData      Code = "%s/postgres holds no complete data directory, which initMode \"existing\" asks for: put it there, or run \"stolonctl init\" with another spec"
	NoPITRConfig        Code = "the db to restore has no pitrConfig"
	InitModeTooNew      Code = "init mode %q is not supported by this version"
	NothingToCopy       Code = "the db to copy is not in the cluster data or has no address"
	NothingToFollow     Code = "the db to follow is not in the cluster data or has no address"
	WasMaster           Code = "cannot move from master role to standby role"
	RestartNeedsSyncing Code = "changed parameters need a restart, which would keep users out until the synchronous standbys are back; it is done once these are in sync: %s"
	AskedNeedsSyncing   Code = "the restart that was asked for would keep users out until the synchronous standbys are back; it is done once these are in sync: %s"
	TimelineAmbiguous   Code = "not following db %s: two dbs may have created timeline %d, a new copy is needed"
	NoWAL               Code = "no WAL has come for long, though the db to follow would send it: a new copy is needed"
)
