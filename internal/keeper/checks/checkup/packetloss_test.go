package checkup

import "testing"

func TestPacketLossFollowsTheLatestSegments(t *testing.T) {
	var loss packetLoss
	var total TCPSegments
	for _, step := range []struct {
		name        string
		sent, again float64
		want        bool
	}{
		{"a long time without loss", 1e9, 1e3, false},
		{"too few segments", 100, 25, false},
		{"enough of them", 100, 25, true},
		{"a few retransmissions", 1000, 10, false},
	} {
		total = TCPSegments{total.Sent + step.sent, total.Retransmitted + step.again}
		was := loss.isHigh
		if changed := loss.observe(total); loss.isHigh != step.want || changed != (was != step.want) {
			t.Errorf("%s: got %t, changed %t, want %t", step.name, loss.isHigh, changed, step.want)
		}
	}
}
