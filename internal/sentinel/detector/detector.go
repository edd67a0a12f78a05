// Package detector is the sentinel's failure detector. It collects evidence about keepers, DBs,
// proxies and the store, and derives verdicts from it. It is pure, and decides no actions.
//
// [State] is the evidence; [State.Observe] and [State.RecordWrite] add to it. A [Detector] evaluates
// a State at one instant: start with [Detector.Keeper] and [Detector.DB]. [Detector.Deadlines] says when
// a verdict may change without new evidence.
package detector

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// rollbackTimeout is how long the old master may take to serve again after an aborted switchover.
// It may need an immediate shutdown and crash recovery.
const rollbackTimeout = 10 * time.Second

// Detector evaluates evidence at one instant. It modifies nothing.
type Detector struct {
	State State
	// Data is the cluster data, as the current pass has edited it so far. It has no nil entries, and every DB has a
	// keeper.
	Data *cluster.ClusterData
	// Records are the records in the store.
	Records      *cluster.Records
	Settings     cluster.Settings
	StoreTimeout time.Duration
	Timer        Timer
}

// Deadlines returns the instants at which a verdict may change although nothing is observed. They may have passed.
func (d *Detector) Deadlines() []mono.Time {
	var deadlines []mono.Time
	for _, uid := range cluster.SortedKeys(d.State.Keepers) {
		k := d.State.Keepers[uid]
		deadlines = append(deadlines, d.heartbeatDue(k), d.heartbeatDeadline(uid), k.diskRecoveryDeadline())
	}
	for _, uid := range cluster.SortedKeys(d.Data.DBs) {
		db := d.Data.DBs[uid]
		failing := d.State.DBs[uid].Failing
		deadlines = append(deadlines, failing.Deadline(d.failInterval(db)), d.recoveryDeadline(db), d.convergenceDeadline(db))
	}
	for _, uid := range cluster.SortedKeys(d.State.Proxies) {
		p := d.State.Proxies[uid]
		deadlines = append(deadlines, d.proxyHeartbeatExpiry(p), d.proxySilenceDeadline(p), d.ProxyTimeoutDeadline(p))
		deadlines = append(deadlines, p.doubtDeadline())
		// A short lease expires between any two heartbeats, which matters only while the sentinel waits for a fence.
		if d.Data.IsFenced() {
			deadlines = append(deadlines, d.FenceDeadline(p))
		}
	}
	return deadlines
}

// Liveness is the state of a keeper or a DB. The cluster data records only whether that is [Liveness.Healthy].
type Liveness int

const (
	// Unknown means that there is no current evidence. The recorded health stays.
	Unknown Liveness = iota
	// Alive means that a heartbeat reports the keeper or the DB as healthy. For a keeper, the next heartbeat is not
	// overdue.
	Alive
	// Presumed means that a keeper is recorded as healthy, and that no heartbeat has been due since this sentinel started
	// or reset its timeouts.
	Presumed
	// Suspect means that a keeper's heartbeat is overdue, or that a DB is not reported as healthy. Its timeout has not
	// expired.
	Suspect
	// Stopped means that a keeper has announced its shutdown. Its timeout has not expired.
	Stopped
	// Failed means that the timeout has expired, or that waiting for the timeout is pointless.
	Failed
	// FailedEarlier means that a keeper is recorded as unhealthy, and this sentinel has no evidence of its own yet.
	FailedEarlier
	// Dead means that a keeper has not reported since its master was replaced for a suspicion (protocol.md S3).
	Dead
)

// Healthy returns the health to record, given the recorded one.
func (l Liveness) Healthy(recorded bool) bool {
	if l == Unknown {
		return recorded
	}
	return l != Failed && l != FailedEarlier && l != Dead
}

// IsLive reports whether a keeper can be expected to act, and its last heartbeat to be current.
func (l Liveness) IsLive() bool { return l == Alive || l == Presumed }

// Keeper returns whether a keeper is alive. No other function decides that from the age of its heartbeat.
func (d *Detector) Keeper(uid string) Liveness {
	k, stored := d.State.Keepers[uid], d.Data.Keepers[uid]
	timedOut := d.Timer.Expired(d.heartbeatDeadline(uid))
	overdue := d.Timer.Expired(d.heartbeatDue(k))
	hasEvidence := k.HeartbeatSeen && !timedOut // this sentinel has itself seen a heartbeat arrive, and recently

	switch {
	case d.diedAfter(uid, k.Info.InfoUID):
		return Dead
	case timedOut && !d.StoreRejectsWrites(): // otherwise the keeper could not have written a heartbeat
		return Failed
	case hasEvidence && k.Info.Stopping:
		return Stopped
	case hasEvidence && overdue:
		return Suspect
	case hasEvidence:
		return Alive
	case stored != nil && !stored.Status.Healthy:
		return FailedEarlier
	case overdue || k.Info.Stopping:
		return Unknown
	}
	return Presumed
}

// heartbeatDue returns when the keeper's next heartbeat is overdue. However short sleepInterval is, a heartbeat may be
// one second late.
func (d *Detector) heartbeatDue(k KeeperObservation) mono.Time {
	gap := max(d.State.Store.MaxHeartbeatGap(&d.Settings), d.Settings.SleepInterval.Duration+time.Second)
	return k.HeartbeatAt.Add(gap)
}

// diedAfter reports whether the cluster data records that heartbeat as the last one of a dead keeper.
func (d *Detector) diedAfter(keeperUID, infoUID string) bool {
	stored := d.Data.Keepers[keeperUID]
	return stored != nil && infoUID != "" && stored.Status.DiedAfter == infoUID
}

// heartbeatDeadline returns when the keeper counts as failed unless another heartbeat arrives. That is never sooner
// than a running keeper may need to publish one, even if failInterval is shorter (protocol.md S7).
func (d *Detector) heartbeatDeadline(uid string) mono.Time {
	k := d.State.Keepers[uid]
	sleep, fail := d.Settings.SleepInterval.Duration, d.Settings.FailInterval.Duration
	switch {
	case k.Info.IsLegacy():
		return k.HeartbeatAt.Add(sleep + fail) // 0.17 counts from the first missing heartbeat
	case k.Info.Stopping:
		return k.HeartbeatAt.Add(fail + d.slowStoreMargin(uid)) // no further heartbeat was due
	}
	return k.HeartbeatAt.Add(max(fail, d.ReportTimeout()) + d.slowStoreMargin(uid))
}

// ReportTimeout returns how long a running keeper may take to publish a current report.
func (d *Detector) ReportTimeout() time.Duration {
	return d.Settings.ReportTimeout(d.StoreTimeout)
}

// DB returns the verdict about a DB. The verdict about its keeper must be recorded in Data.
func (d *Detector) DB(db *cluster.DB) Liveness {
	keeper := d.Data.Keepers[db.Spec.KeeperUID]
	if !keeper.Status.Healthy || keeper.Status.ForceFail {
		return Failed
	}
	if d.State.DBs[db.UID].Failing.Active {
		return d.failingDB(db)
	}
	if !d.State.Keepers[keeper.UID].HeartbeatSeen {
		return Unknown // the healthy report may have been left by a process that has died since
	}
	return Alive
}

// failingDB returns the verdict about a DB whose keeper is healthy, but doesn't report the DB as healthy.
func (d *Detector) failingDB(db *cluster.DB) Liveness {
	// The keeper's info may have expired before this sentinel saw it, which says nothing about PostgreSQL.
	hasNoInfo := d.State.Keepers[db.Spec.KeeperUID].Info.InfoUID == ""
	if hasNoInfo || d.StoreRejectsWrites() {
		return Unknown
	}

	if d.isReportingMaster(db) {
		switch state := d.State.Assess(db).State; {
		case state == cluster.Refusing && db.Status.Healthy:
			return Unknown // if its commits stall as well, package judge replaces it for that
		case state == cluster.Broken:
			return Failed
		}
	}

	timedOut := d.State.DBs[db.UID].Failing.HeldFor(d.failInterval(db), d.Timer) && !d.awaitsRecovery(db)
	if timedOut {
		return Failed
	}

	// A DB that was healthy has failInterval to recover, and a new one has as long for its first start. Any other DB has
	// failed earlier, and stays so until it is reported as healthy.
	isNew := db.Status.CurrentGeneration == 0
	if db.Status.Healthy || isNew {
		return Suspect
	}
	return Failed
}

// failInterval returns how long the DB may be reported as unhealthy. A master that a switchover has stopped needs time
// to return after a rollback, however short the setting is (protocol.md W1).
func (d *Detector) failInterval(db *cluster.DB) time.Duration {
	interval := d.Settings.FailInterval.Duration
	if sw := d.Records.Switchover; sw != nil && sw.Phase == cluster.RollingBack && sw.Master == db.UID {
		interval = max(interval, rollbackTimeout)
	}
	return interval + d.State.Store.Delay(ConvergenceCalls) // the DB's keeper may be starting the instance
}

// awaitsRecovery reports whether the failing DB is a master whose recovery is worth waiting for beyond failInterval.
//
// Crash recovery may take minutes. If a standby is known to be in sync, a failover loses nothing, so clients need not
// wait for the recovery. Without such a standby, the master stays as long as its recovery has advanced within
// failInterval.
func (d *Detector) awaitsRecovery(db *cluster.DB) bool {
	if !d.isReportingMaster(db) || len(db.Status.SynchronousStandbys) > 0 {
		return false
	}
	return !d.Timer.Expired(d.recoveryDeadline(db))
}

// recoveryDeadline returns when the DB will have made no progress for failInterval, or zero if it has never made any.
func (d *Detector) recoveryDeadline(db *cluster.DB) mono.Time {
	advancedAt := d.State.DBs[db.UID].Progress.Since
	if advancedAt.IsZero() {
		return 0
	}
	return advancedAt.Add(d.failInterval(db))
}

// isReportingMaster reports whether the DB is the master, and its keeper was seen alive and reports about it.
func (d *Detector) isReportingMaster(db *cluster.DB) bool {
	isMaster := db.UID == d.Data.Cluster.Status.Master
	return isMaster && d.State.Keepers[db.Spec.KeeperUID].HeartbeatSeen && d.State.Report(db) != nil
}

// Cause is the reason why a DB is unhealthy. Its value follows "its" or "the master's".
type Cause string

// The causes, in the order in which Diagnose checks them.
const (
	ForceFailed      Cause = "keeper was failed by an operator"
	KeeperStopped    Cause = "keeper was stopped"
	KeeperSilent     Cause = "keeper is silent"
	StartFailed      Cause = "PostgreSQL does not start"
	FilesLost        Cause = "PostgreSQL has lost the files of a database"
	LoginRejected    Cause = "keeper can't log in to PostgreSQL"
	ConnectionsStall Cause = "PostgreSQL answers no new connections"
	Unresponsive     Cause = "PostgreSQL does not answer"
)

// Diagnose returns why an unhealthy DB is unhealthy.
func (d *Detector) Diagnose(db *cluster.DB) Cause {
	keeper := d.Data.Keepers[db.Spec.KeeperUID].Status
	switch {
	case keeper.ForceFail:
		return ForceFailed
	case !keeper.Healthy && keeper.Ended == cluster.Stopped:
		return KeeperStopped
	case !keeper.Healthy:
		return KeeperSilent
	}

	switch d.State.Assess(db).Cause {
	case cluster.CannotStart:
		return StartFailed
	case cluster.LoginNoFiles:
		return FilesLost
	case cluster.LoginRejected, cluster.LoginNoSocket, cluster.LoginFull:
		return LoginRejected
	case cluster.LoginBroken, cluster.LoginUnanswered:
		return ConnectionsStall
	}
	return Unresponsive
}

// Converged reports whether the DB has applied its current generation.
func Converged(db *cluster.DB) bool { return db.Status.CurrentGeneration == db.Generation }

// ConvergenceTimedOut reports whether the DB has not applied its generation, and has made no progress toward that for
// too long.
func (d *Detector) ConvergenceTimedOut(db *cluster.DB) bool {
	hasTimeout := d.convergenceTimeout(db) != 0
	return !Converged(db) && hasTimeout && d.Timer.Expired(d.convergenceDeadline(db))
}

// convergenceDeadline returns when the DB's timeout ends. It counts from the change of the DB's generation, or from the
// keeper's last progress if that is later.
func (d *Detector) convergenceDeadline(db *cluster.DB) mono.Time {
	obs := d.State.DBs[db.UID]
	lastProgress := max(obs.Generation.Since, obs.Progress.Since)
	return lastProgress.Add(d.convergenceTimeout(db) + d.State.Store.Delay(ConvergenceCalls))
}

// convergenceTimeout returns how long the DB may take to apply its generation, or 0 for no limit.
func (d *Detector) convergenceTimeout(db *cluster.DB) time.Duration {
	switch mode := db.Spec.InitMode; {
	case mode == cluster.InitExisting || mode == cluster.InitPITR:
		return 0 // a restore takes long, and no other keeper would be faster
	case db.Generation == 1 && mode == cluster.InitNew:
		return d.Settings.InitTimeout.Duration
	case db.Generation == 1 && mode == cluster.InitResync:
		return d.Settings.SyncTimeout.Duration
	}
	return d.Settings.ConvergenceTimeout.Duration
}

// DiskRecoveryInterval is how long a keeper's disks count as degraded after they have recovered.
const DiskRecoveryInterval = time.Hour

// DisksHealthy reports whether no disk of the keeper is degraded, or was within DiskRecoveryInterval.
func (d *Detector) DisksHealthy(keeperUID string) bool {
	k := d.State.Keepers[keeperUID]
	return !k.DiskDegraded.Active && d.Timer.Expired(k.diskRecoveryDeadline())
}

// diskRecoveryDeadline returns when DiskRecoveryInterval has passed since the keeper's disks last became degraded or
// healthy. It is zero if none of them was ever degraded.
func (k KeeperObservation) diskRecoveryDeadline() mono.Time {
	if k.DiskDegraded.Since.IsZero() {
		return 0
	}
	return k.DiskDegraded.Since.Add(DiskRecoveryInterval)
}
