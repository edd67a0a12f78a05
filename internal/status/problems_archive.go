package status

import (
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// archiveProblems returns the reasons why a restore to the latest state would end early.
func archiveProblems(b *builder) []event.Problem {
	var problems []event.Problem
	spooled := 0
	for _, k := range b.report.presentKeepers() {
		archive := b.Keepers[k.UID].Archive
		spooled += archive.Spooled
		problems = append(problems, archiveBacklog(k, archive)...)
	}

	master, ok := b.report.masterKeeper()
	archive := b.Keepers[master.UID].Archive
	if !ok || master.IsAbsent() || archive.Missing <= spooled {
		return problems
	}
	if !archive.Stalled {
		text := fmt.Sprintf("The archive still lacks %s of a former master.", walFiles(archive.Missing))
		return append(problems, event.NewProblem(event.ArchiveBacklog, text))
	}
	lost := archive.Missing - spooled
	return append(problems, event.ArchiveGap.Problem(walFiles(archive.Missing), archive.FirstMissing, lost))
}

// archiveBacklog reports the WAL that a keeper holds and has not archived.
func archiveBacklog(k Keeper, archive cluster.ArchiveStatus) []event.Problem {
	var problems []event.Problem
	add := func(text string, remedy ...event.Action) {
		problems = append(problems, event.NewProblem(event.ArchiveBacklog, text, remedy...))
	}

	switch {
	case archive.Spooled > 0 && archive.Failure != "":
		add(fmt.Sprintf("Keeper %s can't archive %s of a former master (%s). Until it can, a restore may end early.",
			k.UID, walFiles(archive.Spooled), archive.Failure), k.readLog())
	case archive.Spooled > 0:
		add(fmt.Sprintf("Keeper %s is archiving %s of a former master. Until it is done, a restore may end early.",
			k.UID, walFiles(archive.Spooled)))
	}
	if archive.SpoolFull {
		add(fmt.Sprintf("Keeper %s has no room to spool more unarchived WAL. "+
			"If the master is lost now, the archive may keep a gap.", k.UID),
			event.Action{Do: "repair archiving, or free space on its disk"})
	}
	return problems
}

func walFiles(n int) string { return fmt.Sprint(n, " WAL ", plural(n, "file", "files")) }
