package reconcile

import "stolon/internal/cluster"

// A disk is degraded after badMeasures in a row, and well again after goodMeasures: one that
// is slow now and then is told once, and no sentinel moves the master to and fro.
const badMeasures, goodMeasures = 3, 12

// Disk is what is known of a disk from all its measures.
type Disk struct {
	State     cluster.DiskState
	bad, good int
}

// Next returns what is known of the disk after another measure, which has found it so; "" is
// well. A write that doesn't return says enough by itself, as it has lasted long.
func (d Disk) Next(found cluster.DiskState) Disk {
	if found == "" {
		d.bad, d.good = 0, d.good+1
		switch {
		case d.good >= goodMeasures:
			d.State = ""
		case d.State == cluster.DiskStalled:
			d.State = cluster.DiskSlow // that write has returned
		}
		return d
	}
	d.bad, d.good = d.bad+1, 0
	if d.bad >= badMeasures || d.State != "" || found == cluster.DiskStalled {
		d.State = found
	}
	return d
}

// JudgeVolume returns what one measure says of a disk that took the write.
func JudgeVolume(v cluster.Volume, set cluster.Settings) cluster.DiskState {
	fsync, free := set.MaxFsyncLatency.Duration, set.MinFreeDiskSpace
	switch {
	case v.Free < v.Total/100*uint64(free):
		return cluster.DiskFull
	case fsync != 0 && v.Fsync > fsync:
		return cluster.DiskSlow
	}
	return ""
}
