package status

import (
	"fmt"

	"stolon/internal/event"
)

// archiveProblems returns the reasons why a restore to the latest state may end early.
func archiveProblems(b *builder) []event.Problem {
	var problems []event.Problem
	for _, k := range b.report.Keepers {
		cannotRejoin := k.IsAbsent() || b.Data.DBOf(k.UID) == nil
		if cannotRejoin && b.settings.ArchiveMode() == "on" && b.isFormerMaster(k) {
			problems = append(problems, event.ArchiveGap.Problem(k.UID))
		}

		archive := b.Keepers[k.UID].Archive
		if archive.Backlog == 0 {
			continue
		}
		files := fmt.Sprint(archive.Backlog, " WAL ", plural(archive.Backlog, "file", "files"))
		text := fmt.Sprintf("Keeper %s has yet to archive %s of a former master. Until then, a restore may end early.",
			k.UID, files)
		if archive.Failure == "" {
			problems = append(problems, event.NewProblem(event.ArchiveBacklog, text))
			continue
		}
		text += fmt.Sprintf(" Its last attempt failed (%s).", archive.Failure)
		problems = append(problems, event.NewProblem(event.ArchiveBacklog, text, k.readLog()))
	}
	return problems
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
	return replaced && k.UID != b.report.Master
}
