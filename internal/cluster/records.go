package cluster

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
)

// View is the content of the store at one revision, as far as the leading sentinel's decisions depend on it.
// Its values are shared and must not be modified.
type View struct {
	// Newest is the revision of the newest key. If it changes, the store accepts writes.
	Newest  int64
	Data    *ClusterData
	Keepers map[string]KeeperInfo // by UID
	Proxies map[string]ProxyInfo  // by UID
	// KeeperRevisions has the revision at which each keeper last published its info, by UID.
	KeeperRevisions map[string]int64 `json:",omitempty"`
	// PromotionBegun reports that the DB of Election has registered as a creator of its next timeline. A keeper does
	// that before it promotes, and only while its DB is the master (protocol.md K7).
	PromotionBegun bool `json:",omitempty"`
	Records
}

// Records is the state that is stored beside the cluster data, where 0.17 doesn't read it. A field has its zero
// value if its record is absent, undecodable or invalid. doc/internals/store.md lists their writers and lifetimes.
//
// To change records, edit a Clone: assign new values to its fields and map entries, but never write through its
// pointers. The store writes the difference.
type Records struct {
	LeaderState

	// Init says which data an operator allowed to be discarded for a new cluster.
	Init *InitRecord
	// SpecExtensions has the last known values of the spec's fields that programs of 0.17 remove.
	SpecExtensions *SpecExtensions
	// Withdrawn has the UIDs of the proxies that have shut down, sorted. Only proxies write it.
	Withdrawn []string
	// Duplicates has the keepers that were refused recently, by UID. Only keepers write it, and it is informational.
	Duplicates map[string]DuplicateKeeper `json:",omitempty"`
	// Blocked says why processes that run can't work, by names such as "proxy/UID". It is informational, and is no
	// heartbeat (protocol.md F4).
	Blocked map[string]string `json:",omitempty"`
	// Suspicions has the suspicions against a master, by the UID of the keeper that wrote them. They may be outdated;
	// see View.ConfirmedSuspicion.
	Suspicions map[string]Suspicion `json:",omitempty"`
	// Pause exists while an operator has paused the cluster.
	Pause *Pause

	// Operations are those that have been submitted and not withdrawn. The leading sentinel deletes one when it
	// answers it.
	Operations Operations `json:",omitempty"`

	// Switchover is the switchover in progress.
	Switchover *Switchover
	// Scheduled is a switchover that an operator has scheduled.
	Scheduled *ScheduledSwitchover `json:",omitempty"`
}

// LeaderState is what the leading sentinel adds to the cluster data, and writes only together with the cluster data. A
// sentinel of 0.17 changes the cluster data without updating this state, so each part names the cluster and the DB for
// which it is valid.
type LeaderState struct {
	// Election is the record of the last election (protocol.md S11).
	Election *ElectionRecord `json:"election,omitempty"`
	// Forked has the masters that were replaced before their successors had reached their timelines, and so may have
	// created a timeline that differs from the master's (protocol.md K7). It maps their UIDs to the successors'.
	Forked map[string]string `json:"forked,omitempty"`
	// LastRoute is the DB to which the proxies last forwarded clients. It exists only while they are fenced.
	LastRoute *LastRoute `json:"lastRoute,omitempty"`
	// Replayed has the recorded WAL positions of the DBs.
	Replayed ReplayedRecord `json:"replayed,omitzero"`
	// ForceResync has the DBs that were added by an OpReinit and have no data yet, by UID.
	ForceResync map[string]ForceResync `json:"forceResync,omitempty"`
	// Results has the last result of each kind of operation that the leader executes.
	Results Results `json:"results,omitempty"`
}

// ForceResync instructs a DB's keeper to take a base backup, even if its data could follow the master
// (protocol.md S19).
type ForceResync struct {
	ClusterUID string `json:"clusterUID"`
	Replaces   string `json:"replaces"` // the keeper's previous DB
}

// DuplicateKeeper describes two keepers with one UID (protocol.md K24), by the host:port of their instances.
type DuplicateKeeper struct {
	Running string `json:"running"`
	Refused string `json:"refused"` // the refused keeper has exited
}

// Clone returns records that can be edited without affecting r. None of their map fields is nil.
func (r Records) Clone() Records {
	r.Forked = cloneMap(r.Forked)
	r.Duplicates = cloneMap(r.Duplicates)
	r.Blocked = cloneMap(r.Blocked)
	r.Suspicions = cloneMap(r.Suspicions)
	r.ForceResync = cloneMap(r.ForceResync)
	r.Operations = cloneMap(r.Operations)
	r.Results = cloneMap(r.Results)
	return r
}

// Operation returns a copy of the operation of that kind, or nil if there is none.
func (r Records) Operation(kind OperationKind) *Operation {
	op, ok := r.Operations[kind]
	if !ok {
		return nil
	}
	return &op
}

// DeleteOperation deletes the operation of that kind if it has that ID. It doesn't affect copies of r.
func (r *Records) DeleteOperation(kind OperationKind, id string) {
	if op, ok := r.Operations[kind]; ok && op.ID == id {
		r.Operations = maps.Clone(r.Operations)
		delete(r.Operations, kind)
	}
}

// FinishOperation records a result, and deletes its operation if that still exists. It doesn't affect copies of r.
func (r *Records) FinishOperation(kind OperationKind, result Result) {
	r.DeleteOperation(kind, result.ID)
	r.Results = r.Results.With(Operation{ID: result.ID, Kind: kind}, result)
}

// Equal reports whether r and other have the same stored form.
func (r Records) Equal(other Records) bool {
	r, other = r.Clone(), other.Clone() // a nil map is equal to an empty one
	if reflect.DeepEqual(r, other) {
		return true
	}

	a, errA := json.Marshal(r)
	b, errB := json.Marshal(other)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

// cloneMap is like maps.Clone, but never returns nil.
func cloneMap[M ~map[K]V, K comparable, V any](m M) M {
	clone := make(M, len(m))
	maps.Copy(clone, m)
	return clone
}

// ElectionRecord is what must be known about an election until the new master's standbys are known to be in sync
// (protocol.md S11).
type ElectionRecord struct {
	ClusterUID string `json:"clusterUID"`
	DB         string `json:"db"` // the elected DB
	// Generation is the elected DB's generation. It is kept current while the DB's synchronous standbys are those of the
	// election.
	Generation          int64    `json:"generation"`
	SynchronousStandbys []string `json:"synchronousStandbys"`
	Timeline            uint64   `json:"timeline"`         // the timeline before the promotion
	Previous            string   `json:"previous"`         // the master before the election
	Routed              bool     `json:"routed,omitempty"` // clients were routed to the elected DB
	// PositionFinal reports that the elected DB had all the WAL that it would get from the previous master, so no commit
	// that the DB has confirmed lies beyond its recorded position.
	PositionFinal bool `json:"positionFinal,omitempty"`
	// AlwaysWaited reports that each commit since the election had to wait for a standby on the master's timeline, or for
	// the placeholder. It becomes false if an operator lets the master continue without a standby, or if the master's
	// keeper runs 0.17, which also counts a standby that is still on the previous timeline (protocol.md K5).
	AlwaysWaited bool `json:"alwaysWaited,omitempty"`

	// Route is the proxies' generation at the election. The route of that generation is empty.
	Route int64 `json:"route,omitempty"`
	// AllFenced reports that every proxy had published the generation Route, had passed its deadline or had exited. This
	// also holds for later elections, until the route changes.
	AllFenced bool `json:"allFenced,omitempty"`
	// PreviousKeeper is the keeper of the previous master if that master had been shut down, and otherwise "". Only then
	// does that keeper get another DB at once, so that Previous no longer leads to the keeper.
	PreviousKeeper string `json:"previousKeeper,omitempty"`
}

// PreviousDown reports whether the previous master had been shut down, so that a proxy that is not fenced yet reaches
// no primary. This holds only for this election, because the previous master could be elected next.
func (r *ElectionRecord) PreviousDown() bool { return r.PreviousKeeper != "" }

// LastRoute is the master to which the proxies forwarded clients before they were fenced. While no other master has
// been elected since, a proxy that is not fenced yet reaches no other primary. This also holds for proxies that died
// together with the master in a power failure, and for frozen ones.
type LastRoute struct {
	ClusterUID   string `json:"clusterUID"`
	DB           string `json:"db"`
	DBGeneration int64  `json:"dbGeneration"` // an election increases it, for the elected and the replaced DB
	Generation   int64  `json:"generation"`   // the proxies' generation that fenced them
}

// TimelineCreators has the DBs that may have created one timeline (protocol.md K7). It maps each of them to the DB that
// it had followed until its promotion, or to "" if that DB is unknown.
type TimelineCreators map[string]string
