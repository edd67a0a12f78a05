// Package state holds what a keeper has to remember when it is started again. It
// lies in a few files beside the data directory. Start with State.
package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql/wal"
)

// State is everything that survives the process. What its maps and slices hold is never
// changed, only replaced.
type State struct {
	Keeper      Keeper
	Identity    Identity
	DB          reconcile.DBState
	Promotion   Promotion
	Followed    Followed
	UserAccess  UserAccess
	Rejoin      Rejoin
	Origin      Origin
	Restored    Restored
	Reached     Reached
	Accepted    map[string]string // the users' parameters that PostgreSQL last took
	HBA         reconcile.HBALines
	Untried     Untried
	MasterSlots MasterSlots
}

// file is a part of the state that has a file of its own.
type file struct {
	name string
	part any // pointer into a State
}

// files returns the files in the order in which they are replaced. dbstate is the last one:
// whose data it is counts once the others tell the truth of that. Its place and
// format, and those of keeperstate, are 0.17's.
func (s *State) files() []file {
	return []file{
		{"keeperstate", &s.Keeper}, {"identitystate", &s.Identity}, {"promotionstate", &s.Promotion}, {"followedstate", &s.Followed},
		{"doorstate", &s.UserAccess}, {"rejoinstate", &s.Rejoin}, {"restorestate", &s.Restored}, {"originstate", &s.Origin},
		{"acceptedstate", &s.Accepted}, {"hbastate", &s.HBA}, {"untriedstate", &s.Untried}, {"reachedstate", &s.Reached},
		{"slotstate", &s.MasterSlots}, {"dbstate", &s.DB},
	}
}

// Saved is the state as it is on disk. It may be used by several goroutines.
type Saved struct {
	disk Files
	// saveSem is held while files are replaced; a channel rather than a mutex, as a disk
	// may stall.
	saveSem chan struct{}
	there   map[string]string // what the files hold; below saveSem

	mu    sync.Mutex
	state State
}

// Open reads the state.
func Open(disk Files) (*Saved, error) {
	s := &Saved{disk: disk, saveSem: make(chan struct{}, 1), there: map[string]string{}}
	for _, f := range s.state.files() {
		b, err := disk.Load(f.name)
		if err == nil && b != nil {
			err = json.Unmarshal(b, f.part)
		}
		if err != nil {
			return nil, fmt.Errorf("read local state %s: %w", f.name, err)
		}
		s.there[f.name] = encode(f)
	}
	return s, nil
}

// State returns the present state. It waits for no disk.
func (s *Saved) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Update changes the state, on disk first. Each file that differs is replaced, whole and
// for good. When that fails the state is still the one before, and the next Update
// replaces again what has been replaced already.
func (s *Saved) Update(edit func(*State)) error {
	s.saveSem <- struct{}{}
	defer func() { <-s.saveSem }()
	next := s.State()
	edit(&next)
	for _, f := range next.files() {
		text := encode(f)
		if text == s.there[f.name] {
			continue
		}
		delete(s.there, f.name) // until it is known what it holds
		if err := s.disk.Save(f.name, []byte(text)); err != nil {
			return &DiskError{fmt.Errorf("save local state %s: %w", f.name, err)}
		}
		s.there[f.name] = text
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state = next
	return nil
}

// DiskError reports that the disk did not take the state, as one that is full doesn't.
type DiskError struct{ error }

// Unwrap returns why.
func (e *DiskError) Unwrap() error { return e.error }

func encode(f file) string {
	b, err := json.Marshal(f.part)
	if err != nil {
		panic("keeper: local state " + f.name + ": " + err.Error())
	}
	return string(b)
}

// Keeper is the keeper that the data directory belongs to.
type Keeper struct {
	UID        string
	ClusterUID string
}

// Identity tells the data directory from others that had, or have, the same uid.
type Identity struct {
	ID string `json:"id"`
}

// Promotion is the last promotion that this data directory went through, noted
// before it: from then on the directory may hold a timeline of its own
// (doc/protocol.md K7).
type Promotion struct {
	DB       string  `json:"db"`
	Timeline uint64  `json:"timeline"` // that was left
	Position wal.LSN `json:"position"`
	Created  uint64  `json:"created"` // timeline; Timeline + 1 until known better
	// Doubtful reports that earlier WAL senders may be connected that would confirm what the
	// promotion dropped.
	Doubtful bool `json:"doubtful,omitempty"`
}

// Followed is the db that the standby was last pointed at.
type Followed struct {
	DB string `json:"db"` // followed DB UID
	// Standby reports that the data was last run as a standby's, whomever it followed, and
	// that the keeper has not promoted it since.
	Standby bool `json:"standby,omitempty"`
}

// UserAccess is whether users are kept out of a primary that was started before its
// synchronous standbys caught up; it must outlive a keeper that is killed then.
type UserAccess struct {
	ClosedFor string `json:"closedFor"` // DB UID, "" when it is open
}

// Rejoin is the db that the data directory is to become and that it can still
// become without a copy: nothing has touched it yet.
type Rejoin struct {
	DB string `json:"db"`
	// Copy is the note of the copy that is being made instead: data that has it
	// is that copy, complete and in place.
	Copy string `json:"copy,omitempty"`
	// CopyOf is the db that this copy is made of.
	CopyOf string `json:"copyOf,omitempty"`
	// NoWAL reports that no WAL came for the data here, for an unknown reason. It may hold what
	// its master has lost, so it is kept until a person removes it.
	NoWAL bool `json:"dry,omitempty"`
	// WentBack reports that the disk of a former master went back. What was written since may
	// be nowhere else.
	WentBack bool `json:"wentBack,omitempty"`
	// Asked reports that an operator wants a copy in place of the data here. It holds for
	// each DB that the data directory is to become, until there is one.
	Asked bool `json:"asked,omitempty"`
}

// Keeps reports whether the data is kept beside its copy, whatever its positions say.
func (r Rejoin) Keeps() bool { return r.NoWAL || r.WentBack }

// Origin is the cluster that the data directory was made for, or was last seen
// to be part of.
type Origin struct {
	ClusterUID string `json:"clusterUID"`
	// New reports that the cluster was being initialised then, and hasn't been seen
	// initialised since. What this keeper made for it may be made again.
	New bool `json:"new,omitempty"`
	// Before lists the clusters before that one, oldest first. An operator gives up
	// data for a new cluster once: not again after a return to the old one.
	Before []string `json:"before,omitempty"`
}

// MasterSlots records that the replication slots in the data directory are from its time as
// master (doc/protocol.md, "A former master's replication slots").
type MasterSlots struct {
	Present bool `json:"present,omitempty"`
	// DB is what State.DB.UID was then. The record is void under any other: a keeper of 0.17 may
	// have replaced the data since.
	DB string `json:"db,omitempty"`
}

// HasMasterSlots reports whether State.MasterSlots applies to the present data.
func (s State) HasMasterSlots() bool { return s.MasterSlots.Present && s.MasterSlots.DB == s.DB.UID }

// RecordMasterSlots sets State.MasterSlots if the run shows that the data is or was a master's.
// standbySignal is whether the data directory has that file before the run.
func (s *State) RecordMasterSlots(run reconcile.Run, standbySignal bool) {
	if run.OfMasterData(standbySignal) {
		s.MasterSlots = MasterSlots{Present: true, DB: s.DB.UID}
	}
}

// Restored is how far the restore of a db's backup has come.
type Restored struct {
	DB string `json:"db"`
	// Aside reports that what was here before is set aside. What is here now may be replaced.
	Aside bool `json:"aside"`
	// Data reports that the restore command has succeeded, which is not run again.
	Data bool `json:"data"`
	// Started reports that PostgreSQL was started to recover that data. It removes
	// recovery.signal when it has.
	Started bool `json:"started,omitempty"`
}

// Untried are the parameters whose new values PostgreSQL has not started with yet.
type Untried struct {
	InForce map[string]string `json:"inForce"` // that it last ran with
	// Reverted are those of them that it did not start with.
	Reverted map[string]reconcile.Reverted `json:"reverted,omitempty"`
}

// Reached is how far the data directory was published to have replayed.
type Reached struct {
	DB       string  `json:"db"`
	Position wal.LSN `json:"position"`
	// Lost, unless 0, was published before a start at which the data did not
	// reach it any more, and the cluster has not taken note of that. It had
	// recorded so many Losses then.
	Lost   wal.LSN `json:"lost,omitempty"`
	Losses int     `json:"losses,omitempty"`
}

// When returns what is followed once the instance runs so. One that runs by itself still has
// what came from the db before.
func (before Followed) When(run reconcile.Run) Followed {
	switch r := run.Config.Recovery; {
	case r != nil && (r.PrimaryConninfo == "" || run.Mode == reconcile.Parked): // a peer has the same history
		before.Standby = r.Standby
		return before
	case run.Mode == reconcile.Standby && run.DB.Spec.FollowConfig != nil:
		return Followed{DB: run.DB.Spec.FollowConfig.DBUID, Standby: true}
	}
	return Followed{}
}

// Under returns the origin of the data directory once it is used for the cluster.
func (o Origin) Under(cd *cluster.ClusterData) Origin {
	if cd == nil {
		return o
	}
	initializing := cd.Cluster.Status.Phase == cluster.Initializing
	if o.ClusterUID == cd.Cluster.UID {
		o.New = o.New && initializing
		return o
	}
	before := o.Before
	if o.ClusterUID != "" && !slices.Contains(before, o.ClusterUID) {
		before = append(slices.Clone(before), o.ClusterUID)
	}
	return Origin{ClusterUID: cd.Cluster.UID, New: initializing, Before: before}
}
