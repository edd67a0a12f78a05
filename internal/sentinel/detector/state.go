package detector

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// State is the evidence that one sentinel has collected. All its times are from that sentinel's own clock, because
// times of different clocks are never compared (protocol.md C2). Followers collect it too, so that a new leader doesn't
// restart every timeout.
//
// State holds observations and no decisions, so nothing must be undone if a write fails. It can be stored as JSON. Its
// methods replace maps and slices instead of modifying them, so a copy of a State is a snapshot. The zero value is a
// sentinel that has observed nothing.
type State struct {
	Store StoreObservation
	// Keepers has every keeper of the cluster data, and those that have published an info for this cluster, by UID.
	Keepers map[string]KeeperObservation
	// DBs has every DB of the last observed cluster data, by UID.
	DBs map[string]DBObservation
	// Proxies has every proxy that may have clients, by UID.
	Proxies map[string]ProxyObservation

	// Service is the evidence of how old the master's last known position is.
	Service ServiceObservation `json:",omitzero"`
	// Suspicion is the confirmed suspicion against the master.
	Suspicion SuspicionObservation `json:",omitzero"`

	// Route is the generation of the proxies' route. While they are fenced, Route.Since is the time
	// of the fence.
	Route Tracked[int64]
	// Switchover is the current phase of a switchover, or the pending request for one.
	Switchover Tracked[SwitchoverStage] `json:",omitzero"`
	// Restart is the state of the automatic restarts.
	Restart Tracked[cluster.RollingRestart] `json:",omitzero"`
	// Paused is true if the cluster was paused at the last observation.
	Paused bool `json:",omitempty"`
}

// SwitchoverStage identifies a phase of a switchover attempt, or a request if Phase is empty.
type SwitchoverStage struct {
	ID    string
	Phase cluster.SwitchoverPhase
}

// StoreObservation is the evidence that the store works.
type StoreObservation struct {
	// HasRead is true once a linearizable read has succeeded. Any info that appears after that is a
	// heartbeat.
	HasRead bool
	// LastResponse is when the store last answered a linearizable read or a write of this sentinel.
	LastResponse mono.Time
	// LastWrite is when a write of any process was last observed.
	LastWrite mono.Time
	// MaxLatency is the duration of this sentinel's slowest successful call. A faster call replaces it after
	// 1.5 sleepInterval.
	MaxLatency Tracked[time.Duration] `json:",omitzero"`
	// Revision is that of the newest key.
	Revision int64
}

// KeeperObservation is the evidence about a keeper.
type KeeperObservation struct {
	// Info is the keeper's last heartbeat. It is kept after its key has expired.
	Info cluster.KeeperInfo
	// Revision is the highest revision of a heartbeat since the store's revisions last went back.
	Revision int64 `json:",omitempty"`
	// HeartbeatAt is when Info was first observed, or when the timeouts were last reset.
	HeartbeatAt mono.Time
	// HeartbeatSeen is true if Info was seen to change or to appear, so the keeper was alive at
	// HeartbeatAt. Otherwise Info may have been left by a dead process.
	HeartbeatSeen bool
	// ResumedAt is when the keeper last sent a heartbeat after it had been silent or recorded as unhealthy.
	ResumedAt mono.Time `json:",omitempty"`
	// LegacySince is when a keeper of 0.17 was first observed with its present process, and with the data of its present
	// DB. It is zero for other keepers. Such a keeper doesn't wait for the proxies' leases before a promotion, so the
	// election waits from this time instead (protocol.md L5).
	LegacySince mono.Time `json:",omitempty"`

	// ForceFailed holds while the cluster data has the mark of "stolonctl failkeeper".
	ForceFailed Condition `json:",omitzero"`
	// Draining holds while the keeper asks that no commit wait for its standby.
	Draining Condition `json:",omitzero"`
	// DiskDegraded holds while the keeper reports a degraded disk.
	DiskDegraded Condition `json:",omitzero"`
}

// MayBeLegacy reports whether the keeper runs 0.17 or was never observed. In both cases it has announced no protocol,
// so nothing beyond that of 0.17 can be expected of it (protocol.md V1).
func (k KeeperObservation) MayBeLegacy() bool {
	return !k.Info.Protocol.IsExtended()
}

// DBObservation is the evidence about a DB.
type DBObservation struct {
	// Failing holds while the DB's keeper doesn't report the DB as healthy. While it doesn't hold, State.Report is not
	// nil. Its Since is moved forward while the time must not count, for example while the DB is down on purpose.
	Failing Condition
	// NoSender holds while the master reports that it has no WAL sender for the DB.
	NoSender Condition
	// NoReceiver holds while the DB is a healthy standby without a WAL receiver.
	NoReceiver Condition
	// Behind holds while the DB is a healthy standby, and lacks WAL that its keeper has seen on the master.
	Behind Condition `json:",omitzero"`
	// ListedBy is the UID of the master whose commits wait for the DB, or "".
	ListedBy string `json:",omitempty"`
	// Drops counts how often a master has ceased to wait for the DB although its keeper had announced no stop. Its Since
	// is the last such time. The count starts again after dropMemory.
	Drops Tracked[int] `json:",omitzero"`
	// Silent holds while the master reports that it gets no confirmations from the DB.
	Silent Condition `json:",omitzero"`
	// SilentDrops is like Drops, but counts only those while the DB was Silent, and starts again much sooner.
	SilentDrops Tracked[int] `json:",omitzero"`
	// CommitsStalled holds while the DB's cluster.Service has CommitsStall, Hangs while it Hangs, and DiskUnwritable while
	// it has a Disk.
	CommitsStalled, Hangs, DiskUnwritable Condition `json:",omitzero"`

	// Crashes is the reported PostgresState.Crashes.
	Crashes Tracked[int] `json:",omitzero"`
	// RecoveringFromCrash holds while the instance has not answered since its last crash.
	RecoveringFromCrash Condition `json:",omitzero"`

	// LastHealthy is the last report in which the DB was healthy. It is nil if there was none, or if the cluster data has
	// a later position.
	LastHealthy *cluster.PostgresState
	// HealthyAt is when the last heartbeat that reports the DB as healthy was seen to arrive, or zero.
	HealthyAt mono.Time `json:",omitempty"`

	// Generation is the generation of the DB's spec.
	Generation Tracked[int64]
	// Progress is the keeper's KeeperInfo.Progress, and when that counter last increased.
	Progress Tracked[uint64] `json:",omitzero"`
	// GenerationStart is the DB's WAL position in the first report of the current generation, or 0 before that report.
	GenerationStart wal.LSN
	// Position is the WAL position in the DB's last healthy report. Its Since is when that changed, or when the DB was
	// last failing.
	Position Tracked[wal.LSN]
	// Advance says when the DB last made real progress. The position of a standby whose reconnections fail alternates
	// between the end of its last complete record and that of the incomplete one, so a change of Position is not enough.
	// Advance.Value is the position before the current one, and Advance.Since is when the position last became a third
	// one.
	Advance Tracked[wal.LSN]
	// Replay detects a loss of WAL.
	Replay ReplayObservation

	// FirstProcess is the BootUUID of the first keeper process that has started while Failing holds, or "".
	FirstProcess string `json:",omitempty"`
}

// resetTimeouts restarts every timeout of the DB.
func (o *DBObservation) resetTimeouts(now mono.Time) {
	o.Failing.Since = now
	o.NoSender.Since = now
	o.NoReceiver.Since = now
	o.Behind.Since = now
	o.CommitsStalled.Since = now
	o.Hangs.Since = now
	o.Generation.Since = now
	o.Position.Since = now
	o.Advance.Since = now
}

// ProxyObservation is the evidence about a proxy. It is kept after the proxy's key has expired,
// because a missing key doesn't prove that the proxy has fenced its clients (protocol.md S4).
type ProxyObservation struct {
	// Info is the proxy's last heartbeat. It is empty for an enabled proxy that was never observed.
	Info cluster.ProxyInfo
	// HeartbeatAt is when Info was first observed.
	HeartbeatAt mono.Time
	// HeartbeatSeen is true if Info was seen to change or to appear.
	HeartbeatSeen bool
	// Present is true while the proxy's key exists.
	Present bool
	// Probe is Info.Probe without its age, and the time of the first of the consecutive probes that had this result.
	Probe Tracked[cluster.Probe] `json:",omitzero"`
	// Withheld has the keepers that the proxy has asked for a grant without success. A fenced proxy asks for no grants,
	// so the list stays as it was before the fence.
	Withheld []string `json:",omitempty"`
}

// MayBeLegacy reports whether the proxy runs 0.17 or was never observed.
func (p ProxyObservation) MayBeLegacy() bool { return !p.Info.Protocol.IsExtended() }

// RetainUntil returns when a proxy that has no key and is not enabled certainly has no clients.
func (p ProxyObservation) RetainUntil() mono.Time {
	return p.HeartbeatAt.Add(2*p.Info.ProxyTimeout + 20*time.Second)
}

// Report returns the last report of the DB's keeper, or nil if that is not about this DB. Unlike View.ReportAbout, it
// also returns a report whose key has expired.
func (s *State) Report(db *cluster.DB) *cluster.PostgresState {
	return s.Keepers[db.Spec.KeeperUID].Info.ReportAbout(db)
}

// Assess returns whether the DB serves, according to the last heartbeat of its keeper, however old that is.
func (s *State) Assess(db *cluster.DB) cluster.Service {
	return cluster.Assess(s.Keepers[db.Spec.KeeperUID].Info, db)
}
