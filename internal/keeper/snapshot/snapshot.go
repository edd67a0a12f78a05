package keeper

import (
	"sync/atomic"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// latest holds a value that one goroutine replaces and any goroutine reads. It starts with the zero value.
type latest[T any] struct{ value atomic.Pointer[T] }

func (l *latest[T]) get() (value T) {
	if p := l.value.Load(); p != nil {
		value = *p
	}
	return value
}

// set replaces the value. What it refers to must not be modified afterwards.
func (l *latest[T]) set(value T) { l.value.Store(&value) }

// conditions are findings that are published, and on which no step depends. Each has a single writer.
type conditions struct {
	// Set by the reconciler.
	activity         *activity
	history          latest[[]cluster.HistoryEntry]
	stepFailure      latest[stepFailure]
	certificateError latest[string]
	slotError        latest[string]
	passwordError    latest[string]
	slots            latest[[]postgresql.Slot]

	// Set by the probes.
	upstreamLogin latest[upstreamErrors]
	checkup       latest[*cluster.Checkup]
	preview       latest[cluster.Results]

	// Set by whoever has a part in the current phase of an upgrade.
	upgrade latest[*cluster.UpgradeProgress]
}

// shutdownPhase is how far the shutdown of the keeper has got. Run sets it.
type shutdownPhase struct {
	// draining asks the sentinel not to rely on this keeper's DB any more.
	draining bool
	// stopping reports that the loops have ended.
	stopping bool
	// checkpoint is the position of the master's shutdown checkpoint, or 0.
	checkpoint wal.LSN
}

// status is an immutable snapshot of what the keeper knows.
type status struct {
	cluster    clusterview.View
	instance   postgresql.Observation
	stored     state.State
	reconciler reconcile.State
	shutdown   shutdownPhase
}

// statusSource takes snapshots. It is safe for concurrent use.
type statusSource struct {
	reader     *clusterview.Reader
	monitor    *monitor.Monitor
	stored     *stateStore
	reconciler *latest[reconcile.State]
	shutdown   *latest[shutdownPhase]
}

func (src statusSource) load() status {
	// These come first. The monitor learns of a stop before they announce it, so a snapshot never combines such an
	// announcement with an earlier sample.
	s := status{reconciler: src.reconciler.get(), shutdown: src.shutdown.get()}
	s.cluster = src.reader.View()
	s.stored = src.stored.State()
	s.instance = src.monitor.Observation()
	return s
}

// input returns the snapshot as an input of package reconcile, without Records, the keeper's setup and the
// results of further queries.
func (s status) input(now mono.Time) reconcile.Input {
	return reconcile.Input{
		Now: now,
		Process: reconcile.Process{
			KeeperUID:    s.cluster.KeeperUID,
			BootUUID:     s.cluster.BootUUID,
			Registered:   s.cluster.Registered,
			ShuttingDown: s.shutdown.draining,
		},
		Data:       s.cluster.Data,
		Switchover: s.cluster.Switchover,
		PauseID:    s.cluster.PauseID(),
		Operations: s.cluster.Requests.Operations,
		Observed:   s.instance,
		Stored:     s.stored,
		State:      s.reconciler,
	}
}

// sample returns the instance's last answer, or nil if it didn't answer.
func (s status) sample() *postgresql.Sample {
	if !s.instance.HasSample() {
		return nil
	}
	return &s.instance.Sample
}

// login returns why new logins to the running instance fail.
func (s status) login() cluster.Login {
	login := s.instance.Login()
	if login.Failure == "" && s.reconciler.UsersLockedOut && s.sample() != nil {
		return cluster.Login{Failure: cluster.LoginClosed}
	}
	return login
}

// servesWrites reports whether the instance is a primary on which neither logins nor write transactions keep failing.
func (s status) servesWrites() bool {
	return s.instance.Primary && !s.instance.WritesAbort && s.instance.Login().Failure != cluster.LoginBlocked
}

// masterDB returns the keeper's DB if it is the elected master, and otherwise nil.
func (s status) masterDB() *cluster.DB { return s.cluster.MasterDB() }

// hasPrimaryData reports whether the data could serve as the master's without a promotion. That holds from when a
// promotion is recorded, and until the first inspection.
func (s status) hasPrimaryData() bool {
	isStandby := s.stored.Followed.Standby && s.instance.StandbySignal
	return s.stored.DB.UID != "" && !s.stored.DB.Initializing && !isStandby
}

// branch returns the history of the running instance, or the zero value if it didn't answer.
func (s status) branch() wal.Branch {
	sample := s.sample()
	if sample == nil {
		return wal.Branch{}
	}
	return wal.Branch{Timeline: sample.TimelineID, Position: sample.Position, History: sample.History}
}
