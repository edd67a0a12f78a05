package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
)

// With directClients, the old master may answer clients for a cluster.ReadLease after this standby's last confirmation.
// So the elected standby first stops confirming, and is promoted only when that lease has ended (protocol.md L10).

// awaitsReadLease reports whether db's promotion must wait for the old master's read lease. After a switchover, that
// master has shut down.
func awaitsReadLease(in Input, db *cluster.DB) bool {
	return in.Data.Cluster.Spec.Settings().DirectClients && !in.electedInSwitchover(db)
}

// detach returns the next step until the standby is known to confirm no more WAL.
func detach(in Input, db *cluster.DB, step Promote) Step {
	why := Because("before promotion: the old master must get no further confirmation")
	switch {
	case in.State.runsIsolated():
		step.Phase = Detach
		return step
	case in.Observed.LoginsBlocked: // no query could confirm a reload
		return stop(in, why)
	}
	config := in.Renderer(db).RenderForReload(conf.Parked, conf.AllUsers)
	return Reload{Reason: why, Run: Run{DB: db, Mode: conf.Parked, Config: config}}
}

// Detached means that the phase Detach is complete, and that the old master's read lease ends at that time.
func Detached(db *cluster.DB, leaseEnd mono.Time) Result {
	return func(s *State) {
		s.Promotion = s.Promotion.of(db)
		s.Promotion.ReadLeaseEnd = leaseEnd
	}
}

// OldReadLeaseEnded means that the phase AwaitReadLease is complete.
func OldReadLeaseEnded(db *cluster.DB, now mono.Time) Result { return Detached(db, now) }

// OwnReadLeaseEnded means that every process of the DB, which has run as a primary, is known to have exited.
func OwnReadLeaseEnded(db string) Result { return func(s *State) { s.WithoutReadLease = db } }

// MayGetReadLease precedes each start and each reload. Only the sessions of users get a lease.
func MayGetReadLease(run Run) Result {
	return func(s *State) {
		if run.Mode == conf.Primary && !run.UsersLockedOut {
			s.WithoutReadLease = ""
		}
	}
}
