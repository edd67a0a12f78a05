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

// slowStandby reports a standby that delays commits, or that was replaced for that and is still slow. Other checks
// report a standby that confirms nothing.
func slowStandby(b *builder, k Keeper) []event.Problem {
	if k.Role != Standby {
		return nil
	}
	master, _ := b.report.masterKeeper()
	report, uid := b.reportOf(master), b.Data.DBOf(k.UID).UID
	latency := report.Latencies[uid]
	if !latency.IsSlow() || latency.Mean < minReportedLatency || report.Stages.Flush(uid).State == cluster.Stalled {
		return nil
	}

	var effect string
	switch {
	case slices.Contains(b.master.Spec.SynchronousStandbys, uid):
		effect = "and every commit waits for it"
	case latency.Replaced:
		effect = "and is no longer a synchronous standby"
	default:
		return nil
	}
	p := event.StandbySlow.Problem(k.UID, latency.Mean.Round(time.Millisecond).String(), effect)
	if isUsual(latency) {
		p.Severity = event.Note
	}
	return []event.Problem{p}
}

// allStandbysSlow reports that several standbys are slower than they used to be, and none is fast. What they have in
// common is the master. A switchover leaves the master's network behind, but its load would move to the successor.
func allStandbysSlow(b *builder) []event.Problem {
	master, _ := b.report.masterKeeper()
	report := b.reportOf(master)

	var links []linkState
	var longest time.Duration
	anyStalled := false
	for _, k := range b.report.Keepers {
		if k.Role != Standby || !k.IsServing() {
			continue
		}
		uid := b.Data.DBOf(k.UID).UID
		latency, link := report.Latencies[uid], judgeLink(report.Traffic[uid], report.Latencies[uid])
		hasSlowedDown := latency.Mean >= minReportedLatency && !isUsual(latency)
		// A standby for which no commit waits may hardly be delayed by lost packets, because later ones reveal the loss.
		if !hasSlowedDown && link != linkLoses {
			return nil
		}
		links = append(links, link)
		anyStalled = anyStalled || report.Stages.Flush(uid).Idle >= minReportedFlushStall
		if hasSlowedDown && latency.IsSlow() {
			longest = max(longest, latency.Mean)
		}
	}
	if len(links) < 2 || longest == 0 {
		return nil
	}

	text := fmt.Sprintf("All standbys are slow, and take up to %s to confirm WAL. ", longest.Round(time.Millisecond))
	checkNetwork := master.onHost("check the network interface, its cable and its switch port")
	checkLoad := master.onHost("see what uses the processors, the disk and the network, and reduce that load,")
	all := func(states ...linkState) bool {
		return !slices.ContainsFunc(links, func(l linkState) bool { return !slices.Contains(states, l) })
	}

	var remedy []event.Action
	switch {
	case all(linkLoses, linkDelays, linkSilent) && !all(linkSilent): // a switchover needs some packets to arrive
		text += fmt.Sprintf("Packets to each of them are lost or delayed, so the likely cause is the network of the "+
			"master %s.", master.UID)
		remedy = append(b.moveMaster(), checkNetwork)
	case anyStalled: // load doesn't stop a standby altogether, and stalledStages reports it
		return nil
	case all(linkWorks):
		text += fmt.Sprintf("The network delivers its packets, so the likely cause is the load of the master %s, which "+
			"would move with a switchover.", master.UID)
		remedy = []event.Action{checkLoad, {Do: "if the master is not busy, check the standbys' disks and processors"}}
	default:
		text += fmt.Sprintf("The likely cause is the master %s, either its network or its load.", master.UID)
		remedy = []event.Action{checkLoad, checkNetwork}
	}

	p := event.NewProblem(event.StandbySlow, text)
	p.Remedy = remedy // the catalog's is for a single standby
	return []event.Problem{p}
}

// isUsual reports whether a standby has never been much faster. It may then be distant on purpose.
func isUsual(l cluster.Latency) bool { return l.Mean < cluster.SlowFactor*l.Best }

// linkState is what the traffic on a standby's connection shows about the network.
type linkState int

const (
	linkUnknown linkState = iota // there is too little traffic to tell, or so much that it may congest the network
	linkWorks
	linkLoses
	linkDelays
	linkSilent // nothing is acknowledged, although TCP retransmits
)

const (
	// A connection loses packets if Traffic.Lost is at least minLost, and lossPercent of its sent segments. TCP also
	// retransmits a few segments if an acknowledgement is merely late.
	minLost     = 3
	lossPercent = 3
	// minSlowRoundTrip is longer than the 40 ms for which a receiver may delay an acknowledgement.
	minSlowRoundTrip = 50 * time.Millisecond
	// minCongestingRate is the rate, in bytes per second, from which the WAL itself may cause losses and delays.
	minCongestingRate = 1e6
)

func judgeLink(t cluster.Traffic, l cluster.Latency) linkState {
	loses := t.Lost >= minLost && 100*uint64(t.Lost) >= lossPercent*uint64(t.Segments)
	delays := t.RoundTrip >= minSlowRoundTrip && 2*t.RoundTrip >= l.Mean
	mayCongest := float64(t.Bytes) >= minCongestingRate*t.Duration.Seconds()
	mayLose := t.Lost > 0 && lossPercent*t.Segments < 100*minLost

	switch {
	case t.Lost > 0 && t.Bytes == 0:
		return linkSilent
	case (loses || delays) && mayCongest:
		return linkUnknown
	case loses:
		return linkLoses
	case delays:
		return linkDelays
	case t.Segments == 0, mayLose:
		return linkUnknown
	}
	return linkWorks
}
