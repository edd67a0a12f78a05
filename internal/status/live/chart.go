package live

import (
	"time"

	"stolon/internal/cluster"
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
	cluster.MasterChange
	// The positions at which the phases end. All bars have the same scale. They are 0 until the outage has ended.
	DetectionEnd, ElectionEnd, PromotionEnd, End float64
	// Detection is the DetectionTime, which is only an upper bound unless it IsCertain.
	Detection time.Duration
	IsCertain bool
}

// Duration returns for how long clients could not commit.
func (b changeBar) Duration() string { return b.DescribeOutage(10 * time.Millisecond) }

// chart returns the bars for the latest changes of master.
func chart(changes []cluster.MasterChange) []changeBar {
	changes = changes[:min(len(changes), maxBars)]
	var longest time.Duration
	for _, c := range changes {
		detection, _ := c.DetectionTime()
		longest = max(longest, detection+c.Outage())
	}
	width := func(d time.Duration) float64 { return chartWidth * float64(d) / float64(longest) }

	var bars []changeBar
	for _, c := range changes {
		bar := changeBar{MasterChange: c}
		bar.Detection, bar.IsCertain = c.DetectionTime()
		if c.Outage() > 0 {
			endOf := func(sinceFence time.Duration) float64 { return width(bar.Detection + sinceFence) }
			bar.DetectionEnd = endOf(0)
			bar.ElectionEnd = max(bar.DetectionEnd+minPhaseWidth, endOf(c.ElectionTime()))
			bar.PromotionEnd = max(bar.ElectionEnd+minPhaseWidth, endOf(c.ElectionTime()+c.PromotionTime()))
			bar.End = max(bar.PromotionEnd, endOf(c.Outage()))
		}
		bars = append(bars, bar)
	}
	return bars
}
