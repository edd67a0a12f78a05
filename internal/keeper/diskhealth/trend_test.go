package diskhealth

import (
	"testing"
	"time"

	"stolon/internal/mono"
)

func TestFullIn(t *testing.T) {
	const gb = uint64(1e9)
	linear := func(minute uint64) uint64 { return (100 - minute) * gb }
	tests := map[string]struct {
		duration time.Duration
		free     func(minute uint64) uint64
		want     time.Duration
	}{
		"1 GB a minute":     {time.Hour, linear, 40 * time.Minute},
		"in the last hour":  {2 * time.Hour, func(m uint64) uint64 { return (200 - max(m, 60)) * gb }, 80 * time.Minute},
		"one step":          {2 * time.Hour, func(m uint64) uint64 { return (200 - 100*min(m/61, 1)) * gb }, time.Hour},
		"shortest window":   {minWindow, linear, 80 * time.Minute},
		"window too short":  {minWindow - time.Minute, linear, 0},
		"no samples":        {-1, nil, 0},
		"constant usage":    {time.Hour, func(uint64) uint64 { return 100 * gb }, 0},
		"decreasing usage":  {time.Hour, func(m uint64) uint64 { return (100 + m) * gb }, 0},
		"longest forecast":  {time.Hour, func(m uint64) uint64 { return 100*24*60 + 60 - m }, 100 * 24 * time.Hour},
		"forecast too long": {time.Hour, func(m uint64) uint64 { return 100*gb - m }, 0},
		"just became full":  {time.Hour, func(m uint64) uint64 { return (60 - m) * gb }, time.Second},
		"always full":       {time.Hour, func(uint64) uint64 { return 0 }, 0},
	}
	for name, tt := range tests {
		var trend Trend
		for at := time.Duration(0); at <= tt.duration; at += 5 * time.Second { // as often as disks are measured
			trend = trend.Next(mono.Time(at), tt.free(uint64(at/time.Minute)))
		}
		if got := trend.FullIn(); got != tt.want {
			t.Errorf("%s: FullIn = %s, want %s", name, got, tt.want)
		}
		if got := len(trend.samples); got > 61 {
			t.Errorf("%s: %d samples are kept, want at most 61", name, got)
		}
	}
}
