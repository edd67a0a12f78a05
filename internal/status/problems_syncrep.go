package status

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// allowWritesWithoutStandby is the action that restores writes at the cost of durability.
var allowWritesWithoutStandby = event.Action{
	Do:         "accept writes without a standby, at the risk of losing commits",
	Command:    `stolonctl update --patch '{"minSynchronousStandbys": 0}'`,
	LastResort: true,
}

// blockedWrites reports that commits wait for a standby that is not connected to the master or confirms
// nothing, or for the placeholder in synchronous_standby_names, which never confirms a commit.
func blockedWrites(b *builder, master Keeper) []event.Problem {
	spec := b.master.Spec
	state := b.healthyState(b.master)
	mayWait := b.verdicts.Outage != cluster.NoOutage && !master.IsAbsent()
	if state == nil || !spec.SynchronousReplication || !(mayWait || b.verdicts.Outage == cluster.OutageCommitsWait) {
		return nil
	}

	commits, stalled := b.stall(master, cluster.StageCommit)
	if stalled && commits.AwaitsCheckpointer {
		text := event.WritesBlocked.Text() + ": the master needs none any more, but PostgreSQL applies that only after its " +
			"present checkpoint."
		return []event.Problem{event.NewProblem(event.WritesBlocked, text,
			event.Action{Do: "wait for the checkpoint; the commit guard would end this wait after a second"})}
	}

	// A master that was just elected has no clients yet, and its standbys are about to connect.
	justElected := b.Data.IsFenced()
	waitsForPlaceholder := len(spec.ExternalSynchronousStandbys) > 0 && !justElected

	var causes []string
	action := "writes continue when a standby streams from the master; the other problems say what prevents that"
	required := int(b.settings.MinSynchronousStandbys)
	if standbys := len(b.Data.DBs) - 1; waitsForPlaceholder && standbys < required {
		causes = append(causes,
			fmt.Sprintf("minSynchronousStandbys is %d, and the number of standbys is %d", required, standbys))
		action = "start another keeper"
	}

	for _, k := range b.status.Keepers {
		if k.Role != Standby {
			continue
		}
		db := b.Data.DBOf(k.UID).UID
		disconnected := state.LacksSenderFor(db) || (master.IsAbsent() && !k.IsServing())
		missing := slices.Contains(spec.SynchronousStandbys, db) && disconnected
		switch {
		case !missing && !waitsForPlaceholder:
		case k.IsAbsent():
			causes = append(causes, k.UID+" "+k.absence())
			action = "start that keeper, or another one"
		case !justElected:
			causes = append(causes, k.UID+" "+k.whyNotConfirming())
		}
	}
	awaitsConnectedStandby := stalled && commits.Cause == cluster.WaitsForStandby && len(causes) == 0
	rates, slowDown, isOutrun := b.outrunStandby(master, commits)
	if awaitsConnectedStandby {
		causes = append(causes, b.describeSlowConfirmation(commits))
		if isOutrun {
			causes = append(causes, "because "+rates)
		}
	}
	if len(causes) == 0 {
		return nil
	}

	remedy := []event.Action{{Do: action}}
	switch {
	case master.IsAbsent():
		remedy[0].Do = "repair that standby, or start the master's keeper, without which no other standby can replace it"
	case awaitsConnectedStandby && commits.AwaitsReplay:
		remedy = []event.Action{
			{Do: "find what holds up that standby's replay, in its PostgreSQL's log and in pg_stat_activity"},
			patchSpec("let commits wait only for its flush, so that reads on it may be stale; "+
				"this doesn't override the setting of a session or a role",
				`{"pgParameters": {"synchronous_commit": "on"}}`),
		}
	case awaitsConnectedStandby && isOutrun:
		remedy[0] = slowDown
	case awaitsConnectedStandby:
		// Its disk may only be saturated, which is no reason to give up durability. If it hangs, wal_sender_timeout
		// disconnects it.
		_, remedy[0] = b.whyUnconfirmed(commits.DB)
	case b.serviceOf(master).Cause == cluster.WALMissing: // a commit on the master alone would not survive a crash
	case required > 0 && !isMasterNew(b): // otherwise a standby will connect shortly
		remedy = append(remedy, allowWritesWithoutStandby)
	}
	text := event.WritesBlocked.Text() + ": " + commaList(causes) + "."
	return []event.Problem{event.NewProblem(event.WritesBlocked, text, remedy...)}
}

// describeSlowConfirmation describes a stalled commit stage whose standbys are all connected.
func (b *builder) describeSlowConfirmation(commits cluster.Stage) string {
	text := "commits have waited for " + FormatDuration(commits.Idle)
	switch keeper := b.Data.KeeperOf(commits.DB); {
	case keeper == "":
		return text
	case commits.AwaitsReplay:
		return text + ", and " + keeper + " has not replayed them, as synchronous_commit = remote_apply requires"
	default:
		cause, _ := b.whyUnconfirmed(commits.DB)
		return text + ", and " + keeper + " has not confirmed them" + cause
	}
}

// whyUnconfirmed says why a connected standby confirms no WAL, and what to inspect. cause is the end of a sentence, or
// "" if it is unknown.
func (b *builder) whyUnconfirmed(standbyDB string) (cause string, inspect event.Action) {
	master, _ := b.status.masterKeeper()
	flush := b.reportOf(master).Stages.Flush(standbyDB)
	switch {
	case flush.Idle > 0 && flush.Unsent >= flush.Idle:
		return ", because the master has sent it nothing new",
			event.Action{Do: "check the master's disk, and the process that pg_stat_replication names for that standby"}
	case b.Keepers[b.Data.KeeperOf(standbyDB)].AwaitsDisk:
		return ", because it waits for its disk",
			event.Action{Do: "see what is using the disk on that standby's machine", Command: "iostat -x 5"}
	}
	return "", event.Action{Do: "check that standby's disk, its WAL receiver, and the network between it and the master"}
}

// whyNotConfirming says why the standby of a running keeper confirms no commits.
func (k Keeper) whyNotConfirming() string {
	switch k.State {
	case StartFailing, NotReady:
		return "has no PostgreSQL that is ready"
	case Joining, Copying:
		return "is " + string(k.State)
	case Streaming:
		return "is not in sync yet"
	}
	return "receives no WAL from the master"
}
