package keeper

import (
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
)

const awaitingStore = "the store has not answered yet"

// activity describes what is being done to the instance, or what keeps it from matching the cluster data. It is shown
// by "stolonctl status" and by the readiness endpoint. It is safe for concurrent use.
type activity struct {
	health  *health.Health
	monitor *monitor.Monitor

	mu      sync.Mutex
	current activityStatus
}

type activityStatus struct {
	// description is "" if the instance is ready.
	description string
	// since is when the activity began or last made progress.
	since time.Time
	// progress counts the calls of recordProgress.
	progress uint64
	// transfer is nil unless a base backup or a rewind is in progress.
	transfer *cluster.BaseBackupProgress
}

func (a *activity) get() activityStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current
}

func (a *activity) set(description string) {
	a.mu.Lock()
	switch description {
	case "":
		a.current.since = time.Time{}
	case a.current.description:
	default:
		a.current.since = cluster.Published(time.Now())
	}
	a.current.description = description
	a.mu.Unlock()

	a.updateHealth()
}

func (a *activity) recordProgress() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.current.progress++
	a.current.since = cluster.Published(time.Now())
}

func (a *activity) setTransfer(progress *cluster.BaseBackupProgress) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.current.transfer = progress
}

// updateHealth passes the activity to the readiness endpoint.
func (a *activity) updateHealth() {
	if login := a.monitor.Observation().Login(); login.IsFatal() {
		a.health.SetWaiting("PostgreSQL does not answer new connections: " + login.Error)
		return
	}
	a.health.SetWaiting(a.get().description)
}

// idleActivity describes what the instance is waiting for while there is no action to take, for the given reason.
func idleActivity(s status, why reconcile.Reason) string {
	view := s.cluster
	switch {
	case view.Data == nil && view.Absent:
		return `there is no cluster yet; "stolonctl init" creates one`
	case view.Data == nil && view.Revision == 0:
		return awaitingStore
	case view.Data == nil:
		return "the cluster data can't be used"
	case why.String() != "":
		return why.String()
	case followsMember(view.DB()) && s.sample() != nil && !s.sample().ReceiverUp:
		return "the standby receives no WAL from its master"
	default:
		return ""
	}
}

// followsMember reports whether db, which may be nil, follows another DB of the cluster.
func followsMember(db *cluster.DB) bool {
	return db != nil && db.Spec.FollowConfig != nil && db.Spec.FollowConfig.Type == cluster.FollowInternal
}
