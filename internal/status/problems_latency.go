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

// standbyLink is what the master has measured of one standby and of the connection to it.
type standbyLink struct {
	latency cluster.Latency
	traffic cluster.Traffic
	flush   cluster.Stage
	state   linkState
}

func (b *builder) linkTo(dbUID string) standbyLink {
	master, _ := b.status.masterKeeper()
	report := b.reportOf(master)
	l := standbyLink{latency: report.Latencies[dbUID], traffic: report.Traffic[dbUID], flush: report.Stages.Flush(dbUID)}
	l.state = judgeLink(l.traffic, l.latency)
	return l
}

// suffersLoss reports whether the connection loses packets, and the standby is delayed. The delay need not be lasting:
// with heavy loss, clients hardly reach the master, so it takes long to collect the measurements for that.
func (l standbyLink) suffersLoss() bool {
	return l.state == linkLoses && l.traffic.Lost >= minLost && isDelayed(l.latency)
}

// slowStandby reports a standby that delays commits, or that was replaced for that and is still slow. Other checks
// report a standby that confirms nothing, unless lost packets explain that.
func slowStandby(b *builder, k Keeper) []event.Problem {
	if k.Role != Standby {
		return nil
	}
	uid := b.Data.DBOf(k.UID).UID
	link := b.linkTo(uid)
	latency := link.latency
	isSlow := latency.IsSlow() && latency.Mean >= minReportedLatency && link.flush.State != cluster.Stalled
	if !isSlow && !link.suffersLoss() {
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

	mean := latency.Mean.Round(time.Millisecond).String()
	if link.suffersLoss() {
		master, _ := b.status.masterKeeper()
		cause := " Packets are lost between its machine and that of the master " + master.UID +
			", and either may be at fault."
		p := event.StandbySlow.Problem(k.UID, mean, effect, cause)
		return []event.Problem{p.With(master.checkNetwork(), k.onHost("check the same"))}
	}

	check := event.Action{Do: "check its disk, its load, and the network between it and the master"}
	p := event.StandbySlow.Problem(k.UID, mean, effect, "").With(check)
	if isUsual(latency) {
		p.Severity = event.Note
	}
	return []event.Problem{p}
}

// commonCause says why several standbys are slower than they used to be, and none is fast. What they have in common is
// the master.
type commonCause int

const (
	noCommonCause commonCause = iota
	masterNetwork
	masterLoad
	masterNetworkOrLoad
)

// findCommonCause also returns the latency of the slowest standby.
func (b *builder) findCommonCause() (cause commonCause, longest time.Duration) {
	var states []linkState
	var lost uint32
	var anyLasting, anyStalled bool
	for _, k := range b.status.Keepers {
		if k.Role != Standby || !k.IsServing() {
			continue
		}
		link := b.linkTo(b.Data.DBOf(k.UID).UID)
		hasSlowedDown := link.latency.Mean >= minReportedLatency && !isUsual(link.latency)
		// A standby for which no commit waits may hardly be delayed by lost packets, because later ones reveal the loss.
		if !hasSlowedDown && link.state != linkLoses {
			return noCommonCause, 0
		}
		states = append(states, link.state)
		lost += link.traffic.Lost
		anyLasting = anyLasting || (hasSlowedDown && link.latency.IsSlow())
		anyStalled = anyStalled || link.flush.Idle >= minReportedFlushStall
		if isDelayed(link.latency) {
			longest = max(longest, link.latency.Mean)
		}
	}
	all := func(wanted ...linkState) bool {
		return !slices.ContainsFunc(states, func(s linkState) bool { return !slices.Contains(wanted, s) })
	}

	switch {
	case len(states) < 2, longest == 0:
		return noCommonCause, 0
	case all(linkLoses) && lost >= minLost: // as in suffersLoss, the delay need not be lasting
		return masterNetwork, longest
	case !anyLasting:
		return noCommonCause, 0
	case all(linkLoses, linkDelays, linkSilent) && !all(linkSilent): // a switchover needs some packets to arrive
		return masterNetwork, longest
	case anyStalled: // load doesn't stop a standby altogether, and stalledStages reports it
		return noCommonCause, 0
	case all(linkWorks):
		return masterLoad, longest
	}
	return masterNetworkOrLoad, longest
}

// waitsForNetwork reports whether the commit stage waits for a standby because packets are lost or delayed. Either
// allStandbysSlow or slowStandby then reports that.
func (b *builder) waitsForNetwork(commits cluster.Stage) bool {
	cause, _ := b.findCommonCause()
	return commits.Cause == cluster.WaitsForStandby && (cause == masterNetwork || b.linkTo(commits.DB).suffersLoss())
}

// allStandbysSlow reports the commonCause. A switchover leaves the master's network behind, but its load would move to
// the successor.
func allStandbysSlow(b *builder) []event.Problem {
	cause, longest := b.findCommonCause()
	master, _ := b.status.masterKeeper()
	text := fmt.Sprintf("All standbys are slow, and take up to %s to confirm WAL. ", longest.Round(time.Millisecond))
	checkLoad := master.onHost("see what uses the processors, the disk and the network, and reduce that load,")

	var remedy []event.Action
	switch cause {
	case noCommonCause:
		return nil
	case masterNetwork:
		text += fmt.Sprintf("Packets to each of them are lost or delayed, so the likely cause is the network of the "+
			"master %s.", master.UID)
		// A switchover is rolled back unless the master delivers its last WAL in time, which heavy loss prevents.
		force := b.failMaster("replace the master, if a switchover is refused or rolled back")
		remedy = slices.Concat(b.moveMaster(), force, []event.Action{master.checkNetwork()})
	case masterLoad:
		text += fmt.Sprintf("The network delivers its packets, so the likely cause is the load of the master %s, which "+
			"would move with a switchover.", master.UID)
		remedy = []event.Action{checkLoad, {Do: "if the master is not busy, check the standbys' disks and processors"}}
	case masterNetworkOrLoad:
		text += fmt.Sprintf("The likely cause is the master %s, either its network or its load.", master.UID)
		remedy = []event.Action{checkLoad, master.checkNetwork()}
	}

	return []event.Problem{event.NewProblem(event.StandbySlow, text, remedy...)}
}

func (k Keeper) checkNetwork() event.Action {
	return k.onHost("check the network interface, its cable and its switch port")
}

// isDelayed reports whether a standby has recently been much slower than it can be, even if only once.
func isDelayed(l cluster.Latency) bool { return l.Mean >= cluster.MinSlowLatency && !isUsual(l) }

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
	// With heavy loss TCP sends only a few segments, at growing intervals. So fewer than minLost count too if they are
	// heavyLossPercent of the segments, and the standby was delayed.
	heavyLossPercent = 10
	// minSlowRoundTrip is longer than the 40 ms for which a receiver may delay an acknowledgement.
	minSlowRoundTrip = 50 * time.Millisecond
	// minCongestingRate is the rate, in bytes per second, from which the WAL itself may cause losses and delays.
	minCongestingRate = 1e6
)

func judgeLink(t cluster.Traffic, l cluster.Latency) linkState {
	hasLost := func(percent uint64) bool { return t.Lost > 0 && 100*uint64(t.Lost) >= percent*uint64(t.Segments) }
	loses := (t.Lost >= minLost && hasLost(lossPercent)) || (hasLost(heavyLossPercent) && isDelayed(l))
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
