// Package assess concludes what state a keeper's instance is in. It is pure.
//
// Start with Assess. Package report encodes its result in the heartbeat, and the sentinel decodes that as a
// cluster.Service. Detector.failingDB in sentinel/detector then decides when a master without a sample has failed.
//
// settings.go finds the settings that are not in effect.
package assess

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// Input is what the keeper knows.
type Input struct {
	reconcile.Input
	SleepInterval time.Duration
	// Login is why new logins to the running instance fail.
	Login cluster.Login
	// Stopping reports that the keeper's loops have ended.
	Stopping bool
	// OnlySlow is commits.Evidence.OnlySlow: the commits of a primary without a sample complete, or are queued.
	OnlySlow bool
}

// State is the state of an instance.
type State int

const (
	// Down means that the instance is stopped or starting, or doesn't answer. It may return, so a master is given
	// failInterval for that. It is cluster.Down, or what its Login implies.
	Down State = iota
	// Broken means that the keeper can't or won't start the instance. Waiting would only prolong the outage, so a master
	// has failed at once. A heartbeat says so with cluster.MaxStartFailures, and it arrives as cluster.Broken.
	Broken
	// Slow means that a primary gives no sample, but that its commits are not stuck. It is cluster.Slow. Each heartbeat
	// that says so restarts the sentinel's failInterval (sentinel/detector/observe.go), so the master stays.
	Slow
	// Sampled means that there is a current sample, whose positions are published.
	Sampled
)

// Instance is the result of Assess.
type Instance struct {
	State State
	// StartError is why the instance is Broken, or why its last start has failed. It is "" if neither is known.
	StartError string
	// WALReset is cluster.NotReset unless pg_resetwal was run on the data. The instance is then Broken or, during a pause,
	// Down, and the following fields are zero.
	WALReset cluster.WALReset

	// Login is why new logins fail, unless that observation is outdated.
	Login cluster.Login
	// Runs reports that the postmaster runs, and that the keeper still watches it.
	Runs bool
	// SamplesLate reports that the instance Runs, but has no current sample because the queries take too long.
	SamplesLate bool
}

// Assess returns the state of the instance that has the data of in.Stored.DB.
func Assess(in Input) Instance {
	if reset := in.WALReset(); reset.Happened() && in.Stored.DB.Holds(reset.DB) {
		return afterWALReset(in, reset)
	}

	observed, starts := in.Observed, in.State.StartFailures
	instance := Instance{StartError: starts.LastError, Runs: observed.Running && !in.Stopping}
	if observed.DBUID == in.Stored.DB.UID && (in.Login.IsFatal() || !in.isStale()) {
		instance.Login = in.Login
	}
	if in.HasCurrentSample() {
		instance.State = Sampled
		return instance
	}

	admitsLogins := instance.Runs && !instance.Login.IsFatal()
	isLate := observed.SampleTimedOut || observed.SampleAwaitsLock || (observed.HasSample() && in.isStale())
	instance.SamplesLate = admitsLogins && isLate
	switch {
	case admitsLogins && in.OnlySlow:
		instance.State = Slow
	case starts.AreFinal():
		instance.State = Broken
	}
	return instance
}

// afterWALReset assesses data on which pg_resetwal was run. It may lack commits, so the keeper never starts it again.
// It has no sample even if it runs, because its position would suggest that it has every commit (protocol.md K42).
func afterWALReset(in Input, reset state.WALReset) Instance {
	instance := Instance{State: Broken, StartError: "its WAL was reset with pg_resetwal", WALReset: cluster.ResetAndDown}
	if reset.HasRun {
		instance.WALReset = cluster.ResetAndRun
	}

	// During a pause an operator may still start it, so it is Broken only when the keeper has inspected it afterwards.
	if in.PauseID != "" || in.State.AckedPauseID != "" {
		instance.State = Down
		instance.StartError = in.State.StartFailures.LastError
	}
	return instance
}

// HasCurrentSample reports whether the last sample describes the DB as it is now. That of an instance that hangs, or
// that only serves its existing connections, does not.
func (in Input) HasCurrentSample() bool {
	observed, db := in.Observed, in.DB()
	if !observed.HasSample() || !in.Stored.DB.Holds(observed.DBUID) {
		return false
	}
	if observed.LoginsBlocked && db != nil && conf.ServesStandbyCluster(in.Data, db) {
		return false
	}

	// A master applies a generation only as a primary, and clients are routed to it from then on (protocol.md S12).
	isMaster := db != nil && db.UID == in.Data.Cluster.Status.Master
	if isMaster && db.Spec.Role == cluster.RoleMaster && db.UID == observed.DBUID {
		if observed.Generation == db.Generation && !observed.Primary {
			return false
		}
	}

	// A standby that a user has promoted is about to be stopped. Its new timeline would suggest that the store was
	// restored from before an election, and all clients would be disconnected.
	promotedManually := observed.Primary && in.Stored.Followed.Standby && !isMaster
	return !in.isStale() && !promotedManually && !observed.Login().IsFatal()
}

// isStale reports whether the last inspection of the instance is too old to be published.
func (in Input) isStale() bool { return in.Now.Sub(in.Observed.At) > 2*in.SleepInterval }
