package status

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// diskProblems returns a problem for each degraded disk. It ignores states that a later version has added.
func diskProblems(b *builder) []event.Problem {
	var problems []event.Problem
	for _, uid := range cluster.SortedKeys(b.Keepers) {
		for _, disk := range b.Keepers[uid].DegradedDisks {
			switch disk.State {
			case cluster.DiskHanging:
				problems = append(problems, failedDisk(b, uid, disk.Path, "hangs: writes never return"))
			case cluster.DiskSlow:
				problems = append(problems, slowDisk(b, uid, disk.Path))
			case cluster.DiskFailing:
				problems = append(problems, failedDisk(b, uid, disk.Path, "fails: it refuses writes"))
			case cluster.DiskFull:
				problems = append(problems, fullDisk(b, uid, disk))
			}
		}
	}
	return problems
}

// minFreeInodes is the percentage of a volume's inodes below which that is a problem.
const minFreeInodes = 5

// lackOfInodes reports the keeper's volumes on which PostgreSQL will soon be unable to create files.
func lackOfInodes(b *builder, k Keeper) (problems []event.Problem) {
	for _, v := range valueOrZero(b.Keepers[k.UID].Checkup).Volumes {
		if float64(v.FreeInodes) < float64(v.Inodes)*minFreeInodes/100 {
			find := event.Action{
				Do: "see where the files are on its machine", Command: "du -x --inodes --max-depth=2 " + shellWord(v.Path),
			}
			problems = append(problems, event.InodesRunOut.Problem(k.UID, v.Path, v.FreeInodes, v.Inodes).With(find))
		}
	}
	return problems
}

// failedDisk returns the problem of a disk whose writes fail or hang. For the master, the remedy is a failover, because
// a switchover needs a clean shutdown.
func failedDisk(b *builder, keeper, path, symptom string) event.Problem {
	p := event.DiskFails.Problem(keeper, path, symptom)
	if keeper == b.status.Master {
		p.Remedy = append(p.Remedy, b.failMaster("replace the master")...)
	}
	return p
}

// slowDisk returns the problem of a disk that may be saturated or hang. Only the operator can find out which.
func slowDisk(b *builder, keeper, path string) event.Problem {
	p := event.DiskFails.Problem(keeper, path,
		"is saturated or hangs: a write has not returned yet, and its file system doesn't show which")
	p.Severity = event.Warning
	if keeper == b.status.Master {
		p.Text += fmt.Sprintf(" The master is replaced if it writes no WAL for %s. If you know that the disk hangs, "+
			"\"stolonctl failkeeper\" replaces it sooner.", FormatDuration(b.settings.OverloadTimeout()))
	}
	return p
}

// fullDisk returns the problem of a disk that is nearly full. The remedy offers to move the master only if the
// successor's disks are healthy, and if the cause is not retained WAL, which would fill those disks too.
func fullDisk(b *builder, keeper string, disk cluster.DegradedDisk) event.Problem {
	checkup := valueOrZero(b.Keepers[keeper].Checkup)
	if b.hasSpaceAgain(keeper, disk) {
		p := event.NewProblem(event.DiskNearlyFull, fmt.Sprintf(
			"The disk of keeper %s at %s was nearly full, and counts as healthy again after a minute with enough space.",
			keeper, disk.Path))
		p.Severity = event.Warning
		return p
	}

	p := event.DiskNearlyFull.Problem(keeper, disk.Path, b.settings.MinFreeDiskSpace)
	if cause, remedy := retainedWAL(b, keeper); cause != "" && cluster.WALVolume(checkup.Volumes).Path == disk.Path {
		p.Text += " " + cause
		return p.With(remedy...)
	}

	p = p.With(freeSpace(checkup, disk.Path)...)
	if keeper == b.status.Master && len(b.Keepers[b.status.Failover.Successor].DegradedDisks) == 0 {
		p.Remedy = append(p.Remedy, b.moveMaster()...)
	}
	return p
}

// hasSpaceAgain reports whether the latest measurement of a disk that counts as full has found enough space.
func (b *builder) hasSpaceAgain(keeper string, disk cluster.DegradedDisk) bool {
	return slices.ContainsFunc(valueOrZero(b.Keepers[keeper].Checkup).Volumes, func(v cluster.Volume) bool {
		isWritable := v.Fsync > 0 // a quota may be exhausted although the file system has space
		return v.Path == disk.Path && isWritable && !v.IsFull(uint64(b.settings.MinFreeDiskSpace))
	})
}

// lacksSpace reports whether one of the keeper's disks is full, or nearly so. A disk counts as degraded only after
// several measurements, and PostgreSQL fails sooner, so the latest measurement and the keeper's errors count too.
func (b *builder) lacksSpace(k Keeper) bool {
	info := b.Keepers[k.UID]
	minFreePercent := max(uint64(b.settings.MinFreeDiskSpace), 1)
	isFull := func(v cluster.Volume) bool { return v.IsFull(minFreePercent) }
	staysFull := func(d cluster.DegradedDisk) bool { return d.State == cluster.DiskFull && !b.hasSpaceAgain(k.UID, d) }

	return slices.ContainsFunc(valueOrZero(info.Checkup).Volumes, isFull) ||
		slices.ContainsFunc(info.DegradedDisks, staysFull) ||
		info.HostFault == cluster.HostLacksSpace
}

// makeRoom returns the action for a keeper that lacksSpace.
func (k Keeper) makeRoom() event.Action {
	action := k.onHost("make room")
	action.Do += ": enlarge the full volume, or delete files that are not PostgreSQL's, and none in pg_wal"
	return action
}

// retainedWAL returns a sentence that says why the keeper's instance can't remove its WAL, and the remedy. cause is ""
// if no reason is known.
func retainedWAL(b *builder, keeper string) (cause string, remedy []event.Action) {
	k := b.status.Keeper(keeper)
	if k.UID == "" || k.IsAbsent() {
		return "", nil
	}
	if slots := valueOrZero(b.Keepers[keeper].Checkup).RetainingSlots; len(slots) > 0 {
		_, remedy := explainSlot(b.Data, b.status, k, slots[0])
		return fmt.Sprintf("Replication slot %s retains %s there.", slots[0].Name, FormatBytes(slots[0].Retained)), remedy
	}
	if s, stalled := b.stall(k, cluster.StageArchive); stalled {
		repair := event.Action{Do: "repair the archiving; the next checkpoint then removes that WAL"}
		return fmt.Sprintf("%s of WAL wait there to be archived.", FormatBytes(s.Backlog)), []event.Action{repair}
	}
	return "", nil
}

// freeSpace returns the actions that show what uses the space of a keeper's disk.
func freeSpace(checkup cluster.Checkup, path string) []event.Action {
	remedy := []event.Action{
		{Do: "see what uses the space on its machine", Command: "du -xh --max-depth=2 " + shellWord(path)},
	}

	var setAside uint64
	for _, aside := range checkup.Asides {
		setAside += aside.Size
	}
	if isDataDisk := len(checkup.Volumes) > 0 && checkup.Volumes[0].Path == path; isDataDisk && setAside > 0 {
		remedy = append(remedy, event.Action{
			Do: "list the old data that takes " + FormatBytes(setAside) + " beside it", Command: "stolonctl doctor",
		})
	}
	return remedy
}
