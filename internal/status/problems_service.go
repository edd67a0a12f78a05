package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// minReportedFlushStall is how long a standby may confirm no WAL before that is a problem. If commits wait for the
// standby, blockedWrites reports the stall sooner.
const minReportedFlushStall = 10 * time.Second

// reportOf returns the keeper's last report about its instance, or the zero value if the keeper is absent or has no DB.
func (b *builder) reportOf(k Keeper) cluster.PostgresState {
	db := b.Data.DBOf(k.UID)
	if db == nil || k.IsAbsent() {
		return cluster.PostgresState{}
	}
	return valueOrZero(b.ReportAbout(db))
}

// serviceOf returns whether the keeper's instance serves, or the zero value if the keeper is absent or has no DB.
func (b *builder) serviceOf(k Keeper) cluster.Service {
	db := b.Data.DBOf(k.UID)
	if db == nil || k.IsAbsent() {
		return cluster.Service{}
	}
	return b.Service(db)
}

// stall returns a stage of the keeper's instance, and whether it has stalled.
func (b *builder) stall(k Keeper, kind cluster.StageKind) (cluster.Stage, bool) {
	stage := b.reportOf(k).Stages.Get(kind)
	return stage, stage.State == cluster.Stalled
}

// loginProblems reports that the keeper's instance is running, but admits no new clients. If PostgreSQL rejects only
// the keeper's own role, the keeper publishes event.NoLogin instead.
func loginProblems(b *builder, k Keeper) []event.Problem {
	service := b.serviceOf(k)
	p := event.LoginsFail.Problem(k.UID, service.Detail)
	switch service.Cause {
	case cluster.LoginFull:
		p = p.With(
			event.Action{Do: "find the clients that hold its connection slots, in pg_stat_activity or with ss -tnp"},
			event.Action{Do: "use a connection pool, or raise max_connections"})
	case cluster.LoginNoProcess:
		p = p.With(
			event.Action{Do: "make the connection pools smaller"},
			k.onHost("raise the limit on processes (TasksMax, pids.max or ulimit -u) above max_connections, or free memory,"))
	case cluster.LoginNoFiles:
		p = p.With(b.reinit(k, event.Action{Do: "replace the data that has lost its files"})...).With(k.readLog())
	case cluster.LoginFails:
		if b.reportOf(k).Login.TimedOut {
			p = p.With(k.findWait(), k.readLog())
		} else {
			p = b.withMasterMove(p.With(k.readLog()), k)
		}
	default:
		return nil
	}

	if k.Role == Master {
		p.Severity = event.Critical
	}
	return []event.Problem{p}
}

// missingWAL reports that the master has lost WAL while it runs. A base backup begins with a new segment and a
// checkpoint, so it repairs the master too.
func missingWAL(b *builder) []event.Problem {
	master, _ := b.status.masterKeeper()
	service := b.serviceOf(master)
	if service.Cause != cluster.WALMissing {
		return nil
	}

	remedy := []event.Action{master.onHost("before any restart or failover, dump the databases with pg_dumpall")}
	for _, k := range b.status.Keepers {
		if k.State == NotStreaming {
			remedy = append(remedy, b.reinit(k, event.Action{Do: "give " + k.UID + " a new base backup afterwards"})...)
		}
	}
	return []event.Problem{event.WALMissing.Problem(master.UID, service.Detail).With(remedy...)}
}

// withMasterMove adds the command that replaces the master to a problem with logins, if k is the master's keeper. The
// sentinel doesn't replace such a master by itself, because the standbys may have replicated the cause. The command is
// failkeeper, because the checkpoint of a switchover needs a new session. During a switchover the master rejects logins
// because it is being shut down, so nothing is added then.
func (b *builder) withMasterMove(p event.Problem, k Keeper) event.Problem {
	if k.Role == Master && b.Switchover == nil {
		p.Remedy = slices.Concat(p.Remedy, b.failMaster("move the master, if it rejects all clients and the standbys don't"))
	}
	return p
}

// failingCommits reports that the master commits nothing. If the commits wait for a standby, blockedWrites reports
// that instead.
func failingCommits(b *builder, master Keeper) []event.Problem {
	if b.serviceOf(master).CommitOutage() != cluster.OutageCommitsFail {
		return nil
	}
	s := b.reportOf(master).Stages.Get(cluster.StageCommit)
	p := event.CommitsFail.Problem(master.UID, FormatDuration(s.Idle), because(s))
	remedy := []event.Action{stallRemedy(master, s)}

	// The sentinel keeps a master that may only be overloaded for minutes, so the decision is the operator's.
	isExcused := !s.CommitsStalled && (s.Cause == cluster.WaitsForDisk || s.Cause == cluster.WaitsForCPU)
	if isExcused && s.Idle >= b.settings.FailInterval.Duration && b.status.Failover.Synchronous {
		remedy = append(remedy, b.failMaster("replace the master, if the cause is its machine and not its load")...)
	}
	return []event.Problem{p.With(remedy...)}
}

// queuedCommits reports that commits wait for long, although the WAL before them advances, or for a processor.
func queuedCommits(b *builder, master Keeper) []event.Problem {
	service := b.serviceOf(master)
	if disk := service.SlowWALDisk; disk.Path != "" {
		return []event.Problem{slowWALDisk(b, master, disk)}
	}

	s, stalled := b.stall(master, cluster.StageCommit)
	if s.Cause == cluster.WaitsForCPU {
		p := event.MasterOverloaded.Problem(master.UID)
		if !stalled { // otherwise failingCommits has the remedy
			p = p.With(stallRemedy(master, s))
		}
		return []event.Problem{p}
	}

	// Other problems report a stall, but blockedWrites needs a sample.
	isReported := stalled && (s.Cause != cluster.WaitsForStandby || service.State != cluster.Slow)
	if isReported || s.Idle < cluster.StageCommit.StallTimeout() {
		return nil
	}

	cause := "which its disk is writing"
	remedy := event.Action{Do: "wait for the bulk writes to end, or run fewer of them at a time"}
	if s.Cause == cluster.WaitsForStandby {
		cause = "which " + cmp.Or(b.Data.KeeperOf(s.DB), "a standby") + " has yet to confirm"
		if rates, action, ok := b.outrunStandby(master, s); ok {
			cause, remedy = cause+": "+rates, action
		}
	}
	return []event.Problem{event.CommitsSlow.Problem(master.UID, FormatDuration(s.Idle), cause).With(remedy)}
}

// minBulkBacklog is the least backlog of a standby, in bytes, that is attributed to a bulk job.
const minBulkBacklog = 16 << 20

// outrunStandby explains a wait of the commits for a standby that confirms WAL more slowly than the master writes it,
// or has written it. ok is false if the rates don't show that.
func (b *builder) outrunStandby(master Keeper, commits cluster.Stage) (rates string, remedy event.Action, ok bool) {
	s := b.reportOf(master).Stages.Flush(commits.DB)
	if commits.AwaitsReplay || s.State == cluster.Stalled || s.Rate == 0 {
		return "", event.Action{}, false
	}
	if s.Inflow <= s.Rate {
		rates = fmt.Sprintf("%s of WAL are still waiting, and that standby's link or disk takes %s per second",
			FormatBytes(s.Backlog), FormatBytes(s.Rate))
		remedy.Do = "wait until the standby has that WAL, which takes at least " + FormatDuration(backlogTime(s))
		return rates, remedy, s.Backlog >= minBulkBacklog && s.Backlog > s.Rate
	}

	rates = fmt.Sprintf("the master has written %s of WAL per second, but that standby's link or disk takes only %s",
		FormatBytes(s.Inflow), FormatBytes(s.Rate))
	remedy.Do = fmt.Sprintf("slow down or cancel the job that writes in bulk; commits are prompt again once the "+
		"standby has the %s that wait, which takes about %s", FormatBytes(s.Backlog), FormatDuration(backlogTime(s)))
	return rates, remedy, true
}

// slowWALDisk returns the problem of a master whose disk is too slow for any load.
func slowWALDisk(b *builder, master Keeper, disk cluster.DiskRate) event.Problem {
	text := fmt.Sprintf("Commits on the master %s wait for its disk at %s, which writes only %s per second.",
		master.UID, disk.Path, FormatBytes(disk.BytesPerSecond))
	inspect := stallRemedy(master, cluster.Stage{Cause: cluster.WaitsForDisk})

	// A switchover needs a checkpoint, which may take too long on that disk.
	force := b.failMaster("replace the master, if a switchover takes too long or is rolled back")
	return event.NewProblem(event.CommitsSlow, text, slices.Concat([]event.Action{inspect}, b.moveMaster(), force)...)
}

// stalledStages reports that the keeper's instance has stopped archiving WAL, replaying WAL, or confirming WAL to the
// master.
func stalledStages(b *builder, k Keeper) []event.Problem {
	var problems []event.Problem
	if s, stalled := b.stall(k, cluster.StageArchive); stalled {
		p := event.ArchivingFails.Problem(k.UID, FormatBytes(s.Backlog), FormatDuration(s.Idle), because(s))
		problems = append(problems, p.With(stallRemedy(k, s)))
	}
	if s, stalled := b.stall(k, cluster.StageReplay); stalled {
		p := event.ReplayStalled.Problem(k.UID, FormatDuration(s.Idle), FormatBytes(s.Backlog), because(s))
		problems = append(problems, p.With(stallRemedy(k, s)))
	}
	if k.Role != Standby || !k.IsServing() {
		return problems
	}

	master, _ := b.status.masterKeeper()
	if s := b.reportOf(master).Stages.Flush(b.Data.DBOf(k.UID).UID); s.Idle >= minReportedFlushStall {
		cause, inspect := b.whyUnconfirmed(s.DB)
		text := fmt.Sprintf("Standby %s is connected to the master, but has confirmed no WAL for %s, and %s wait%s.",
			k.UID, FormatDuration(s.Idle), FormatBytes(s.Backlog), cause)
		problems = append(problems, event.NewProblem(event.StandbyWithoutWAL, text, inspect))
	}
	return problems
}

// standbyWithoutWAL returns the problem of a standby that doesn't stream. PostgreSQL starts no WAL receiver while
// replay waits for something else, so the remedy names the network only if no other cause is known.
func standbyWithoutWAL(b *builder, k Keeper) event.Problem {
	problem := func(detail string, remedy ...event.Action) event.Problem {
		return event.NewProblem(event.StandbyWithoutWAL, "Standby "+k.UID+" receives no WAL"+detail, remedy...)
	}

	master, _ := b.status.masterKeeper()
	own, masters := b.reportOf(k), b.reportOf(master)
	if own.TimelineID == masters.TimelineID && own.XLogPos > masters.XLogPos && !b.status.StandbyCluster {
		return problem(
			fmt.Sprintf(", and is ahead of the master %s on timeline %d (%s, the master at %s). If this lasts, the master "+
				"has lost WAL, and the standby may have the only copy of those commits.",
				master.UID, own.TimelineID, own.XLogPos, masters.XLogPos),
			event.Action{Do: "stop the applications' writes, and dump the databases of both instances"},
			event.Action{
				Do:         "continue afterwards with the standby's data, without what the master has committed since its loss",
				Command:    event.AdoptCommand(k.UID),
				LastResort: true,
			})
	}

	s := b.reportOf(k).Stages.Get(cluster.StageReceive)
	switch {
	case s.Cause != "" && s.Cause != cluster.WaitsForUpstream:
		return problem(" from the master"+because(s)+".", stallRemedy(k, s))
	case b.lacksSpace(k):
		return problem(" from the master. Its disk is full, or nearly so.", k.makeRoom(), k.readLog())
	case event.Contains(b.Keepers[master.UID].Problems, event.NoWALSender):
		return problem(" from the master. The master has no free WAL sender.")
	case b.serviceOf(master).Cause == cluster.LoginNoProcess:
		return problem(" from the master. The master can't fork a WAL sender.")
	}

	checkNetwork := event.Action{Do: "check the network between the two machines, such as firewalls"}
	p := problem(" from the master.", k.readLog(), checkNetwork)
	if s.Idle < startGracePeriod { // the keeper may not have measured its disks since one has filled up
		return p
	}
	return p.With(b.reinit(k, event.Action{
		Do:         "replace its data with a new base backup, after a dump if the master may have lost commits",
		LastResort: true,
	})...)
}

// because returns what the stage waits for, as the end of a sentence, or "" if that is unknown.
func because(s cluster.Stage) string {
	switch s.Cause {
	case cluster.WaitsForDisk:
		return ": PostgreSQL waits for its disk"
	case cluster.WaitsForCPU:
		return ": PostgreSQL is short of processor time"
	case cluster.WaitsForCommand:
		return ": " + s.Command + " hangs or is too slow"
	case cluster.CommandFails:
		return ": " + s.Command + " fails"
	case cluster.ReplayPaused:
		return ": replay is paused, by pg_wal_replay_pause() or because a parameter is lower than on the master"
	case cluster.ReplayConflict:
		return ": replay waits for a query that conflicts with it"
	case cluster.ReplayDelayed:
		return ": replay waits for recovery_min_apply_delay"
	case cluster.Wraparound:
		return ": PostgreSQL rejects writes to prevent transaction ID wraparound"
	}
	if s.Error != "" {
		return ": " + s.Error
	}
	return ""
}

// stallRemedy returns the first action to take for a stalled stage of the keeper's instance.
func stallRemedy(k Keeper, s cluster.Stage) event.Action {
	switch s.Cause {
	case cluster.WaitsForDisk:
		return event.Action{Do: "see what is using the disk on its machine", Command: "iostat -x 5"}
	case cluster.WaitsForCPU:
		return event.Action{Do: "see what uses its processors; run fewer queries at a time, or raise its CPU limit"}
	case cluster.WaitsForCommand:
		return k.listProcesses()
	case cluster.ReplayConflict:
		return event.Action{Do: "end the long transactions on that standby, or lower max_standby_streaming_delay"}
	case cluster.Wraparound:
		return event.Action{Do: "end old transactions, prepared transactions and replication slots that hold back " +
			"VACUUM, then run it in the databases with the highest age(datfrozenxid)"}
	}
	return k.onHost("find the cause in PostgreSQL's log")
}

// backlogTime estimates how long the stage takes for its backlog. It returns 0 if the rate is unknown.
func backlogTime(s cluster.Stage) time.Duration {
	if s.Rate == 0 || s.State == cluster.Stalled {
		return 0
	}
	const longest = 365 * 24 * time.Hour
	return time.Duration(min(float64(s.Backlog)/float64(s.Rate), longest.Seconds()) * float64(time.Second))
}

// describeReplayBacklog says what a promotion has to wait for, or returns "" if that is negligible.
func describeReplayBacklog(s cluster.Stage) string {
	text := FormatBytes(s.Backlog) + " of WAL left to replay"
	switch duration := backlogTime(s); {
	case s.State == cluster.Stalled:
		return text + ", without progress for " + FormatDuration(s.Idle) + because(s)
	case duration >= time.Second:
		return text + ", about " + FormatDuration(duration) + " at the current rate"
	case s.Backlog >= maxStreamingLag:
		return text
	}
	return ""
}
