package report

import (
	"fmt"

	"stolon/internal/cluster"
)

// Codes of problems with disks.
const (
	DiskHangs Code = "disk-hangs"
	DiskFails Code = "disk-fails"
	DiskFull  Code = "disk-nearly-full"
	DiskSlow  Code = "disk-slow"
)

// diskProblems returns a problem for each degraded disk.
func diskProblems(in In) []Problem {
	var out []Problem
	set := in.Data.Cluster.Spec.Settings()
	fsync, free := set.MaxFsyncLatency.Duration, set.MinFreeDiskSpace
	for _, uid := range cluster.SortedKeys(in.Keepers) {
		for _, d := range in.Keepers[uid].DegradedDisks {
			p := Problem{Remedy: []Step{{"see the kernel's messages about it on its machine", "dmesg"}}}
			switch d.State {
			case cluster.DiskStalled:
				p.Code, p.Text = DiskHangs, "hangs: writes never return"
			case cluster.DiskFailing:
				p.Code, p.Text = DiskFails, "fails: it refuses writes"
			case cluster.DiskFull:
				p.Code, p.Text = DiskFull, fmt.Sprintf("has less than %d %% free. PostgreSQL stops when it is full", free)
				keeper := supervisorsOf(in).resolve(KeeperKind, uid, "")
				p.Remedy = []Step{keeper.Exec("see what uses the space", "du -xh --max-depth=2 "+d.Path)}
			case cluster.DiskSlow:
				p.Code, p.Text = DiskSlow, fmt.Sprintf("is slow: it takes longer than %s to store a block", fsync)
				p.Remedy = []Step{{"see what is using it on its machine", "iostat -x 5"}}
			default:
				continue // a state that a later version has added
			}
			p.Text = fmt.Sprintf("The disk of keeper %s at %s %s.", uid, d.Path, p.Text)
			if master := in.Data.Master(); master != nil && master.Spec.KeeperUID == uid {
				p.Remedy = append(p.Remedy, moveAway(uid, d.State))
			}
			out = append(out, p)
		}
	}
	return out
}

// moveAway returns how to move the master away from a degraded disk. If the disk hangs or fails, the
// master can't shut down normally, so a switchover is impossible.
func moveAway(keeper string, s cluster.DiskState) Step {
	if s == cluster.DiskStalled || s == cluster.DiskFailing {
		return Step{"replace the master", "stolonctl failkeeper " + keeper}
	}
	return Step{"move the master to another keeper", "stolonctl switchover"}
}
