package judge

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// crashRecoveryTimeout is how long a crash recovery is awaited if a failover would lose nothing. The failover itself
// takes about as long.
const crashRecoveryTimeout = 500 * time.Millisecond

// Cause is a reason to replace the master. Its value is its description.
type Cause string

// The causes, besides those of an unhealthy or suspected master, which package detector describes.
const (
	LostWAL               Cause = "the master has lost WAL"
	NotPromoted           Cause = "the master has not become a primary in time"
	Crashed               Cause = "the master's PostgreSQL has crashed"
	DiskUnwritable        Cause = "a disk of the master can't be written"
	UnreachableByStandbys Cause = "the master's synchronous standbys can't reach it"
	CommitsStalled        Cause = "the master completes no commits"
	UnreachableByAll      Cause = "no proxy and no candidate can reach the master"
	UnreachableByProxies  Cause = "no proxy can reach the master"
	RepeatedCrashes       Cause = "the master's PostgreSQL crashes repeatedly"
	CrashLoop             Cause = "the master's PostgreSQL crashes too often for a switchover"
)

// Delay is a reason why the master is not replaced now, despite a Cause. Its value is its description.
type Delay string

// The values of Verdict.Delay.
const (
	ServesWithoutKeeper Delay = "not replacing the master: it serves clients, although its keeper is silent"
	AwaitingRecovery    Delay = "not replacing the master yet: its PostgreSQL has failInterval to answer again"
	AwaitingCandidate   Delay = "not replacing the master yet: the keepers that could take over have been silent too"
	NoCandidate         Delay = "not replacing the master: no standby can be elected"
)

// The values of Verdict.WhyTolerated.
const (
	NoBetterSuccessor Delay = "not replacing the master: no standby would serve clients sooner"
	InCooldown        Delay = "not replacing the master: it was recently moved for the same cause"
	ServiceClaimed    Delay = "not replacing the master: a proxy without the store claims to be served by it"
	NoSwitchover      Delay = "not replacing the master: no switchover can start (see stolonctl switchover --dry-run)"
)

// Verdict says whether the master is replaced (protocol.md F2). At most one of Failure, Move and Tolerated is set, and
// the zero value keeps the master. Its texts contain no times, so that they are the same in each pass.
type Verdict struct {
	// Failure is why a failover must replace the master. Delay, unless "", is why the failover doesn't start yet.
	Failure Cause
	Delay   Delay
	// Candidates are the members that the failover may elect, the best first.
	Candidates []*election.Member
	// Lossless is true if the master could continue, so the winner must have all of its commits.
	Lossless bool

	// Move is why a switchover should replace the master. Its target must pass [Judge.CouldServe].
	Move Cause

	// Cooldown, unless "", is the cooldown that the failover or the switchover starts.
	Cooldown cluster.CooldownCause

	// Tolerated is a cause for which the master stays, and WhyTolerated the reason for that.
	Tolerated    Cause
	WhyTolerated Delay
}

// method is how a trigger replaces the master.
type method int

const (
	// byFailover elects the best candidate.
	byFailover method = iota
	// byLosslessFailover is for a master that could continue. The successor must be no worse than that master: the
	// successor gets all of the WAL and, if a disk of the master is full, has no degraded disk.
	byLosslessFailover
	// bySwitchover is for a master that can be shut down, and then follows its successor.
	bySwitchover
)

// trigger is one rule for replacing the master. It applies when its symptom has lasted for its delay.
type trigger struct {
	cause Cause
	// off is true if the cluster spec turns the trigger off. No other code needs to know the setting.
	off     bool
	symptom detector.Condition
	delay   time.Duration
	// outage is what clients must expect if the master stays. A successor must do better, unless the outage is
	// unconditional.
	outage   expectedOutage
	method   method
	cooldown cluster.CooldownCause
}

// triggerTable returns the rules for replacing the master, in the order of their precedence (protocol.md F2).
//
// Without fastFailover no master is suspected, so the two triggers for suspicions have no symptom.
func (j *Judge) triggerTable() []trigger {
	master, failInterval := j.Master, j.Settings.FailInterval.Duration
	fast := j.Settings.FastFailover && j.Synchronous()

	// Most triggers concern a master that its keeper reports as running. A report that it can't be reached may be from
	// before its last restart, so those symptoms count from healthySince at the earliest.
	up := master.ReportedHealthy() && master.Keeper.Info.Downtime == ""
	healthySince := master.Observed.Failing.Since // while the master is up, this is when its last failure ended
	// A master that can't fork fails all probes too. Its keeper reports it as unhealthy if it serves no session.
	noProxyReaches := up && j.evidence.noProxyReaches().Active && master.Service.Cause != cluster.LoginNoProcess
	unreachableSince := max(healthySince, j.evidence.noProxyReaches().Since)

	// New WAL may be that of clients whose sessions still work, although new connections fail. But once a switchover has
	// begun, its own checkpoint writes WAL, which must not cancel it.
	idle := !j.writesForProxies()
	preparing := j.Detector.Records.Switchover != nil

	servesNoClient := !j.Routed() || master.DB.Status.CurrentGeneration == 0
	diskIsOnlySlow := master.Service.Disk == cluster.DiskHanging && j.WritesWAL()
	diskFails := up && j.evidence.keeper.finding == unwritable && !diskIsOnlySlow
	crashesRepeatedly := up && master.Report.Crashes >= cluster.RepeatedCrashes
	rolledBack := j.Data.Cluster.Status.InCooldown(cluster.CooldownRollback, j.Timer.Wall)

	return []trigger{
		{
			cause:   Cause("the master's " + j.Detector.Diagnose(master.DB)),
			symptom: when(!master.Healthy), // the detector has applied failInterval
			outage:  unconditional,
		},
		{
			// No client is routed to the master, so any candidate is better than waiting for it.
			cause:   j.suspicion(),
			symptom: when(!j.Routed() && j.MasterSuspected()),
			outage:  unconditional,
		},
		{
			// Clients are routed to the master, and may still be served, so the successor must be able to commit.
			cause:   j.suspicion(),
			symptom: when(j.suspicionStands()),
			outage:  noCommits,
		},
		j.lostWAL(),
		{
			// A primary that serves clients but can't apply a change is only reported, because replacing it would cause
			// an outage.
			cause:   NotPromoted,
			symptom: when(master.ConvergenceTimedOut && servesNoClient),
			outage:  unconditional,
		},
		{
			// A synchronous standby has every commit, and is promoted sooner than the master recovers.
			cause:    Crashed,
			off:      !fast,
			symptom:  since(j.evidence.keeper.since, j.evidence.keeper.finding == crashed),
			delay:    crashRecoveryTimeout,
			outage:   crashRecovery,
			method:   byLosslessFailover,
			cooldown: cluster.CooldownCrashes,
		},
		{
			// cluster.Service.Disk says when a full disk counts. Its successor must have no degraded disk. If PostgreSQL
			// stops for lack of space instead, the first trigger applies.
			cause:   DiskUnwritable,
			symptom: since(j.evidence.keeper.since, diskFails),
			delay:   failInterval / 3,
			outage:  noCommits,
			method:  byLosslessFailover,
		},
		{
			cause:   UnreachableByStandbys,
			off:     !fast,
			symptom: since(healthySince, up && j.lacksStandbys()),
			delay:   j.Settings.EffectiveSilenceTimeout(),
			outage:  noCommits,
		},
		j.stallTrigger(),
		{
			// No standby would get the master's last WAL, so a switchover is impossible.
			cause:   UnreachableByAll,
			symptom: since(unreachableSince, noProxyReaches && idle && j.noCandidateReachesMaster()),
			delay:   failInterval,
			outage:  noService,
		},
		{
			cause:    UnreachableByProxies,
			symptom:  since(unreachableSince, noProxyReaches && (idle || preparing)),
			delay:    failInterval,
			outage:   uncertain,
			method:   bySwitchover,
			cooldown: cluster.CooldownUnreachable,
		},
		{
			cause:    CrashLoop,
			symptom:  when(j.crashedDespiteSwitchover()),
			outage:   uncertain,
			method:   byLosslessFailover,
			cooldown: cluster.CooldownCrashes,
		},
		{
			cause:    RepeatedCrashes,
			symptom:  when(crashesRepeatedly && !rolledBack),
			outage:   uncertain,
			method:   bySwitchover,
			cooldown: cluster.CooldownCrashes,
		},
	}
}

// lostWAL returns the trigger for a master that has lost WAL.
//
// If it has started without that WAL, it has lost the commits too, and any standby is better. But if the WAL was
// deleted while it runs, it still has all commits, and may be the only DB that has. Its successor must then be able to
// replay all of its WAL at once.
func (j *Judge) lostWAL() trigger {
	if j.Master.Service.Cause == cluster.WALMissing && !j.MasterLostCommits() {
		return trigger{cause: LostWAL, symptom: when(true), outage: catchUp, method: byLosslessFailover}
	}
	return trigger{cause: LostWAL, symptom: when(j.MasterLostCommits()), outage: unconditional}
}

// when returns the symptom of a trigger without a delay.
func when(present bool) detector.Condition { return detector.Condition{Active: present} }

// since returns a symptom that, if it is present, began at start.
func since(start mono.Time, present bool) detector.Condition {
	return detector.Condition{Active: present, Since: start}
}

// Verdict decides whether the master is replaced. It returns the verdict of the first trigger that applies and helps.
// If triggers apply, but none helps, the verdict names the first of them as tolerated.
func (j *Judge) Verdict() Verdict {
	var kept Verdict
	if j.Detector.Suspected(j.Master.DB) && !j.suspicionStands() {
		kept = Verdict{Tolerated: j.suspicion(), WhyTolerated: ServiceClaimed}
	}
	for _, t := range j.triggers {
		if !t.symptom.HeldFor(t.delay, j.Timer) {
			continue
		}

		v := j.apply(t)
		if v.Tolerated == "" {
			return v
		}
		if kept.Tolerated == "" {
			kept = v
		}
	}
	return kept
}

// apply returns the verdict of a trigger that applies.
func (j *Judge) apply(t trigger) Verdict {
	successors := slices.DeleteFunc(j.contenders(t.method), func(m *election.Member) bool {
		return j.outageWith(m, t.method) >= t.outage
	})

	switch {
	case t.outage == unconditional:
		return Verdict{Failure: t.cause, Delay: j.delay(), Candidates: j.Candidates()}
	case j.Data.Cluster.Status.InCooldown(t.cooldown, j.Timer.Wall):
		return Verdict{Tolerated: t.cause, WhyTolerated: InCooldown}
	case len(successors) == 0:
		return Verdict{Tolerated: t.cause, WhyTolerated: NoBetterSuccessor}
	case t.method == bySwitchover:
		return Verdict{Move: t.cause, Cooldown: t.cooldown}
	case t.method == byLosslessFailover:
		return Verdict{Failure: t.cause, Candidates: successors, Lossless: true, Cooldown: t.cooldown}
	}
	return Verdict{Failure: t.cause, Candidates: j.Candidates(), Cooldown: t.cooldown}
}

// delay returns why an unconditional failover doesn't start yet, or "".
func (j *Judge) delay() Delay {
	// A master that counts as unhealthy may still serve clients. There is no such doubt if it is replaced for another
	// cause, or if it is known to serve none.
	servesNoClient := !j.Routed() || j.suspicionStands() || j.MasterLostCommits()
	if !j.Master.Healthy && !servesNoClient {
		if delay := j.delayOfUnhealthyMaster(); delay != "" {
			return delay
		}
	}

	if !j.HasLiveCandidate() {
		return j.lackOfCandidate()
	}
	return ""
}

// delayOfUnhealthyMaster returns why a routed master may not have failed although it counts as unhealthy, or "".
func (j *Judge) delayOfUnhealthyMaster() Delay {
	switch j.Detector.Diagnose(j.Master.DB) {
	case detector.KeeperSilent:
		if j.servesClients() {
			return ServesWithoutKeeper
		}
		// If the keeper failed under another leader, that leader may have kept the master on evidence of service that this
		// sentinel lacks. So this sentinel first times the silence itself.
		failedUnderOtherLeader := j.Master.Liveness == detector.FailedEarlier
		if failedUnderOtherLeader || !slices.ContainsFunc(j.Candidates(), j.outlivedMaster) {
			return j.lackOfCandidate()
		}
	case detector.Unresponsive, detector.ConnectionsStall:
		if !j.Timer.Expired(j.newSampleDeadline()) {
			return AwaitingRecovery
		}
	}
	return ""
}

// lackOfCandidate returns the delay of a failover for which no candidate is available.
func (j *Judge) lackOfCandidate() Delay {
	if len(j.Candidates()) == 0 {
		return NoCandidate
	}
	return AwaitingCandidate
}

// verdictDeadlines returns the deadlines of this file.
func (j *Judge) verdictDeadlines() []mono.Time {
	deadlines := []mono.Time{j.newSampleDeadline(), j.crashExpiry()}
	for _, t := range j.triggers {
		deadlines = append(deadlines, t.symptom.Deadline(t.delay))
	}
	for _, m := range j.Members {
		deadlines = append(deadlines, j.commonSilenceDeadline(m))
	}
	return deadlines
}

// suspicion returns the cause of a master that is suspected.
func (j *Judge) suspicion() Cause {
	return Cause(detector.DescribeSuspicion(j.Detector.State.Suspicion.Cause))
}

// suspicionStands reports whether the master is suspected, and the suspicion counts.
//
// A proxy that reaches the master refutes a suspicion by deleting it from the store. One that has lost the store can't
// do that, so its claim to be served overrides the suspicion instead. That applies only to asynchronous replication,
// where a needless failover loses commits.
func (j *Judge) suspicionStands() bool {
	return j.Detector.Suspected(j.Master.DB) && (j.Synchronous() || !j.evidence.servedWithoutStore)
}

// crashedDespiteSwitchover reports whether the master has just crashed again, although a switchover was due for its
// earlier crashes. A switchover needs a master that stays up from its checkpoint until its shutdown.
func (j *Judge) crashedDespiteSwitchover() bool {
	crashes := j.Master.Observed.Crashes
	wasInCooldown := j.Data.Cluster.Status.InCooldown(cluster.CooldownCrashes, j.Timer.WallAt(crashes.Since))
	isRecent := j.Master.Observed.RecoveringFromCrash.Active || !j.Timer.Expired(j.crashExpiry())
	return crashes.Value > cluster.RepeatedCrashes && !wasInCooldown && isRecent
}

// crashExpiry returns until when the master's last crash counts as recent, once the master has recovered.
func (j *Judge) crashExpiry() mono.Time {
	observed := j.Master.Observed
	return max(observed.Crashes.Since, observed.RecoveringFromCrash.Since).Add(j.Settings.FailInterval.Duration)
}

// lacksStandbys reports whether commits wait for a standby that can't reach the master, and no change of the list would
// help. That is so if too few standbys remain for minSynchronousStandbys, or if nothing at all reaches the master.
func (j *Judge) lacksStandbys() bool {
	cannotReachMaster := func(m *election.Member) bool { return j.evidence.cannotReachMaster(m.UID) }
	remaining := len(slices.DeleteFunc(j.possibleSyncStandbys(), cannotReachMaster))
	isolated := remaining == 0 && j.evidence.noProxyReaches().Active
	tooFew := remaining < int(j.Settings.MinSynchronousStandbys)
	commitsWait := slices.ContainsFunc(j.Master.DB.Spec.SynchronousStandbys, j.evidence.cannotReachMaster)
	return commitsWait && (tooFew || isolated)
}

// noCandidateReachesMaster reports whether no candidate's keeper reaches the master, so that none could be the target
// of a switchover.
func (j *Judge) noCandidateReachesMaster() bool {
	reachesMaster := func(m *election.Member) bool { return !j.evidence.cannotReachMaster(m.UID) }
	return !slices.ContainsFunc(j.Candidates(), reachesMaster)
}

// outlivedMaster reports whether the keeper of m has kept reporting while the master's keeper has not. Otherwise the
// silence may have a cause that is common to both keepers, and the master's keeper may report again in a moment.
func (j *Judge) outlivedMaster(m *election.Member) bool {
	silentSince := j.Master.Keeper.HeartbeatAt
	reportedSince := m.Keeper.HeartbeatAt.Sub(silentSince) > j.Detector.State.Store.MaxHeartbeatGap(j.Settings)
	return m.Liveness.IsLive() && reportedSince && j.Timer.Expired(j.commonSilenceDeadline(m))
}

// commonSilenceDeadline returns when the keeper of m will have reported for failInterval since a silence of its own.
// The result is zero if that keeper was never silent.
func (j *Judge) commonSilenceDeadline(m *election.Member) mono.Time {
	if m.Keeper.ResumedAt.IsZero() {
		return 0
	}
	return m.Keeper.ResumedAt.Add(j.Settings.FailInterval.Duration)
}

// newSampleDeadline returns until when an unhealthy report of the master's keeper proves nothing. It is zero if the
// keeper has never been silent.
//
// A keeper that was suspended has no current sample when it resumes, and reports its instance as unhealthy. It gets the
// time for one more heartbeat. The instance also gets its whole failInterval, from its failure or from the keeper's
// return, whichever was earlier.
func (j *Judge) newSampleDeadline() mono.Time {
	resumedAt := j.Master.Keeper.ResumedAt
	if resumedAt.IsZero() {
		return 0
	}
	nextHeartbeat := resumedAt.Add(j.Detector.State.Store.MaxHeartbeatGap(j.Settings))
	failingSince := min(resumedAt, j.Master.Observed.Failing.Since)
	return max(nextHeartbeat, failingSince.Add(j.Settings.FailInterval.Duration))
}
