// Package snapshot gives each goroutine of a keeper an immutable view of what the others know. It changes
// nothing, and does no I/O. Start with Snapshot.
package snapshot

import (
	"sync/atomic"

	"stolon/internal/cluster"
	"stolon/internal/keeper/assess"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Latest holds a value that one goroutine replaces and any goroutine reads. It starts with the zero value.
type Latest[T any] struct{ value atomic.Pointer[T] }

// Get returns the value.
func (l *Latest[T]) Get() (value T) {
	if p := l.value.Load(); p != nil {
		value = *p
	}
	return value
}

// Set replaces the value. What it refers to must not be modified afterwards.
func (l *Latest[T]) Set(value T) { l.value.Store(&value) }

// ShutdownPhase is how far the shutdown of the keeper has got.
type ShutdownPhase struct {
	// Draining asks the sentinel not to rely on this keeper's DB any more.
	Draining bool
	// Stopping reports that the keeper's loops have ended.
	Stopping bool
	// Checkpoint is the position of the master's shutdown checkpoint, or 0.
	Checkpoint wal.LSN
}

// Snapshot is what the keeper knows at one moment. Nothing that it refers to is ever modified.
type Snapshot struct {
	Cluster  clusterview.View
	Instance postgresql.Observation
	Stored   state.State
	State    reconcile.State
	Shutdown ShutdownPhase
}

// Source takes snapshots. Each function returns the latest value of a field of Snapshot without waiting for I/O, and
// is safe for concurrent use.
type Source struct {
	Cluster  func() clusterview.View
	Instance func() postgresql.Observation
	Stored   func() state.State
	State    func() reconcile.State
	Shutdown func() ShutdownPhase
}

// Load returns a new snapshot.
func (src Source) Load() Snapshot {
	// State and Shutdown announce that the instance has stopped, and the keeper discards the monitor's sample before it
	// sets them. They are read before Instance, so that no snapshot has both the announcement and a sample from before
	// the stop.
	s := Snapshot{State: src.State(), Shutdown: src.Shutdown()}
	s.Cluster = src.Cluster()
	s.Stored = src.Stored()
	s.Instance = src.Instance()
	return s
}

// Input returns the snapshot as an input of package reconcile, without Records, the keeper's setup and the
// results of further queries.
func (s Snapshot) Input(now mono.Time) reconcile.Input {
	return reconcile.Input{
		Now: now,
		Process: reconcile.Process{
			KeeperUID:    s.Cluster.KeeperUID,
			BootUUID:     s.Cluster.BootUUID,
			Registered:   s.Cluster.Registered,
			ShuttingDown: s.Shutdown.Draining,
		},
		Data:       s.Cluster.Data,
		Switchover: s.Cluster.Switchover,
		PauseID:    s.Cluster.PauseID(),
		Operations: s.Cluster.Requests.Operations,
		UpToDateAt: s.Cluster.UpToDateAt,
		Observed:   s.Instance,
		Stored:     s.Stored,
		State:      s.State,
	}
}

// Assessment returns the snapshot as an input of package assess, without the evidence of the commits.
func (s Snapshot) Assessment(now mono.Time) assess.Input {
	return assess.Input{
		Input:         s.Input(now),
		SleepInterval: s.Cluster.Settings().SleepInterval.Duration,
		Login:         s.Login(),
		Stopping:      s.Shutdown.Stopping,
	}
}

// Sample returns the instance's last answer, or nil if it didn't answer.
func (s Snapshot) Sample() *postgresql.Sample {
	if !s.Instance.HasSample() {
		return nil
	}
	return &s.Instance.Sample
}

// Login returns why new logins to the running instance fail.
func (s Snapshot) Login() cluster.Login {
	login := s.Instance.Login()
	if login.Failure == "" && s.State.UsersLockedOut && s.Sample() != nil {
		return cluster.Login{Failure: cluster.LoginClosed}
	}
	return login
}

// ServesWrites reports whether the instance is a primary on which neither logins nor write transactions keep failing.
func (s Snapshot) ServesWrites() bool {
	return s.Instance.Primary && !s.Instance.WritesAbort && s.Instance.Login().Failure != cluster.LoginFails
}

// MasterDB returns the keeper's DB if it is the elected master, and otherwise nil.
func (s Snapshot) MasterDB() *cluster.DB { return s.Cluster.MasterDB() }

// HasPrimaryData reports whether the data could serve as the master's without a promotion. That holds from the
// moment when a promotion is recorded. It also holds until the data has been inspected for the first time.
func (s Snapshot) HasPrimaryData() bool {
	isStandby := s.Stored.Followed.Standby && s.Instance.StandbySignal
	return s.Stored.DB.UID != "" && !s.Stored.DB.Initializing && !isStandby
}

// Branch returns the history of the running instance, or the zero value if it didn't answer.
func (s Snapshot) Branch() wal.Branch {
	sample := s.Sample()
	if sample == nil {
		return wal.Branch{}
	}
	return wal.Branch{Timeline: sample.TimelineID, Position: sample.Position, History: sample.History}
}

// FollowsMember reports whether db, which may be nil, follows another DB of the cluster.
func FollowsMember(db *cluster.DB) bool {
	return db != nil && db.Spec.FollowConfig != nil && db.Spec.FollowConfig.Type == cluster.FollowInternal
}
