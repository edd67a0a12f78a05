package reconcile

import (
	"fmt"
	"slices"

	"stolon/internal/event"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Reason says why a step is taken, or why there is none. It is for logs and "stolonctl status", and no step is chosen
// by it. The zero value means no reason.
type Reason struct {
	text   string
	remedy []event.Action // only of a refusal
}

// Because returns a reason with the formatted text.
func Because(format string, args ...any) Reason { return Reason{text: fmt.Sprintf(format, args...)} }

func (r Reason) with(remedy ...event.Action) Reason { return Reason{r.text, remedy} }

// Why returns the reason itself, for the steps that embed a Reason.
func (r Reason) Why() Reason { return r }

// Equal reports whether r and other have the same text and remedy.
func (r Reason) Equal(other Reason) bool {
	return r.text == other.text && slices.Equal(r.remedy, other.remedy)
}

// Problem returns the problem that the keeper publishes if it refuses for this reason.
func (r Reason) Problem() event.Problem {
	return event.NewProblem(event.KeeperRefuses, r.text, r.remedy...)
}

// String returns the text for logs and for "stolonctl status".
func (r Reason) String() string { return event.WithRemedy(r.text, r.remedy) }

func addressChanged(address, port string) Reason {
	return Because("it still listens on %s port %s, but the keeper's settings have changed", address, port)
}

// checkStore and the next five functions return the remedies of the refusals below them.
func checkStore() event.Action { return event.Action{Do: event.CheckStoreAdvice} }

func restoreClusterData(which string) event.Action {
	return lastResort("restore the "+which, event.RestoreCommand)
}

func adoptData(keeper string) event.Action {
	return lastResort("create a cluster from the data of this keeper", event.AdoptCommand(keeper))
}

func reinit(keeper string) event.Action {
	return lastResort("replace its data with a new base backup, once another keeper has the master",
		"stolonctl reinit "+keeper)
}

func moveDataAway(dataDir string) event.Action {
	return event.Action{Do: "move " + dataDir + "/postgres away, if this keeper is to join the cluster as it is"}
}

func lastResort(do, command string) event.Action {
	return event.Action{Do: do, Command: command, LastResort: true}
}

func duplicateUID() Reason {
	return Because("another keeper process runs with our uid: every keeper needs its own; " +
		"or the store was restored from an older state")
}

func storeOlder(stored int64, db string, applied int64) Reason {
	return Because("the store holds generation %d of db %s, but generation %d is already applied: "+
		"was the store restored from a backup?", stored, db, applied).
		with(checkStore(), restoreClusterData("newest cluster data"))
}

func primaryNewer(timeline uint64, master string, masterTimeline uint64, keeper string) Reason {
	return Because("the local primary, on timeline %d, is newer than the master that the store names (%s, "+
		"timeline %d): was the store restored or swapped? It is left running, but no client is forwarded to it",
		timeline, master, masterTimeline).
		with(checkStore(), restoreClusterData("newest cluster data"), adoptData(keeper))
}

func dataMissing(db, keeper string) Reason {
	return Because("the data directory of db %s is missing or incomplete", db).
		with(event.Action{Do: "mount its disk"}, reinit(keeper))
}

func dataBehind(db, keeper string) Reason {
	return Because("the data of db %s ends before what it had reported: its disk was swapped or restored", db).
		with(event.Action{Do: "mount the right disk"}, reinit(keeper))
}

// ReplayEndsEarly returns the reason why an instance that can't replay all of its WAL is not promoted.
func ReplayEndsEarly(replayed wal.LSN, replayedTimeline uint64, end wal.LSN, timeline uint64, keeper string) Reason {
	const repair = "copy the missing or damaged segment into pg_wal from another keeper or the archive, " +
		"and restart the keeper"
	const giveUp = "move the later segments out of pg_wal, and continue without their commits"
	return Because("a promotion would lose commits: replay ends at %s on timeline %d, "+
		"but the data had WAL up to %s on timeline %d", replayed, replayedTimeline, end, timeline).
		with(event.Action{Do: repair}, lastResort(giveUp, event.AdoptCommand(keeper)))
}

func dataAhead(timeline uint64, position wal.LSN, followed, dataDir string) Reason {
	return Because("the local data (timeline %d, at least %s) is ahead of %s, whose base backup would replace it: "+
		"was the store restored or swapped?", timeline, position, followed).
		with(moveDataAway(dataDir))
}

func dataSwapped(found, assigned, keeper string) Reason {
	const replace = "give this keeper a new base backup, once another keeper has the master"
	return Because("the data directory belongs to db %q, not to the assigned db %s: "+
		"it was lost or swapped, or the store was restored", found, assigned).
		with(event.Action{Do: "mount the right disk"},
			lastResort(replace, "stolonctl removekeeper "+keeper), restoreClusterData("newest cluster data"))
}

func storeSwapped(found, assigned, owner, cluster, keeper string) Reason {
	return Because("the data directory belongs to db %q of %s, not to the assigned db %s, "+
		"and the store holds cluster %s: was the store swapped?", found, owner, assigned, cluster).
		with(checkStore(), restoreClusterData("cluster data that belongs to this data"), adoptData(keeper))
}

func initOverForeignData(owner, cluster, keeper, dataDir string) Reason {
	startOver := lastResort("start with an empty database, move "+dataDir+"/postgres away or run", "stolonctl init")
	return Because("the local data belongs to %s, not to the new cluster %s: was the store wiped or swapped? "+
		"The data is left untouched", owner, cluster).
		with(checkStore(), restoreClusterData("cluster data that belongs to this data"), adoptData(keeper), startOver)
}

func resyncOverForeignData(owner, cluster, followed, keeper, dataDir string) Reason {
	adopt := lastResort("replace the cluster with the data of this keeper, if that was the last master",
		event.AdoptCommand(keeper))
	return Because("the local data belongs to %s, not to cluster %s, whose data on %s would replace it: "+
		"is it another server's, or was the store wiped or swapped? The data is left untouched", owner, cluster, followed).
		with(moveDataAway(dataDir), checkStore(), restoreClusterData("cluster data that belongs to this data"), adopt)
}

func walWasReset(keeper string, isMaster, hasRun bool) Reason {
	const reset = "the WAL was reset with pg_resetwal, so the data may lack commits and be inconsistent"
	keep := lastResort("continue with this data, and replace that of the standbys", event.AdoptCommand(keeper))
	switch {
	case !isMaster:
		return Because(reset + "; a new base backup is needed")
	case hasRun:
		choose := event.Action{Do: `resume the cluster if it is paused; "stolonctl status" then shows the choices`}
		return Because(reset+". PostgreSQL has run since, and may have commits that the standbys lack, so none is elected").
			with(choose, keep)
	}
	const failOver = "leave PostgreSQL stopped: a standby takes over, if there is one and the cluster is not paused"
	return Because(reset).with(event.Action{Do: failOver}, keep)
}

func tablespaceIsShared(t postgresql.SharedTablespace) Reason {
	return Because("the tablespace in %s belongs to the instance in %s; a new base backup gives this keeper files "+
		"of its own", t.Location, t.Owner)
}

func noExistingData(dataDir string) Reason {
	startOver := lastResort("initialize the cluster with another spec", event.InitWithSpecCommand)
	return Because(`%s/postgres holds no complete data directory, which initMode "existing" requires`, dataDir).
		with(event.Action{Do: "put the data there"}, startOver)
}

func existingDataCrashed(dataDir string) Reason {
	restore := lastResort(`initialize the cluster from a base backup, with initMode "pitr"`, event.InitWithSpecCommand)
	return Because("%s/postgres ran as a primary and was not shut down cleanly, so it can't follow another one as it is",
		dataDir).with(event.Action{Do: "run pg_rewind on it"}, restore)
}

func restartNeedsSyncStandbys(standbys string) Reason {
	return Because("changed parameters need a restart, which would lock users out until the synchronous standbys "+
		"are back; it is postponed until these are in sync: %s", standbys)
}

func requestNeedsSyncStandbys(standbys string) Reason {
	return Because("the requested restart would lock users out until the synchronous standbys are back; "+
		"it is postponed until these are in sync: %s", standbys)
}

func timelineAmbiguous(followed string, timeline uint64) Reason {
	return Because("not following %s: two instances may each have been promoted to timeline %d, and so have "+
		"different WAL under that number; a new base backup is needed", followed, timeline)
}
