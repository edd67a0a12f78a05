package report

import (
	"fmt"
	"slices"
)

// Problems with the WAL archive.
const (
	ArchiveBacklog Code = "archive-backlog" // WAL is not archived yet, but a running keeper has it
	ArchiveGap     Code = "archive-gap"     // WAL is not archived, and no running keeper has it
)

// archiveProblems returns the reasons why a restore to the latest state would end early.
func (r *reader) archiveProblems(rep Report) []Problem {
	var out []Problem
	backlog := func(next []Step, format string, args ...any) {
		out = append(out, Problem{ArchiveBacklog, fmt.Sprintf(format, args...), next})
	}

	running := slices.DeleteFunc(slices.Clone(rep.Keepers), Keeper.Gone)
	spooled := 0
	for _, k := range running {
		status := r.Keepers[k.UID].Archive
		spooled += status.Spooled
		switch {
		case status.Spooled > 0 && status.Failure != "":
			backlog([]Step{readLog(k)}, "Keeper %s can't archive %s of a former master (%s). "+
				"Until it can, a restore may end early.", k.UID, walFiles(status.Spooled), status.Failure)
		case status.Spooled > 0:
			backlog(nil, "Keeper %s is archiving %s of a former master. Until it is done, a restore may end early.",
				k.UID, walFiles(status.Spooled))
		}
		if status.Overdue > 0 {
			backlog([]Step{readLog(k)}, "The master %s has not archived %s: archiving fails or is too slow.",
				k.UID, walFiles(status.Overdue))
		}
		if status.SpoolFull {
			backlog([]Step{{Do: "repair archiving, or free space on its disk"}}, "Keeper %s has no room to spool more "+
				"unarchived WAL. If the master is lost now, the archive may keep a gap.", k.UID)
		}
	}

	for _, k := range running {
		status := r.Keepers[k.UID].Archive
		switch {
		case status.Missing <= spooled || k.UID != rep.Master:
		case !status.Stalled:
			backlog(nil, "The archive still lacks %s of a former master.", walFiles(status.Missing))
		default:
			text := fmt.Sprintf("The archive lacks %s of a former master, beginning with %s. No running keeper has "+
				"%d of them, so a restore ends early.",
				walFiles(status.Missing), status.FirstMissing, status.Missing-spooled)
			out = append(out, Problem{ArchiveGap, text, []Step{
				{Do: "start the former master's keeper, if its disk still exists"},
				{Do: "otherwise take a new base backup of the master"},
			}})
		}
	}
	return out
}

func walFiles(n int) string { return fmt.Sprint(n, " WAL ", plural(n, "file", "files")) }
