package status

import (
	"fmt"

	"stolon/internal/event"
)

// archiveProblems reports that the keeper has, or may have, WAL of a former master that the archive lacks. A restore to
// the latest state would end early without that WAL.
func archiveProblems(b *builder, k Keeper) []event.Problem {
	var problems []event.Problem
	cannotRejoin := k.IsAbsent() || b.Data.DBOf(k.UID) == nil
	if cannotRejoin && b.settings.ArchiveMode() == "on" && b.isFormerMaster(k) {
		problems = append(problems, event.ArchiveGap.Problem(k.UID))
	}

	archive := b.Keepers[k.UID].Archive
	if archive.Backlog == 0 {
		return problems
	}
	files := fmt.Sprint(archive.Backlog, " WAL ", plural(archive.Backlog, "file", "files"))
	text := fmt.Sprintf("Keeper %s has yet to archive %s of a former master. Until then, a restore may end early.",
		k.UID, files)
	if archive.Failure == "" {
		return append(problems, event.NewProblem(event.ArchiveBacklog, text))
	}
	text += fmt.Sprintf(" Its last attempt failed (%s).", archive.Failure)
	return append(problems, event.NewProblem(event.ArchiveBacklog, text, k.readLog()))
}

// isFormerMaster reports whether the history shows that the keeper was replaced as master, and has not rejoined since.
func (b *builder) isFormerMaster(k Keeper) bool {
	replaced := false
	for _, e := range b.History {
		if e.Keeper != k.UID {
			continue
		}
		switch e.What {
		case event.MasterFailed, event.OldMasterRemoved:
			replaced = true
		case event.MasterElected, event.StandbyKeptData, event.StandbyRewound, event.StandbyRestored,
			event.StandbyFromBaseBackup:
			replaced = false
		}
	}
	return replaced && k.UID != b.status.Master
}
