package progress

import (
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
)

// AwaitingStore is the activity of a keeper that has yet to reach the store.
const AwaitingStore = "the store has not answered yet"

// Activity describes what is being done to the instance, or what keeps it from matching the cluster data. It is shown
// by "stolonctl status" and by the readiness endpoint. It is safe for concurrent use.
type Activity struct {
	health    *health.Health
	snapshots snapshot.Source
	clock     mono.Clock

	mu        sync.Mutex
	current   ActivityStatus
	readiness readiness
}

// ActivityStatus is the state of an Activity.
type ActivityStatus struct {
	// Description is "" if the instance is ready.
	Description string
	// Since is when the activity began or last made progress.
	Since time.Time
	// Progress counts the calls of RecordProgress.
	Progress uint64
	// Transfer is nil unless a base backup or a rewind is in progress.
	Transfer *cluster.BaseBackupProgress
}

// Latest returns the current state.
func (a *Activity) Latest() ActivityStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current
}

// Set replaces the description. "" means that the instance is ready.
func (a *Activity) Set(description string) {
	a.mu.Lock()
	switch description {
	case "":
		a.current.Since = time.Time{}
	case a.current.Description:
	default:
		a.current.Since = cluster.Published(time.Now())
	}
	a.current.Description = description
	a.mu.Unlock()

	a.UpdateHealth()
}

// RecordProgress tells the sentinel that the activity has advanced, which restarts its timeouts.
func (a *Activity) RecordProgress() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.current.Progress++
	a.current.Since = cluster.Published(time.Now())
}

// SetTransfer sets the progress of a base backup or a rewind, or nil after it.
func (a *Activity) SetTransfer(progress *cluster.BaseBackupProgress) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.current.Transfer = progress
}

// UpdateHealth passes the activity to the readiness endpoint.
func (a *Activity) UpdateHealth() {
	s := a.snapshots.Load()

	a.mu.Lock()
	defer a.mu.Unlock()
	a.health.SetWaiting(a.readiness.update(s, a.current.Description, a.clock()))
}

// readiness keeps reporting a keeper as ready during a change of master or a restart, if it was ready before. In a
// rolling update, Kubernetes would delete all unready pods of the old revision at once.
type readiness struct {
	db    string    // the UID of the DB that has been ready; "" for none
	until mono.Time // how long it stays ready, whatever its activity is
}

// update returns why the keeper is not ready, or "".
func (r *readiness) update(s snapshot.Snapshot, activity string, now mono.Time) string {
	if login := s.Instance.Login(); login.IsFatal() {
		*r = readiness{}
		return "PostgreSQL does not answer new connections: " + login.Error
	}

	// The sentinel needs up to one failInterval to find that a master has failed.
	until := now.Add(2 * s.Cluster.Settings().FailInterval.Duration)
	db := s.Cluster.DB()
	switch {
	case db == nil, s.State.Refusal.Problem != nil, s.State.StartFailures != reconcile.StartFailures{}:
		// The keeper may need an operator.
	case activity == "" && s.Sample() != nil && s.Stored.DB.Holds(db.UID):
		*r = readiness{db: db.UID, until: until}
		return ""
	case db.UID != r.db: // this DB has never been ready
	case db.Status.Healthy && awaitsMaster(s.Cluster.Data):
		r.until = until
		return ""
	case now < r.until:
		return ""
	}
	*r = readiness{}
	return activity
}

// awaitsMaster reports whether the master has failed, or is being replaced.
func awaitsMaster(cd *cluster.ClusterData) bool {
	master := cd.Master()
	return master != nil && (cd.IsFenced() || !master.Status.Healthy)
}

// IdleActivity describes what the instance is waiting for while there is no action to take, for the given reason.
func IdleActivity(s snapshot.Snapshot, why reconcile.Reason) string {
	view := s.Cluster
	switch {
	case view.Data == nil && view.Absent:
		return `there is no cluster yet; "stolonctl init" creates one`
	case view.Data == nil && view.Revision == 0:
		return AwaitingStore
	case view.Data == nil:
		return "the cluster data can't be used"
	case why.String() != "":
		return why.String()
	case snapshot.FollowsMember(view.DB()) && s.Sample() != nil && !s.Sample().ReceiverUp:
		return "the standby receives no WAL from its master"
	default:
		return ""
	}
}
