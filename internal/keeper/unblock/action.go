package unblock

import (
	"net"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// An action ends what keeps replication from advancing. The zero value does nothing.
type action struct {
	// Reason says what waits for the standby's replay.
	reconcile.Reason
	// ResumeReplay ends a pause, and CancelConflicts the transactions that block replay. recovery_min_apply_delay is
	// left to conf.Renderer, because a reload ends that wait.
	ResumeReplay, CancelConflicts bool
	// Replaying is the position of a replay that is needed, and that waits neither for WAL nor for something that the
	// operator has configured. Otherwise it is 0. standstill decides what happens if it doesn't change.
	Replaying wal.LSN
	// MayKill allows standstill to have backends killed, which crashes the instance.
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

// next returns the action for the latest sample. The cached cluster data is enough, so that commits don't wait
// for the store. Only a switchover is read again; see DependsOnSwitchover.
func next(in reconcile.Input) action {
	observed, db := in.Observed, in.DB()
	a := action{Terminate: conf.ConfirmingImpostors(observed), Blocked: blockedSenders(observed)}
	if db == nil || !observed.IsStandby() {
		return a
	}

	a.Reconnect = reconnectAddress(in, db)

	why, needed := reconcile.ReplayNeededFor(in, db)
	if !needed {
		return a
	}
	a.Reason = why

	if observed.ReplayWait == cluster.ReplayPaused {
		// If replay is resumed with limits that are too low, PostgreSQL shuts down (RecoveryRequiresIntParameter in
		// xlogrecovery.c). Normally the keeper then starts it with the right limits, but not while the cluster is paused
		// (protocol.md S18).
		wouldStayDown := observed.LimitsTooLow && in.PauseID != ""
		a.ResumeReplay = !wouldStayDown
	} else {
		hasBacklog := observed.Replayed < observed.Position
		a.CancelConflicts = observed.ReplayWait == cluster.ReplayConflict || hasBacklog
	}

	configured := []cluster.StallCause{cluster.ReplayPaused, cluster.ReplayDelayed, cluster.WaitsForCommand}
	waitIsExplained := observed.AwaitsWAL || slices.Contains(configured, observed.ReplayWait)
	if observed.Queried && !waitIsExplained {
		a.Replaying = observed.Replayed
		a.MayKill = mayKillBackends(in, db)
	}
	return a
}

// reconnectAddress returns action.Reconnect for a standby that has a sample.
func reconnectAddress(in reconcile.Input, db *cluster.DB) string {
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
func mayKillBackends(in reconcile.Input, db *cluster.DB) bool {
	sw := in.Switchover
	switch {
	case in.PauseID != "":
		return false // the keeper would not start PostgreSQL again after the crash (S18)
	case !sw.IsOptional() || reconcile.AwaitsPromotion(in, db):
		return true
	}

	// During an optional switchover, only waiting commits justify the crash. DelaysCommits infers those from the lack of a
	// WAL receiver. That is wrong while the switchover keeps the master down: no standby has a WAL receiver then, but no
	// commit waits either.
	return !sw.Stops() && reconcile.DelaysCommits(in, db)
}

// blockedSenders returns action.Blocked. A WAL sender stays synchronous until it has reloaded the configuration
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

// DependsOnSwitchover reports whether the action interferes with users, possibly only because of in.Switchover. The
// switchover may have ended unnoticed if the keeper has lost the store (protocol.md C6).
func (a action) DependsOnSwitchover(in reconcile.Input) bool {
	interferes := a.ResumeReplay || a.CancelConflicts || a.Replaying != 0
	return interferes && in.Switchover.AwaitsTarget(in.DB())
}
