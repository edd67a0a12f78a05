package monitor

import (
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	// RestoreCommandTimeout is how long restore_command may delay a replay that the cluster waits for.
	RestoreCommandTimeout = 3 * time.Second
	// unneededRestoreTimeout is how long it may delay the replay of any other standby that could stream instead.
	unneededRestoreTimeout = 30 * time.Second
	// archiveRetryInterval is how long the archive stays abandoned at least. A standby that streams again needs that
	// time, because PostgreSQL also tries the archive when it switches to the new master's timeline.
	archiveRetryInterval = 10 * time.Second
	// maxArchiveRetries limits how often the timeouts are doubled.
	maxArchiveRetries = 6

	// externalUpstream stands for a primary outside of the cluster, which has no DB UID.
	externalUpstream = "external"
)

// An ArchiveIncident is an occasion on which a standby has continued without its archive.
type ArchiveIncident struct {
	At  mono.Time
	Why string
}

// archiveTracker tracks a standby's use of restore_command (doc/protocol.md K21).
type archiveTracker struct {
	// waitingSince is since when every report has shown the command running and no progress; zero if the last hasn't.
	waitingSince mono.Time
	abandonedAt  mono.Time // zero while the archive is used
	// retries counts how often abandoning it has not helped. Each doubles the timeouts, because the upstream may lack
	// the WAL, and the archive may only be slow.
	retries  int
	upstream string // the healthyUpstream for which retries are counted

	rejection string // the last DataDirStatus.RestoreRejection
	incident  ArchiveIncident
}

// observe resumes an abandoned archive when that is due, and records how long the command has run and its rejections.
// upstream is the result of healthyUpstream.
func (a *archiveTracker) observe(r postgresql.Observation, upstream string) {
	recovered := r.Primary || (r.IsStandby() && r.ReceiverUp)
	switch {
	case recovered && r.At.Sub(a.abandonedAt) > archiveRetryInterval:
		a.abandonedAt = 0
		a.retries = 0
	case a.abandoned() && r.At.Sub(max(a.abandonedAt, r.AdvancedAt)) > archiveRetryInterval:
		a.abandonedAt = 0
		a.retries = min(a.retries+1, maxArchiveRetries)
	}
	if upstream == "" || upstream != a.upstream { // streaming has not failed if there was nothing to stream from
		a.upstream = upstream
		a.retries = 0
	}

	switch {
	case !r.RunsRestoreCommand:
		a.waitingSince = 0
	case a.waitingSince.IsZero():
		a.waitingSince = r.At
	default:
		a.waitingSince = max(a.waitingSince, r.AdvancedAt)
	}

	if why := r.RestoreRejection; why != "" && why != a.rejection {
		a.rejection = why
		a.incident = ArchiveIncident{At: r.At, Why: why}
	}
}

// healthyUpstream returns the UID of the followed DB, or "" if there is none or it is unhealthy. For an external
// primary it always returns externalUpstream: no successor will be elected, so a slow archive may be the only source.
func healthyUpstream(view clusterview.View) string {
	db := view.DB()
	if db == nil {
		return ""
	}
	if conf.FollowsExternal(db) {
		return externalUpstream
	}
	if followed := conf.Followed(view.Data, db); followed != nil && followed.Status.Healthy {
		return followed.UID
	}
	return ""
}

func (a *archiveTracker) abandoned() bool { return !a.abandonedAt.IsZero() }

// hangs reports whether the command has exceeded the timeout, and the archive is not abandoned yet.
func (a *archiveTracker) hangs(now mono.Time, timeout time.Duration) bool {
	return !a.abandoned() && !a.waitingSince.IsZero() && now.Sub(a.waitingSince) >= timeout<<a.retries
}

// AbandonArchive suspends the standby's restore_command for at least archiveRetryInterval, and records an incident.
func (m *Monitor) AbandonArchive(why string) {
	m.mu.Lock()
	m.archive.abandonedAt = m.clock()
	m.archive.incident = ArchiveIncident{At: m.archive.abandonedAt, Why: why}
	m.mu.Unlock()
	m.RequestRefresh()
}

// ResumeArchive ends the suspension of restore_command before it returns.
func (m *Monitor) ResumeArchive() error {
	m.suspensionMu.Lock()
	defer m.suspensionMu.Unlock()

	m.mu.Lock()
	m.archive.abandonedAt = 0
	m.mu.Unlock()
	return m.opts.Postmaster.SuspendRestoreCommand(false)
}

// maySuspend reports whether the running restore_command may be suspended. A promotion takes its failure for the end of
// WAL, and no DB has the rest of an external primary's. db is nil if it is unknown.
func maySuspend(db *cluster.DB, dir postgresql.DataDirStatus) bool {
	if dir.RestoresExternalWAL {
		return db != nil && db.Spec.Role == cluster.RoleStandby
	}
	return dir.RestoreSuspendable
}

// superviseRestoreCommand abandons the archive if its command hangs and the instance can stream instead.
// It suspends the command while the archive is abandoned.
func (m *Monitor) superviseRestoreCommand(r postgresql.Observation) {
	m.suspensionMu.Lock()
	defer m.suspensionMu.Unlock()

	view := m.opts.Cluster.View()
	timeout := RestoreCommandTimeout
	if replayNeededFor(view, r) == "" {
		timeout = unneededRestoreTimeout
	}
	optional := maySuspend(view.DB(), r.DataDirStatus) && !m.opts.Saved.State().DB.Initializing
	m.mu.Lock()
	archive := m.archive
	m.mu.Unlock()

	suspend := archive.abandoned()
	if optional && archive.hangs(r.At, timeout) {
		m.log.Warn("restore_command hangs, continuing without it")
		m.AbandonArchive("restore_command hung")
		suspend = true
	}
	if r.Running && r.RestoreSuspended != suspend {
		err := m.opts.Postmaster.SuspendRestoreCommand(suspend)
		if err != nil {
			m.opts.Transitions.LogTransition("restore", err.Error(), zap.ErrorLevel,
				"cannot suspend or resume restore_command", zap.Error(err))
			return
		}
		m.opts.Transitions.LogTransition("restore", "", zap.InfoLevel, "")
	}
}

// ArchiveIncident returns the latest incident, or the zero value.
func (m *Monitor) ArchiveIncident() ArchiveIncident {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.archive.incident
}
