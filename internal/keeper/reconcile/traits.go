package reconcile

import "time"

// Traits are the properties of a step that don't depend on what executes it.
type Traits struct {
	Class Class
	// DuringPause allows the step while the cluster is paused (protocol.md S18). restrictToPause has the exceptions.
	DuringPause bool
	// BecomesMaster reports that the step makes the instance ready to serve as the master. The keeper gives no grant
	// for another master while the step runs (protocol.md L4).
	BecomesMaster bool
	// ShutsDown reports that the step shuts the instance down. Unlike other steps, it is not canceled when the keeper's
	// assignment changes, because no assignment has a use for an instance that is half shut down.
	ShutsDown bool
	// RetryAfter replaces the usual backoff after a failure, unless it is 0.
	RetryAfter time.Duration

	// Name identifies the step in logs and problems.
	Name string
	// Activity is what "stolonctl status" shows while the step runs. It is "" if the instance keeps serving.
	Activity string
	// Failure is logged if the step fails; "" stands for a general message. Scripts match those of 0.17
	// (doc/reference/compat.md).
	Failure string
	// Problem is published if the step fails. If it is "", only a repeated failure is published, with the step's name.
	Problem string
}

// Class says what the executor does with a step.
type Class int

// The classes of steps.
const (
	// Action is executed, but only if it was decided on a linearizable read of the store (protocol.md C6, K2).
	Action Class = iota
	// Passive leaves the instance as it is.
	Passive
	// Refusing leaves the instance as it is too, but needs a linearizable read: a refusal depends on Input.Records, and
	// may make the sentinel replace the DB.
	Refusing
	// Optional is executed while the instance counts as converged. It doesn't depend on the DB's role in the cluster
	// data, so it needs no read of the store.
	Optional
)

// NeedsFreshRead reports whether a step of the class is valid only if it was decided on a linearizable read.
func (c Class) NeedsFreshRead() bool { return c == Action || c == Refusing }

// PITRRetryInterval follows a failed InitPITR. It is long, because each attempt may download a backup.
const PITRRetryInterval = 30 * time.Second

// Activities that several steps share.
const (
	initializing = "the database is being initialized"
	starting     = "PostgreSQL is being started"
	stopping     = "PostgreSQL is being stopped"
)

// Traits implements Step.
func (Done) Traits() Traits { return Traits{Class: Passive, DuringPause: true} }

// Traits implements Step.
func (Idle) Traits() Traits { return Traits{Class: Passive, DuringPause: true} }

// Traits implements Step.
func (Wait) Traits() Traits { return Traits{Class: Passive, DuringPause: true} }

// Traits implements Step.
func (Refuse) Traits() Traits { return Traits{Class: Refusing, DuringPause: true} }

// Traits implements Step.
func (Maintain) Traits() Traits { return Traits{Class: Optional, DuringPause: true, Name: "maintain"} }

// Traits implements Step.
func (InitNew) Traits() Traits {
	return Traits{
		BecomesMaster: true, Name: "initdb", Activity: initializing,
		Failure: "failed to initialize postgres database cluster", Problem: "the db can't be initialized",
	}
}

// Traits implements Step.
func (Adopt) Traits() Traits {
	return Traits{
		BecomesMaster: true, Name: "adopt", Activity: initializing, Problem: "the existing data can't be adopted",
	}
}

// Traits implements Step.
func (InitPITR) Traits() Traits {
	return Traits{
		BecomesMaster: true, RetryAfter: PITRRetryInterval, Name: "restore", Activity: "a backup is being restored",
		Failure: "failed to restore postgres database cluster", Problem: "the backup can't be restored",
	}
}

// Traits implements Step.
func (FindWALEnd) Traits() Traits {
	return Traits{
		Name: "find-wal-end", Activity: starting, Problem: "PostgreSQL does not start",
	}
}

// Traits implements Step.
func (RecordCrash) Traits() Traits {
	return Traits{Name: "record-crash", Activity: starting, Problem: "PostgreSQL does not start"}
}

// Traits implements Step.
func (RecoverCrash) Traits() Traits {
	return Traits{Name: "recover-crash", Activity: "PostgreSQL is in crash recovery", Problem: "PostgreSQL does not start"}
}

// Traits implements Step.
func (r Resync) Traits() Traits {
	return Traits{
		Name: "resync by " + string(r.Method), Activity: "the instance is being resynchronized with the master",
		Failure: "failed to resync from followed instance", Problem: "the db can't be resynchronized",
	}
}

// Traits implements Step.
func (Start) Traits() Traits {
	return Traits{
		Name: "start", Activity: starting, Failure: "failed to start postgres", Problem: "PostgreSQL does not start",
	}
}

// Traits implements Step.
func (Stop) Traits() Traits {
	return Traits{
		ShutsDown: true, Name: "stop", Activity: stopping, Failure: "failed to stop pg instance",
	}
}

// Traits implements Step.
func (Restart) Traits() Traits { return Traits{ShutsDown: true, Name: "restart", Activity: starting} }

// Traits implements Step.
func (Promote) Traits() Traits {
	return Traits{
		DuringPause: true, BecomesMaster: true,
		Name: "promote", Activity: "PostgreSQL is being promoted", Failure: "failed to promote instance",
	}
}

// Traits implements Step.
func (Reload) Traits() Traits {
	return Traits{
		DuringPause: true, Name: "reload", Failure: "failed to reload postgres instance",
	}
}

// Traits implements Step.
func (ReleaseCommits) Traits() Traits { return Traits{DuringPause: true, Name: "release-commits"} }

// Traits implements Step.
func (ChangeSlots) Traits() Traits { return Traits{DuringPause: true, Name: "slots"} }

// Traits implements Step.
func (DropMasterSlots) Traits() Traits { return Traits{Name: "slots"} }

// Traits implements Step.
func (FetchArchivedWAL) Traits() Traits { return Traits{DuringPause: true, Name: "restore-wal"} }

// Traits implements Step.
func (RegisterTimeline) Traits() Traits { return Traits{DuringPause: true, Name: "register-timeline"} }

// Traits implements Step.
func (r RecordGeneration) Traits() Traits {
	return Traits{
		DuringPause: true, BecomesMaster: r.LeadsStandbyCluster, Name: "record",
	}
}

// Traits implements Step.
func (PrepareSwitchover) Traits() Traits { return Traits{Name: "prepare"} }

// Traits implements Step.
func (StopForSwitchover) Traits() Traits {
	return Traits{ShutsDown: true, Name: "handover", Activity: stopping}
}

// Traits implements Step.
func (DisconnectExternal) Traits() Traits { return Traits{Name: "prepare"} }

// Traits implements Step.
func (VerifyToken) Traits() Traits { return Traits{Name: "prepare"} }

// Traits implements Step.
func (RunUpgrade) Traits() Traits {
	return Traits{
		Name: "upgrade", Activity: "pg_upgrade is running", Failure: "pg_upgrade has failed",
	}
}

// Traits implements Step.
func (UndoUpgrade) Traits() Traits {
	return Traits{
		Name: "switch-version", Activity: "the data is being exchanged", Problem: "the data can't be exchanged",
	}
}

// Traits implements Step.
func (s SwitchVersion) Traits() Traits {
	return Traits{
		BecomesMaster: s.Master != nil,
		Name:          "switch-version", Activity: "the data is being exchanged", Problem: "the data can't be exchanged",
	}
}
