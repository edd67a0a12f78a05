package reconcile

import (
	"net"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/stall"
)

// Unblock ends what keeps replication from advancing (protocol.md K21). It only signals processes of the instance,
// and changes neither the instance's files nor the State. It is executed beside the steps, because a step may be
// waiting for the replay that it unblocks. The zero value does nothing.
type Unblock struct {
	// Reason says what waits for the standby's replay.
	Reason
	// ResumeReplay ends a pause, and CancelConflicts the transactions that block replay. recovery_min_apply_delay is
	// left to conf.Renderer, because a reload ends that wait.
	ResumeReplay, CancelConflicts bool
	// Replaying is the position of a replay that is needed, and that waits neither for WAL nor for something that the
	// operator has configured. Otherwise it is 0. Standstill decides what happens if it doesn't change.
	Replaying wal.LSN
	// MayKill allows Standstill to have backends killed, which crashes the instance.
	MayKill bool
	// Reconnect is the address of the followed DB if the standby doesn't stream from it, and otherwise "".
	Reconnect string
	// Terminate lists the impostors: WAL senders of other clients that could confirm commits in a standby's name. Those
	// clients may reconnect at once, so terminating them guarantees nothing. It only shortens the time for which the
	// standby is unverified (protocol.md K8).
	Terminate []postgresql.ReplicationRow
	// Blocked lists the stalled WAL senders that commits still wait for, although their standbys have been replaced.
	// They are terminated too.
	Blocked []postgresql.ReplicationRow
}

// NextUnblock returns the Unblock for the latest sample. The cached cluster data is enough, so that commits don't wait
// for the store. Only a switchover is read again; see DependsOnSwitchover.
func NextUnblock(in Input) Unblock {
	observed, db := in.Observed, in.DB()
	step := Unblock{Terminate: conf.ConfirmingImpostors(observed), Blocked: blockedSenders(observed)}
	if db == nil || !observed.IsStandby() {
		return step
	}

	step.Reconnect = reconnectAddress(in, db)

	why, needed := replayNeededFor(in, db)
	if !needed {
		return step
	}
	step.Reason = why

	if observed.ReplayWait == cluster.ReplayPaused {
		// If replay is resumed with limits that are too low, PostgreSQL shuts down (RecoveryRequiresIntParameter in
		// xlogrecovery.c). Normally the keeper then starts it with the right limits, but not while the cluster is paused
		// (protocol.md S18).
		wouldStayDown := observed.LimitsTooLow && in.paused()
		step.ResumeReplay = !wouldStayDown
	} else {
		hasBacklog := observed.Replayed < observed.Position
		step.CancelConflicts = observed.ReplayWait == cluster.ReplayConflict || hasBacklog
	}

	configured := []cluster.StallCause{cluster.ReplayPaused, cluster.ReplayDelayed, cluster.WaitsForCommand}
	waitIsExplained := observed.AwaitsWAL || slices.Contains(configured, observed.ReplayWait)
	if observed.Queried && !waitIsExplained {
		step.Replaying = observed.Replayed
		step.MayKill = mayKillBackends(in, db)
	}
	return step
}

// reconnectAddress returns Unblock.Reconnect for a standby that has a sample.
func reconnectAddress(in Input, db *cluster.DB) string {
	observed := in.Observed
	if db.UID != observed.DBUID || observed.ReceiverUp {
		return ""
	}

	// The keeper makes the standby reconnect with a signal, upon which the startup process reads its configuration. That
	// I/O would look like replay, and hide that replay is stuck.
	if observed.ReplayMayBeStuck() {
		return ""
	}

	followed := conf.Followed(in.Data, db)
	if followed == nil || followed.Status.ListenAddress == "" || followed.Status.Port == "" {
		return ""
	}
	return net.JoinHostPort(followed.Status.ListenAddress, followed.Status.Port)
}

// mayKillBackends reports whether the need for a standby's replay justifies a crash of that standby (protocol.md K21).
// A switchover that an operator has requested can fail instead, and leaves the master serving.
func mayKillBackends(in Input, db *cluster.DB) bool {
	sw := in.Switchover
	switch {
	case in.paused():
		return false // the keeper would not start PostgreSQL again after the crash (S18)
	case !sw.IsOptional() || awaitsPromotion(in, db):
		return true
	}

	// During an optional switchover, only waiting commits justify the crash. delaysCommits infers those from the lack of a
	// WAL receiver. That is wrong while the switchover keeps the master down: no standby has a WAL receiver then, but no
	// commit waits either.
	return !sw.Stops() && delaysCommits(in, db)
}

// standstillTimeout is how long a replay that is needed may stand still before the standby's clients are disconnected.
const standstillTimeout = 3 * time.Second

// A Standstill is the time for which replay has slept at the position Unblock.Replaying, without reading or writing.
// Replay can wait for a client's backend under many wait events, and under none, so the standstill itself is the
// evidence. A healthy standby may need minutes for one record too, but spends them on the CPU and on its disks
// (protocol.md K21).
type Standstill struct{ meter stall.Meter[replayPosition] }

type replayPosition struct {
	server postgresql.Incarnation
	record wal.LSN
}

// Observe returns the standstill after the sample for which step was decided, and how to end the backends of the
// standby's clients, or nil if they may continue.
func (s Standstill) Observe(in Input, step Unblock) (Standstill, *postgresql.Termination) {
	observed := in.Observed
	if step.Replaying == 0 {
		return Standstill{}, nil
	}

	sleeps := observed.ReplayWait == cluster.ReplayConflict || (observed.ReplayWait == "" && observed.Startup.Sleeps)
	reading := stall.Reading[replayPosition]{
		Position: replayPosition{observed.Incarnation(), step.Replaying},
		IO:       observed.Startup.IO,
		Works:    !sleeps,
	}
	// The sample may show any moment of the time that it took, so that time is not certainly part of the standstill.
	samplingTime := observed.At.Sub(observed.Began)
	limits := stall.Limits{MinIO: postgresql.PageSize, Quiet: standstillTimeout + samplingTime}
	if s.meter.Observe(observed.At, reading, limits) != stall.Stuck {
		return s, nil
	}
	return s, &postgresql.Termination{Replayed: step.Replaying, Lasted: standstillTimeout, MayKill: step.MayKill}
}

// stopsStuckReplay reports whether a standby is restarted to unblock its replay. Normally the keeper ends a pause or a
// recovery conflict through a session, but a locked catalog or a hung backend can deny it one (protocol.md K21).
func stopsStuckReplay(in Input, db *cluster.DB) bool {
	if !in.Observed.ReplayStuck || in.paused() {
		return false
	}
	if conf.ModeOf(in.Data, db) == conf.Primary {
		return true // its promotion waits for the replay, and it starts without recovery_min_apply_delay
	}

	// Any other standby starts with its delay again. If that is what replay waits for, a restart would not help.
	if applied := in.State.Applied; applied == nil || applied.DelaysReplay() {
		return false
	}

	// If the master has failed, the election needs every standby.
	master := in.Data.Master()
	masterFailed := master != nil && master.UID != db.UID && !master.Status.Healthy
	return masterFailed || conf.CommitsNeed(in.Data, db)
}

// stuckReplay is the reason for that restart.
func stuckReplay() Reason {
	return Because("its replay is blocked, and a locked catalog or a hung backend keeps the keeper from unblocking it")
}

// blockedSenders returns Unblock.Blocked. A WAL sender stays synchronous until it has reloaded the configuration
// (SyncRepInitConfig in syncrep.c). In PostgreSQL 13 that reload first sends some parameters to the standby, and blocks
// without a timeout if the standby is silent (set_config_option in guc.c of 13). Commits then keep waiting for a
// standby that is no longer listed.
func blockedSenders(o postgresql.Observation) (blocked []postgresql.ReplicationRow) {
	listed, _ := conf.ParseSyncNames(o.SyncNames)
	for _, row := range o.Standbys {
		uid, ours := conf.DBUID(row.Slot)
		isReplaced := o.Primary && ours && !slices.Contains(listed, row.ApplicationName)
		if isReplaced && row.SyncState == "sync" && o.Stages.Flush(uid).State == cluster.Stalled {
			blocked = append(blocked, row)
		}
	}
	return blocked
}

// DependsOnSwitchover reports whether the step interferes with users, possibly only because of in.Switchover. The
// switchover may have ended unnoticed if the keeper has lost the store (protocol.md C6).
func (u Unblock) DependsOnSwitchover(in Input) bool {
	interferes := u.ResumeReplay || u.CancelConflicts || u.Replaying != 0
	return interferes && in.Switchover.AwaitsTarget(in.DB())
}

// replayNeededFor returns what waits for the replay of a standby that has a sample, and whether anything does.
func replayNeededFor(in Input, db *cluster.DB) (why Reason, needed bool) {
	switch {
	case in.Switchover.AwaitsTarget(db):
		return Because("%s", in.Switchover.Purpose.Noun()), true
	case awaitsPromotion(in, db):
		return Because("promotion"), true
	case delaysCommits(in, db):
		return Because("commits"), true
	}
	return Reason{}, false
}

// awaitsPromotion reports whether a standby that has a sample is to become a primary.
func awaitsPromotion(in Input, db *cluster.DB) bool {
	return db.UID == in.Observed.DBUID && conf.ModeOf(in.Data, db) == conf.Primary
}

// delaysCommits reports whether commits wait for the replay of a standby that has a sample.
func delaysCommits(in Input, db *cluster.DB) bool {
	observed := in.Observed
	if db.UID != observed.DBUID || !conf.CommitsNeed(in.Data, db) {
		return false
	}

	// The standby confirms nothing without a WAL receiver, and PostgreSQL starts one only when replay asks for more WAL
	// (WaitForWALToBecomeAvailable in xlogrecovery.c).
	if !observed.ReceiverUp {
		return true
	}

	// A new master lets the standby confirm commits only when it has replayed a record of the new timeline
	// (protocol.md K5).
	if observed.ReceivesLaterTimeline {
		return true
	}

	// With remote_apply, every commit waits for the replay.
	return observed.CommitsAwaitReplay() && observed.Stages.Get(cluster.StageReplay).State == cluster.Stalled
}
