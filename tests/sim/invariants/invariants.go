// Package invariants checks the guarantees of protocol.md against what really happens in a
// [world.World], not against what the processes believe.
//
// [All] lists the invariants, and the [Checker] receives the world's events and dispatches them.
package invariants

import "fmt"

// An ID names an invariant: a row or a rule of protocol.md, or a word if it has none.
type ID string

// The IDs of the invariants, which [All] describes.
const (
	CommitOnMaster       ID = "I1"
	SingleRoute          ID = "I2"
	Durability           ID = "I3"
	InSyncHasCommits     ID = "I4"
	Fencing              ID = "I5"
	PromotionAfterRead   ID = "I6"
	NoDataDestroyed      ID = "I7"
	Monotonicity         ID = "I8"
	NoNeedlessFailover   ID = "I9"
	Recovery             ID = "I10"
	ReadDurability       ID = "I11"
	Convergence          ID = "I12"
	BoundedOutage        ID = "I13"
	CatchUp              ID = "I15"
	HonestStatus         ID = "I16"
	LagBound             ID = "I17"
	WholeArchive         ID = "I18"
	ServingMasterStays   ID = "I19"
	CommitsResume        ID = "I20"
	NoStaleAnswer        ID = "I21"
	CommitReplicated     ID = "K5"
	KeeperHonorsPause    ID = "pause"
	PromotionAtEnd       ID = "K22"
	SessionsOutliveLease ID = "sessions"
	ServiceWithoutStore  ID = "L3"
	ElectionOrder        ID = "S2"
	SynchronousAllowed   ID = "S10"
	FastStartFailover    ID = "failed-start"
	StableSyncList       ID = "stable-list"
	NoElectionInPause    ID = "S18"
	ReinitKeepsStandby   ID = "S19"
	SwitchoverRollback   ID = "rollback"
	SwitchoverIgnoresLag ID = "shutdown"
	StandbyCluster       ID = "standby-cluster"
	NoNeedlessResync     ID = "resync"
	ValidClusterData     ID = "cluster-data"
	CompleteHistory      ID = "history"
	Simulator            ID = "simulator"
)

// An Invariant is a property that every run must have.
type Invariant struct {
	ID      ID
	Summary string
	// HoldsWithLegacy is set if the invariant also holds beside keepers and sentinels of 0.17. The
	// others are suspended from the start of such a process until Checker.EndLegacyTolerance.
	HoldsWithLegacy bool
}

// All returns the table of invariants.
func All() []Invariant {
	return []Invariant{
		{CommitOnMaster, "an acknowledged commit was made on the master that took over last", false},
		{SingleRoute, "proxies are routed only to the elected master", false},
		{Durability, "no synchronous failover and no switchover loses an acknowledged commit", false},
		{InSyncHasCommits, "a standby that counts as in sync has all acknowledged commits", false},
		{Fencing, "no proxy forwards to a former master that can still commit", false},
		{PromotionAfterRead, "a keeper runs a primary only after reading that it is the master", false},
		{NoDataDestroyed, "the only copy of a commit is never deleted, and histories never mix", false},
		{Monotonicity, "generations never decrease, and only the leading sentinel writes", false},
		{NoNeedlessFailover, "no master is elected without a fault that requires it", false},
		{Recovery, "the cluster recovers once the faults have ended", true},
		{ReadDurability, "no synchronous failover and no switchover loses what a client has read", false},
		{Convergence, "without faults the cluster matches its spec and stays idle", false},
		{BoundedOutage, "after a single fault, writes resume within the protocol's timeouts", false},
		{CatchUp, "a standby that is ahead of the elected one follows it without a resync", false},
		{HonestStatus, "the status is not healthy when writes have failed for 15 s", false},
		{LagBound, "an asynchronous failover loses at most maxStandbyLag and the last unreported commits", false},
		{WholeArchive, "a standby cluster is promoted with its whole archive", false},
		{ServingMasterStays, "a master through which clients commit is not fenced", false},
		{CommitsResume, "commits resume during lasting faults, if any configuration allows that", false},
		{NoStaleAnswer, "with directClients, a replaced master answers no client", false},
		{CommitReplicated, "a synchronous commit is acknowledged only once a standby has it", false},
		{KeeperHonorsPause, "a keeper that has acknowledged a pause leaves its instance alone", false},
		{PromotionAtEnd, "a promotion discards no WAL that is on the instance's disk", false},
		{SessionsOutliveLease, "a lease that is renewed within proxyTimeout costs no session", false},
		{ServiceWithoutStore, "a store outage interrupts no client while all keepers answer", false},
		{ElectionOrder, "proxies are fenced before an election, which honors --can-be-master", false},
		{SynchronousAllowed, "the synchronous standbys honor --can-be-synchronous-replica", false},
		{FastStartFailover, "a master that can't start is replaced before failInterval", false},
		{StableSyncList, "standbys that are all slow do not replace each other", false},
		{NoElectionInPause, "no master is elected while the cluster is paused", false},
		{ReinitKeepsStandby, "reinit does not discard the last standby that could take over", false},
		{SwitchoverRollback, "the master restarts if a switchover loses its leader", false},
		{SwitchoverIgnoresLag, "a switchover does not wait for a standby other than its target", false},
		{StandbyCluster, "a standby cluster has no primary", false},
		{NoNeedlessResync, "no base backup replaces data that only has to catch up", false},
		{ValidClusterData, "the cluster data is always valid", true},
		{CompleteHistory, "the events that keepers publish reach the history", true},
		{Simulator, "the simulator's own actions succeed", false},
	}
}

// A Violation is an invariant that a run has broken.
type Violation struct {
	ID      ID
	Message string
	Trace   []string // the last events before it
}

func (v Violation) String() string { return fmt.Sprintf("%s: %s", v.ID, v.Message) }
