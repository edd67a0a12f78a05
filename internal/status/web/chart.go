package web

import (
	"time"

	"stolon/internal/status"
)

const (
	// maxBars is the number of changes of master that the page shows.
	maxBars = 8
	// chartWidth is the width of the longest outage, in the units of the SVG's view box.
	chartWidth = 100
	// minPhaseWidth keeps a short phase visible.
	minPhaseWidth = 1.5
)

// changeBar is a change of master, drawn as a bar with one segment per phase.
type changeBar struct {
	status.MasterChange

	// The durations of the phases, and their sum. They are "" if unknown.
	ElectionTime, PromotionTime, SynchronizationTime, OutageTime string
	// The positions at which the phases end. All bars have the same scale. They are 0 if unknown.
	ElectionEnd, PromotionEnd, End float64
}

// chart returns the bars for the latest changes of master. It leaves out changes whose start is no
// longer in the history, and those that another change superseded before clients had a master.
func chart(changes []status.MasterChange) []changeBar {
	var bars []changeBar
	var longest time.Duration
	for i, c := range changes {
		superseded := c.Routed == nil && i > 0
		if c.Fenced == nil || superseded || len(bars) == maxBars {
			continue
		}

		bars = append(bars, changeBar{
			MasterChange:        c,
			ElectionTime:        formatPhase(c.Election()),
			PromotionTime:       formatPhase(c.Promotion()),
			SynchronizationTime: formatPhase(c.Synchronization()),
			OutageTime:          formatPhase(c.Outage()),
		})
		outage, _ := c.Outage()
		longest = max(longest, outage)
	}

	for i := range bars {
		bars[i].scale(longest)
	}
	return bars
}

// scale sets the positions, so that an outage of the given duration has the full width.
func (b *changeBar) scale(longest time.Duration) {
	outage, known := b.Outage()
	if !known || outage <= 0 {
		return
	}
	election, _ := b.Election()
	synchronization, _ := b.Synchronization()

	b.End = max(2*minPhaseWidth, chartWidth*float64(outage)/float64(longest))
	b.PromotionEnd = max(2*minPhaseWidth, b.End*(1-float64(synchronization)/float64(outage)))
	b.ElectionEnd = min(max(minPhaseWidth, b.End*float64(election)/float64(outage)), b.PromotionEnd-minPhaseWidth)
}

func formatPhase(d time.Duration, known bool) string {
	if !known {
		return ""
	}
	return d.Round(10 * time.Millisecond).String()
}
