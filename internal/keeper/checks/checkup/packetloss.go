package checkup

import "github.com/prometheus/procfs"

const (
	// minSegments is how many TCP segments one estimate of the loss covers at least.
	minSegments = 200
	// A network loses many packets if one in lossRatio segments is sent again. A lower loss hardly delays commits, and an
	// overloaded peer causes a few retransmissions too.
	lossRatio = 20
)

// TCPSegments has the counters of a network namespace. Sent doesn't include Retransmitted.
type TCPSegments struct{ Sent, Retransmitted float64 }

// ReadTCPSegments returns the counters of the keeper's network namespace, which PostgreSQL shares. They are zero if
// they can't be read.
func ReadTCPSegments() TCPSegments {
	self, err := procfs.Self()
	if err != nil {
		return TCPSegments{}
	}
	snmp, err := self.Snmp()
	if err != nil || snmp.OutSegs == nil || snmp.RetransSegs == nil {
		return TCPSegments{}
	}
	return TCPSegments{Sent: *snmp.OutSegs, Retransmitted: *snmp.RetransSegs}
}

// packetLoss estimates cluster.Checkup.LosesPackets.
type packetLoss struct {
	since  TCPSegments // the counters at the end of the last estimate
	isHigh bool
}

// observe reports whether isHigh has changed.
func (l *packetLoss) observe(now TCPSegments) (changed bool) {
	sent, retransmitted := now.Sent-l.since.Sent, now.Retransmitted-l.since.Retransmitted
	if sent < minSegments {
		return false
	}
	wasHigh := l.isHigh
	*l = packetLoss{since: now, isHigh: lossRatio*retransmitted >= sent}
	return l.isHigh != wasHigh
}
