package keeper

import (
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
)

const awaitingStore = "the store has not answered yet"

// activity describes what is being done to the instance, or what keeps it from matching the cluster data. It is shown
// by "stolonctl status" and by the readiness endpoint. It is safe for concurrent use.
type activity struct {
	health *health.Health
	status statusSource
	clock  mono.Clock

	mu        sync.Mutex
	current   activityStatus
	readiness readiness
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
	s := a.status.load()

	a.mu.Lock()
	defer a.mu.Unlock()
	a.health.SetWaiting(a.readiness.update(s, a.current.description, a.clock()))
}

// readiness keeps a keeper that has been ready so during a change of master or a restart. In a rolling update,
// Kubernetes deletes all unready pods of the old revision at once.
type readiness struct {
	db    string    // the UID of the DB that has been ready; "" for none
	until mono.Time // how long it stays ready, whatever its activity is
}

// update returns why the keeper is not ready, or "".
func (r *readiness) update(s status, activity string, now mono.Time) string {
	if login := s.instance.Login(); login.IsFatal() {
		*r = readiness{}
		return "PostgreSQL does not answer new connections: " + login.Error
	}

	// The sentinel needs up to one failInterval to find that a master has failed.
	until := now.Add(2 * s.cluster.Settings().FailInterval.Duration)
	db := s.cluster.DB()
	switch {
	case db == nil, s.reconciler.Refusal.Problem != nil, s.reconciler.StartFailures.Count > 0: // it may need an operator
	case activity == "" && s.sample() != nil && s.stored.DB.Holds(db.UID):
		*r = readiness{db: db.UID, until: until}
		return ""
	case db.UID != r.db: // this DB has never been ready
	case db.Status.Healthy && awaitsMaster(s.cluster.Data):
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
