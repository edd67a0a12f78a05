package status

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Keeper describes a keeper and its PostgreSQL instance.
type Keeper struct {
	UID    string      `json:"uid"`
	Role   Role        `json:"role"`
	State  KeeperState `json:"state"`
	Detail string      `json:"detail,omitempty"` // the reason, size or percentage that belongs to State
	Sync   Sync        `json:"sync,omitempty"`   // only for standbys
	// Timeline is the timeline of the keeper's data, or 0 if it is unknown.
	Timeline uint64 `json:"timeline,omitempty"`
	// ReceiveLag and ReplayLag are the bytes of WAL that a standby had not received and not replayed at
	// the master's last report.
	ReceiveLag *uint64 `json:"receiveLagBytes,omitempty"`
	ReplayLag  *uint64 `json:"replayLagBytes,omitempty"`
	// ReceiveDelay and ReplayDelay are how long after the master a standby flushes and replays WAL.
	// They are nil if the delay is negligible.
	ReceiveDelay *Seconds `json:"receiveDelaySeconds,omitempty"`
	ReplayDelay  *Seconds `json:"replayDelaySeconds,omitempty"`
	// Since is the duration of the activity in Detail. For a base backup or a restore, it is the time
	// since the last progress.
	Since *Seconds `json:"sinceSeconds,omitempty"`
	// LastSeen is how long ago the keeper last reported. The value includes any offset between the keeper's clock and the
	// caller's.
	LastSeen       *Seconds `json:"lastSeenSeconds,omitempty"`
	PostgreSQL     string   `json:"postgresql,omitempty"` // the version that runs or, failing that, is installed
	RestartPending bool     `json:"restartPending,omitempty"`
	Address        string   `json:"address,omitempty"`
	Zone           string   `json:"zone,omitempty"`
	// Priority is the keeper's priority, or 0 if it can't be master.
	Priority int `json:"priority"`
	// Settings is the keeper's section of the cluster spec.
	Settings cluster.KeeperSettings `json:"settings,omitzero"`
	// ApplicationName is the name of a standby in pg_stat_replication, and that of its slot.
	ApplicationName string `json:"applicationName,omitempty"`

	// DetailInProblem is true if one of Status.Problems repeats Detail.
	DetailInProblem bool `json:"-"`
}

// Role is the role of a keeper's DB.
type Role string

// The roles.
const (
	Master  Role = "master"
	Standby Role = "standby"
	Spare   Role = "spare" // the keeper has no DB
)

// Sync is the part that a standby has in synchronous replication.
type Sync string

// The values of Sync.
const (
	SyncStandby Sync = "sync"      // commits wait for the standby, and it may be elected
	Awaited     Sync = "awaited"   // commits wait for the standby, but it may lack earlier commits
	Potential   Sync = "potential" // the standby can replace a synchronous standby
	Async       Sync = "async"     // no commit waits for the standby
)

// KeeperState is the state of a keeper's PostgreSQL instance, or of the keeper if that has stopped
// reporting.
type KeeperState string

// States of a keeper that reports.
const (
	Running       KeeperState = "running"     // a primary
	Streaming     KeeperState = "streaming"   // a standby with little lag
	CatchingUp    KeeperState = "catching up" // a standby with much WAL to receive
	Replaying     KeeperState = "replaying"   // a standby with much WAL to replay
	NotStreaming  KeeperState = "no WAL"      // a standby that receives nothing from the master
	Joining       KeeperState = "joining"     // the instance is being resynchronized as a standby
	Copying       KeeperState = "copying"     // the keeper is taking a base backup, or running pg_rewind
	Restoring     KeeperState = "restoring"
	Initializing  KeeperState = "initializing"
	Promoting     KeeperState = "promoting"
	StartFailing  KeeperState = "can't start"
	NotReady      KeeperState = "not ready"      // PostgreSQL is starting or unresponsive
	LoginRejected KeeperState = "no login"       // PostgreSQL answers, but its keeper can't log in
	LoginsBlocked KeeperState = "logins blocked" // a standby that accepts no connections
	Parked        KeeperState = "parked"         // the keeper leaves the instance unchanged
	Idle          KeeperState = "idle"           // a spare
)

// States of a keeper that has stopped reporting.
const (
	KeeperStopped KeeperState = "stopped" // the keeper was shut down gracefully
	KeeperDead    KeeperState = "dead"    // the keeper's master instance closed its connections, and was replaced
	KeeperSilent  KeeperState = "silent"  // the keeper has missed a heartbeat
)

// Health rates the state.
func (s KeeperState) Health() Health {
	switch s {
	case Running, Streaming:
		return Good
	case StartFailing, NotReady, Parked, KeeperStopped, KeeperDead, KeeperSilent:
		return Bad
	}
	return Degraded
}

// maxStreamingLag is the lag, in bytes, from which a standby counts as catching up.
const maxStreamingLag = 16 << 20

// IsAbsent reports whether the keeper has stopped reporting, for whatever reason.
func (k Keeper) IsAbsent() bool {
	return k.State == KeeperStopped || k.State == KeeperDead || k.State == KeeperSilent
}

// isPostgresDown reports whether the keeper is running, but its PostgreSQL isn't ready.
func (k Keeper) isPostgresDown() bool { return k.State == StartFailing || k.State == NotReady }

// IsServing reports whether the keeper's PostgreSQL works, as the master or as a standby. A standby's lag doesn't
// count, because the standby may never catch up.
func (k Keeper) IsServing() bool {
	return slices.Contains([]KeeperState{Running, Streaming, CatchingUp, Replaying}, k.State)
}

// absence describes how an absent keeper stopped reporting, as the predicate of a sentence.
func (k Keeper) absence() string {
	if k.LastSeen == nil {
		return "is " + string(k.State)
	}
	return fmt.Sprintf("is %s (last seen %s ago)", k.State, FormatDuration(k.LastSeen.Duration()))
}

// keeper describes the keeper with that UID, which must be in the cluster data.
func (b *builder) keeper(uid string) Keeper {
	info := b.Keepers[uid]
	recorded := b.Data.Keepers[uid].Status
	version := cmp.Or(
		valueOrZero(info.PostgresState).ServerVersion, info.PostgresBinaryVersion, recorded.PostgresBinaryVersion)
	k := Keeper{
		UID:        uid,
		Role:       Spare,
		State:      Idle,
		PostgreSQL: formatVersion(version),
		Zone:       info.Zone,
		Priority:   b.settings.Keepers[uid].EffectivePriority(info),
		Settings:   b.settings.Keepers[uid],
	}
	if !b.Data.Keepers[uid].MayBeMaster() {
		k.Priority = 0
	}

	absence := b.keeperAbsence(uid)
	k.LastSeen = cmp.Or(b.age(info.Published), b.age(recorded.LastHeartbeat))

	db := b.Data.DBOf(uid)
	if db != nil {
		b.describeDB(&k, db)
	} else if st := info.PostgresState; st != nil {
		k.Address = formatAddress(st.ListenAddress, st.Port)
	}

	switch {
	case absence != "":
		k.State = absence // the keeper's last report about its instance is outdated
	case db != nil:
		b.describeInstance(&k, db, info)
	}

	k.DetailInProblem = b.isDetailInProblem(k)
	return k
}

// keeperAbsence returns the state of a keeper that has stopped reporting, or "".
func (b *builder) keeperAbsence(uid string) KeeperState {
	recorded := b.Data.Keepers[uid].Status
	info, present := b.Keepers[uid]
	silent := !present || slices.Contains(b.verdicts.SilentKeepers, uid)

	switch {
	case !silent && !info.Stopping && info.BootUUID != recorded.BootUUID:
		return "" // a new process, which no sentinel has recorded yet
	case recorded.Ended == cluster.Died:
		return KeeperDead
	case info.Stopping, !present && recorded.Ended == cluster.Stopped:
		return KeeperStopped
	case silent, !recorded.Healthy && b.Leader != "":
		return KeeperSilent
	}
	return ""
}

// describeDB fills in what the cluster data says about the keeper's DB.
func (b *builder) describeDB(k *Keeper, db *cluster.DB) {
	k.Role = Standby
	switch {
	case b.master == nil:
	case db.UID == b.master.UID:
		k.Role = Master
	default:
		k.Sync, k.ApplicationName = b.syncOf(db), conf.ApplicationName(db.UID)
	}
	k.Timeline = db.Status.TimelineID
	k.Address = formatAddress(db.Status.ListenAddress, db.Status.Port)
	k.RestartPending = db.Status.RestartDue
}

// syncOf returns the part that a standby has in synchronous replication. The cluster must have a master.
func (b *builder) syncOf(db *cluster.DB) Sync {
	listed := b.master.Lists(db.UID)
	switch {
	case !b.master.Spec.SynchronousReplication:
		return Async
	case listed && b.master.KnowsInSync(db.UID):
		return SyncStandby
	case listed:
		return Awaited
	case !b.Data.MayBeSynchronous(db):
		return Async
	}
	return Potential
}

// describeInstance fills in what a running keeper reports about its instance.
func (b *builder) describeInstance(k *Keeper, db *cluster.DB, info cluster.KeeperInfo) {
	if k.Role == Standby {
		b.describeLag(k, db)
	}
	if !info.ActivitySince.IsZero() {
		k.Since = seconds(max(0, info.Published.Sub(info.ActivitySince)))
	}

	k.State, k.Detail = b.instanceState(*k, db, info)
	if info.Refusal != nil && !k.IsServing() {
		k.State = Parked
		k.Detail = info.Refusal.String()
	}
}

// describeLag sets how far a standby is behind the master.
func (b *builder) describeLag(k *Keeper, db *cluster.DB) {
	standby := b.healthyState(db)
	master := b.healthyState(b.master)
	if standby == nil || master == nil || db.Status.CurrentGeneration == 0 {
		return
	}

	k.ReceiveLag = new(master.FlushLagOf(db.UID, standby.XLogPos))
	if standby.ReplayPos != 0 {
		k.ReplayLag = new(wal.Lag(master.ReplayPositionOf(db.UID, standby.ReplayPos), master.XLogPos))
	}
	if delay, ok := master.Delays[db.UID]; ok {
		k.ReceiveDelay = seconds(delay.Flush)
		k.ReplayDelay = seconds(delay.Replay)
	}
}

// provisioningStates has the state of a DB that has no data yet, by its init mode.
var provisioningStates = map[cluster.InitMode]KeeperState{
	cluster.InitResync:   Joining,
	cluster.InitPITR:     Restoring,
	cluster.InitNew:      Initializing,
	cluster.InitExisting: Initializing,
	cluster.InitNone:     NotReady,
}

// instanceState returns the state of a running keeper's instance, and its detail.
func (b *builder) instanceState(k Keeper, db *cluster.DB, info cluster.KeeperInfo) (KeeperState, string) {
	service := b.Service(db)
	switch backup := info.BaseBackup; {
	case backup != nil && backup.Total > 0:
		return Copying, fmt.Sprintf("%d %%", min(99, 100*backup.Done/backup.Total))
	case service.IsSampled():
		return b.replicationState(k, db, info)
	case service.Cause == cluster.StartFailed, service.Cause == cluster.CannotStart:
		return StartFailing, service.Detail
	case service.Cause == cluster.NoReport, db.Status.CurrentGeneration == 0:
		return provisioningStates[db.Spec.InitMode], info.Activity
	case service.Cause.RefusesLogins():
		return LoginRejected, service.Detail
	}
	return NotReady, info.Activity
}

// replicationState returns the state of a healthy instance, and its detail.
func (b *builder) replicationState(k Keeper, db *cluster.DB, info cluster.KeeperInfo) (KeeperState, string) {
	lag := max(valueOrZero(k.ReceiveLag), valueOrZero(k.ReplayLag))

	switch {
	case k.Role == Master && b.Service(db).State == cluster.Unpromoted:
		return Promoting, describeReplayBacklog(info.PostgresState.Stages.Get(cluster.StageReplay))
	case k.Role == Master:
		return Running, ""
	case info.PostgresState.LoginsBlocked:
		return LoginsBlocked, ""
	case db.Spec.Role == cluster.RoleMaster:
		return Parked, "it was the master, and its data is left unchanged until the new master's standbys are in sync"
	case !info.PresumesStreaming(db) || b.isDisconnectedFromMaster(db):
		return NotStreaming, info.Activity
	case valueOrZero(k.ReceiveLag) >= maxStreamingLag:
		return CatchingUp, FormatBytes(lag)
	case lag >= maxStreamingLag:
		return Replaying, FormatBytes(lag)
	}
	return Streaming, ""
}

// isDetailInProblem reports whether one of Status.Problems will repeat the keeper's Detail.
func (b *builder) isDetailInProblem(k Keeper) bool {
	info := b.Keepers[k.UID]
	switch {
	case k.State == Parked && info.Refusal != nil:
		return true
	case k.isPostgresDown() && !k.isStarting():
		return true
	case k.State == LoginRejected:
		return true
	}
	return event.Contains(info.Problems, event.StepFails) || event.Contains(info.Problems, event.NoLogin)
}

// healthyState is like ReportAbout, but also returns nil if db is nil or unhealthy.
func (b *builder) healthyState(db *cluster.DB) *cluster.PostgresState {
	if db == nil {
		return nil
	}
	if st := b.ReportAbout(db); st != nil && st.Healthy {
		return st
	}
	return nil
}

// isDisconnectedFromMaster reports whether the master has reported, after the standby's last report,
// that it has no WAL sender for the standby. The standby may have died in between.
func (b *builder) isDisconnectedFromMaster(standby *cluster.DB) bool {
	master := b.healthyState(b.master)
	if master == nil || !master.LacksSenderFor(standby.UID) {
		return false
	}
	return b.KeeperRevisions[b.master.Spec.KeeperUID] > b.KeeperRevisions[standby.Spec.KeeperUID]
}

func formatAddress(host, port string) string {
	if host == "" {
		return ""
	}
	return net.JoinHostPort(host, port)
}

func formatVersion(v cluster.BinaryVersion) string {
	switch {
	case v.Maj == 0:
		return ""
	case v.Maj < 10:
		return strconv.Itoa(v.Maj)
	}
	return fmt.Sprintf("%d.%d", v.Maj, v.Min)
}
