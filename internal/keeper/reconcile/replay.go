package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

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

// ReplayNeededFor returns what waits for the replay of a standby that has a sample, and whether anything does.
func ReplayNeededFor(in Input, db *cluster.DB) (why Reason, needed bool) {
	switch {
	case in.Switchover.AwaitsTarget(db):
		return Because("%s", in.Switchover.Purpose.Noun()), true
	case AwaitsPromotion(in, db):
		return Because("promotion"), true
	case DelaysCommits(in, db):
		return Because("commits"), true
	}
	return Reason{}, false
}

// AwaitsPromotion reports whether a standby that has a sample is to become a primary.
func AwaitsPromotion(in Input, db *cluster.DB) bool {
	return db.UID == in.Observed.DBUID && conf.ModeOf(in.Data, db) == conf.Primary
}

// DelaysCommits reports whether commits wait for the replay of a standby that has a sample.
func DelaysCommits(in Input, db *cluster.DB) bool {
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
