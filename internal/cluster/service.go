package cluster

import "slices"

// Service says whether an instance serves clients, and why not. Only [Assess] creates it. The sentinel times it, and
// "stolonctl status" words it; neither combines the fields of a heartbeat again.
//
// It has three parts, because they fail independently, and each has its own trigger (protocol.md F2): the instance, its
// commits, and its disks. An instance that is out of connection slots may also have commits that hang, and a disk that
// has failed. So no part hides another, and the sentinel times each by itself, whatever its cause is meanwhile.
type Service struct {
	State ServiceState
	// Cause is what is wrong with the instance, or "" if that is unknown or nothing is. Every State can have
	// one: a Serving instance may be out of connection slots.
	Cause Cause
	// Detail is PostgreSQL's message for the Cause, or the file that it concerns, or "". It is never parsed.
	Detail string
	// Crashed reports that the instance has not answered since its last crash.
	Crashed bool

	Commits CommitState
	// WaitsFor is what commits wait for if they wait or stall, or "" if that is unknown.
	WaitsFor StallCause
	// Hangs reports that nothing explains a CommitsStall; see Stage.Hangs.
	Hangs bool

	// Disk is the state of a disk without which the instance can't work, and that can't be written; "" if there is none.
	// A full disk counts only if it holds the data or the WAL, and write transactions or logins already fail
	// (DegradedDisk.Unwritable). It is DiskHanging only if no other disk is full or fails.
	Disk DiskState
	// SlowWALDisk is the disk of the WAL, if it writes less than minWriteRate although commits wait for it.
	// Otherwise it is zero. That is only reported, because commits still complete.
	SlowWALDisk DiskRate
}

// DiskRate is a disk and its Volume.WriteRate.
type DiskRate struct {
	Path           string
	BytesPerSecond uint64
}

// minWriteRate is in bytes per second. A rotating disk that seeks for each page writes several times as much, so no
// load explains less.
const minWriteRate = 128 << 10

// ServiceState is the state of an instance.
type ServiceState int

// The states in which the keeper has no sample of the instance, so that the report has no positions.
const (
	// Down means that the instance is stopped or starting, or doesn't answer. It has failInterval to return.
	Down ServiceState = iota
	// Broken means that the instance can't be started, or has lost files. Waiting would only prolong the outage.
	Broken
	// Refusing means that the instance works, but has no connection for its keeper. It may serve other clients. Roles
	// and passwords are replicated, and clients follow the master, so a successor would do the same.
	Refusing
	// Slow means that a primary is too slow for a sample, while its commits complete or advance (protocol.md F5).
	Slow
)

// The states in which the report has a current sample.
const (
	// Unpromoted means that the DB should be a primary, but is still in recovery.
	Unpromoted ServiceState = iota + Slow + 1
	// Closed means that the instance admits no users yet: a master awaits its synchronous standbys (protocol.md K10), or
	// a standby awaits a snapshot or a lock.
	Closed
	// Serving means that the instance runs in its role, and is open to users.
	Serving
)

// Cause is a code for what is wrong with an instance. login.go has the failures of logins.
type Cause string

// The causes, besides those of logins.
const (
	NoReport    Cause = "noReport"    // the heartbeat is about another DB, or none
	StartFailed Cause = "startFailed" // the last start has failed, and the next may succeed
	CannotStart Cause = "cannotStart" // MaxStartFailures starts have failed, or the keeper won't attempt one
	SamplesLate Cause = "samplesLate" // the instance runs, but the keeper's queries take too long
	// WALMissing means that a running primary has lost WAL after its last checkpoint, so it can't recover from a crash.
	// Its standbys may receive zeros in place of that WAL, and confirm them.
	WALMissing Cause = "walMissing"
)

// CommitState says whether the commits of a primary complete.
type CommitState int

// The states, from the best to the worst.
const (
	// CommitsComplete means that nothing suggests otherwise. Commits may be slow.
	CommitsComplete CommitState = iota
	// CommitsAbort means that write transactions fail on a full disk, and none commits.
	CommitsAbort
	// CommitsWait means that positions and wait events show no progress, or that a synchronous standby is missing. That
	// is an outage for clients, but a healthy workload can look the same, so it never causes a failover.
	CommitsWait
	// CommitsStall means that no client's commit completes, and that the keeper's test commit hangs or has failed with an
	// I/O error (protocol.md F5).
	CommitsStall
)

// Assess concludes from a heartbeat of any version whether the keeper's instance serves as that DB. It doesn't know the
// age of the heartbeat.
func Assess(info KeeperInfo, db *DB) Service {
	s := Service{Disk: unwritableDisk(info.DegradedDisks)}
	report := info.ReportAbout(db)
	if report == nil {
		s.Cause = NoReport
		return s
	}

	s.State = stateOf(report, db, info.Protocol)
	s.Cause, s.Detail = causeOf(report)
	s.Crashed = report.RecoveringFromCrash
	s.Commits, s.WaitsFor = commitsOf(report, db, s.Disk)
	s.Hangs = report.Stages.Get(StageCommit).Hangs
	s.SlowWALDisk = slowWALDisk(report, info.Checkup)
	return s
}

func stateOf(report *PostgresState, db *DB, protocol Protocol) ServiceState {
	login := report.Login.Failure
	if report.Healthy {
		switch {
		case db.Spec.Role != RoleStandby && !report.Primary && protocol.IsExtended(): // 0.17 doesn't report its role
			return Unpromoted
		case report.LoginsBlocked, login == LoginClosed:
			return Closed
		}
		return Serving
	}

	switch {
	case report.OnlySlow:
		return Slow
	case login == LoginRejected, login == LoginNoSocket, login == LoginFull:
		return Refusing
	case report.StartFailures >= MaxStartFailures, login == LoginNoFiles:
		return Broken
	}
	return Down
}

// causeOf returns the cause and its detail. Failed starts are counted until the next sample, so a login that fails is
// the more recent evidence.
func causeOf(report *PostgresState) (Cause, string) {
	switch {
	case report.DeletedWAL != "":
		return WALMissing, report.DeletedWAL
	case report.Login.Failure != "":
		return report.Login.Failure, report.Login.Error
	case report.StartFailures >= MaxStartFailures:
		return CannotStart, report.StartError
	case report.StartFailures > 0:
		return StartFailed, report.StartError
	case report.SamplesTimeOut:
		return SamplesLate, ""
	}
	return "", ""
}

func commitsOf(report *PostgresState, db *DB, disk DiskState) (CommitState, StallCause) {
	stage := report.Stages.Get(StageCommit)

	// The external standby is a placeholder, which never confirms a commit.
	isMissing := len(db.Spec.ExternalSynchronousStandbys) > 0 ||
		slices.ContainsFunc(db.Spec.SynchronousStandbys, report.LacksSenderFor)

	switch {
	case stage.CommitsStalled:
		return CommitsStall, stage.Cause
	case stage.State == Stalled:
		return CommitsWait, stage.Cause
	case db.Spec.SynchronousReplication && isMissing:
		return CommitsWait, WaitsForStandby
	case disk == DiskFull && report.Primary && report.Login.Failure != LoginFails:
		return CommitsAbort, "" // a full disk is unwritable only if writes abort, or if logins fail
	}
	return CommitsComplete, ""
}

func unwritableDisk(disks []DegradedDisk) DiskState {
	var worst DiskState
	order := []DiskState{"", DiskHanging, DiskFailing, DiskFull}
	for _, disk := range disks {
		state := disk.State
		if !slices.Contains(order[1:], state) {
			state = DiskFailing // a later version has added that state
		}
		if disk.Unwritable && slices.Index(order, state) > slices.Index(order, worst) {
			worst = state
		}
	}
	return worst
}

func slowWALDisk(report *PostgresState, checkup *Checkup) DiskRate {
	if checkup == nil || report.Stages.Get(StageCommit).Cause != WaitsForDisk {
		return DiskRate{}
	}
	if disk := WALVolume(checkup.Volumes); disk.WriteRate != 0 && disk.WriteRate < minWriteRate {
		return DiskRate{Path: disk.Path, BytesPerSecond: disk.WriteRate}
	}
	return DiskRate{}
}

// IsSampled reports whether the report has a current sample, and so the instance's positions.
func (s Service) IsSampled() bool { return s.State >= Unpromoted }

// Responds reports whether the instance responds to its keeper in time, if only to refuse its login.
func (s Service) Responds() bool { return s.IsSampled() || s.State == Refusing }

// IsOpen reports whether the instance runs in its role, and is open to users.
func (s Service) IsOpen() bool { return s.State == Serving || s.State == Slow || s.State == Refusing }

// MayServeSessions reports whether the instance's answers to existing sessions can be results. Otherwise they are only
// errors, such as that of a server that is starting.
func (s Service) MayServeSessions() bool {
	switch {
	case s.IsSampled(), s.State == Slow, s.Cause == NoReport:
		return true
	case s.State == Refusing:
		return s.Commits != CommitsStall // a server whose backends all hang still refuses logins
	}
	return s.Cause == LoginUnanswered || s.Cause == LoginNoFiles // the keeper leaves such an instance running
}

// CommitOutage returns the outage that commits which wait are for the clients of a master, or NoOutage.
func (s Service) CommitOutage() Outage {
	switch {
	case s.Commits < CommitsWait:
		return NoOutage
	case s.WaitsFor == WaitsForStandby:
		return OutageCommitsWait
	}
	return OutageCommitsFail
}
