package execute

import (
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Memory holds the reconcile.State, which lasts as long as the process. Only the goroutine of the steps changes it.
type Memory struct {
	state       snapshot.Latest[reconcile.State]
	stored      *statefile.Store
	transitions *log.Transitions
}

// NewMemory returns the Memory for an Executor.
func NewMemory(initial reconcile.State, stored *statefile.Store, transitions *log.Transitions) *Memory {
	m := &Memory{stored: stored, transitions: transitions}
	m.state.Set(initial)
	return m
}

// State returns the current state. It is safe for concurrent use.
func (m *Memory) State() reconcile.State { return m.state.Get() }

// cannotRecover is the walShortage of an instance that has no source of WAL.
func (m *Memory) cannotRecover(o postgresql.Observation) bool { return m.State().CannotRecover(o) }

// apply changes the state, makes the new one visible to the other goroutines, and returns it.
func (m *Memory) apply(result reconcile.Result) reconcile.State {
	before := m.state.Get()
	after := reconcile.Apply(before, result)
	m.state.Set(after)

	if !after.LastGood.Equal(before.LastGood) {
		// A failure must not block the step, and is retried once the instance has converged.
		m.trySave("last good", func(s *state.State) { s.LastGood = after.LastGood })
	}
	return after
}

// trySave updates the state file for a change that no step has to wait for. It logs a failure under the topic.
func (m *Memory) trySave(topic string, change state.Change) {
	if err := m.stored.Update(change); err != nil {
		m.transitions.LogTransition(topic, err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
	}
}

// closeOutage adds an outage to the history if it is over. The instance must accept connections.
func closeOutage(m *Memory, history *progress.History, primary bool) {
	if s := m.State(); s.OutageIsOver() {
		m.apply(reconcile.OutageClosed)
		history.Add(s.Outage.Code, s.Outage.Summary(time.Now(), primary))
	}
}

// inputSource builds inputs from snapshots. It is safe for concurrent use.
type inputSource struct {
	snapshots   snapshot.Source
	clock       mono.Clock
	setup       conf.Setup
	inPod       bool
	credentials Credentials
}

// latest returns an input with what the keeper knows now. It makes no call to PostgreSQL or the store.
func (src inputSource) latest() reconcile.Input {
	in := src.snapshots.Load().Input(src.clock())
	in.Process.Setup = src.setup
	in.Process.InPod = src.inPod
	in.Process.PasswordsVersion = src.credentials.Roles().Version
	return in
}

// originWriter saves those changes of the state that give the data to a DB or a generation.
type originWriter struct {
	reader  *clusterview.Reader
	stored  *statefile.Store
	monitor *monitor.Monitor
}

// update saves the change, and records that the data now belongs to the current cluster. The origin is left as it is if
// that cluster lacks the data's DB, because an upgrade or an operator may have replaced the cluster during the step.
func (w originWriter) update(change state.Change) error {
	cd := w.reader.View().Data
	err := w.stored.Update(func(s *state.State) {
		change(s)
		if cd != nil && cd.DBs[s.DB.UID] != nil {
			s.Origin = s.Origin.UsedIn(cd)
		}
	})
	w.monitor.RequestRefresh()
	return err
}
