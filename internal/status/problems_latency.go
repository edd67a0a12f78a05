package status

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// minReportedLatency is the latency from which a slow standby is a problem.
const minReportedLatency = 50 * time.Millisecond

// latencyOf returns what the master has measured of the standby of that keeper.
func (b *builder) latencyOf(k Keeper) (latency cluster.Latency, flush cluster.Stage) {
	master, _ := b.status.masterKeeper()
	report, uid := b.reportOf(master), b.Data.DBOf(k.UID).UID
	return report.Latencies[uid], report.Stages.Flush(uid)
}

// slowStandby reports a standby that delays commits, or that was replaced for that and is still slow. Other checks
// report a standby that confirms nothing.
func slowStandby(b *builder, k Keeper) []event.Problem {
	if k.Role != Standby {
		return nil
	}
	latency, flush := b.latencyOf(k)
	if !latency.IsSlow() || latency.Mean < minReportedLatency || flush.State == cluster.Stalled {
		return nil
	}

	var effect string
	switch {
	case slices.Contains(b.master.Spec.SynchronousStandbys, b.Data.DBOf(k.UID).UID):
		effect = "and every commit waits for it"
	case latency.Replaced:
		effect = "and is no longer a synchronous standby"
	default:
		return nil
	}

	check := event.Action{Do: "check its disk, its load, and the network between it and the master"}
	p := event.StandbySlow.Problem(k.UID, latency.Mean.Round(time.Millisecond).String(), effect).With(check)
	if isUsual(latency) {
		p.Severity = event.Note
	}
	return []event.Problem{p}
}

// allStandbysSlow reports that several standbys are slower than they used to be, and none is fast. What they have in
// common is the master. A switchover leaves its network behind, but its load would move to the successor. So it is
// offered only if packets are lost.
func allStandbysSlow(b *builder) []event.Problem {
	var means []time.Duration
	var anyLasting bool
	for _, k := range b.status.Keepers {
		if k.Role != Standby || !k.IsServing() {
			continue
		}
		latency, flush := b.latencyOf(k)
		hasSlowedDown := latency.Mean >= minReportedLatency && !isUsual(latency)
		if !hasSlowedDown || flush.Idle >= minReportedFlushStall { // stalledStages reports the latter
			return nil
		}
		means = append(means, latency.Mean)
		anyLasting = anyLasting || latency.IsSlow()
	}
	if len(means) < 2 || !anyLasting {
		return nil
	}

	master, _ := b.status.masterKeeper()
	text := fmt.Sprintf("All standbys are slow, and take up to %s to confirm WAL. The likely cause is the master %s, ",
		slices.Max(means).Round(time.Millisecond), master.UID)
	checkNetwork := master.onHost("check the network interface, its cable and its switch port")
	if checkup := b.Keepers[master.UID].Checkup; checkup == nil || !checkup.LosesPackets {
		reduceLoad := master.onHost("see what uses the processors, the disk and the network, and reduce that load,")
		return []event.Problem{event.NewProblem(event.StandbySlow, text+"either its load or its network.",
			reduceLoad, checkNetwork)}
	}

	text += "whose network loses packets."
	remedy := []event.Action{checkNetwork}
	for _, move := range b.moveMaster() {
		move.Do += ", if its network is at fault"
		remedy = append(remedy, move)
	}
	// A switchover is rolled back unless the master delivers its last WAL in time, which heavy loss prevents.
	remedy = append(remedy, b.failMaster("replace the master, if that is refused or rolled back")...)
	return []event.Problem{event.NewProblem(event.StandbySlow, text, remedy...)}
}

// isUsual reports whether a standby has never been much faster. It may then be distant on purpose.
func isUsual(l cluster.Latency) bool { return l.Mean < cluster.SlowFactor*l.Best }
