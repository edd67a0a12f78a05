package status

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// diskProblems returns a problem for each degraded disk.
func diskProblems(in Input) []event.Problem {
	var problems []event.Problem
	master := in.Data.Master()
	for _, uid := range cluster.SortedKeys(in.Keepers) {
		for _, disk := range in.Keepers[uid].DegradedDisks {
			p, known := diskProblem(in, uid, disk)
			if !known {
				continue
			}
			if master != nil && master.Spec.KeeperUID == uid {
				p.Remedy = append(p.Remedy, moveMaster(uid, disk.State))
			}
			problems = append(problems, p)
		}
	}
	return problems
}

// diskProblem returns false for a state that a later version has added.
func diskProblem(in Input, keeper string, disk cluster.DegradedDisk) (event.Problem, bool) {
	settings := in.Data.Cluster.Spec.Settings()
	switch disk.State {
	case cluster.DiskStalled:
		return event.DiskFails.Problem(keeper, disk.Path, "hangs: writes never return"), true
	case cluster.DiskFailing:
		return event.DiskFails.Problem(keeper, disk.Path, "fails: it refuses writes"), true
	case cluster.DiskFull:
		showUsage := event.Action{Do: "see what uses the space on its machine", Command: "du -xh --max-depth=2 " + disk.Path}
		return event.DiskNearlyFull.Problem(keeper, disk.Path, settings.MinFreeDiskSpace).With(showUsage), true
	}
	return event.Problem{}, false
}

// moveMaster returns how to move the master off a degraded disk. A switchover needs a clean shutdown,
// which is impossible if the disk hangs or fails.
func moveMaster(keeper string, state cluster.DiskState) event.Action {
	if state == cluster.DiskStalled || state == cluster.DiskFailing {
		return event.Action{Do: "replace the master", Command: "stolonctl failkeeper " + keeper}
	}
	return event.Action{Do: "move the master to another keeper", Command: "stolonctl switchover"}
}
