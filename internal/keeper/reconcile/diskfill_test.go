package reconcile

import (
	"testing"
	"time"
)

func TestADiskThatFillsUp(t *testing.T) {
	const gigabyte = uint64(1e9)
	for name, tt := range map[string]struct {
		lasts time.Duration
		free  func(minute uint64) uint64
		want  time.Duration
	}{
		"by 1 GB a minute, with 40 GB left": {time.Hour, func(m uint64) uint64 { return (100 - m) * gigabyte }, 40 * time.Minute},
		"only in the last hour":             {2 * time.Hour, func(m uint64) uint64 { return (200 - max(m, 60)) * gigabyte }, 80 * time.Minute},
		"by a leap an hour ago":             {2 * time.Hour, func(m uint64) uint64 { return (200 - 100*min(m/61, 1)) * gigabyte }, time.Hour},
		"for long enough to tell":           {fillLeast, func(m uint64) uint64 { return (100 - m) * gigabyte }, 80 * time.Minute},
		"for too short a time to tell":      {fillLeast - time.Minute, func(m uint64) uint64 { return (100 - m) * gigabyte }, 0},
		"and was not measured yet":          {-1, nil, 0},
		"not at all":                        {time.Hour, func(uint64) uint64 { return 100 * gigabyte }, 0},
		"the other way":                     {time.Hour, func(m uint64) uint64 { return (100 + m) * gigabyte }, 0},
		"in 100 days":                       {time.Hour, func(m uint64) uint64 { return 100*24*60 + 60 - m }, 100 * 24 * time.Hour},
		"in a thousand years":               {time.Hour, func(m uint64) uint64 { return 100*gigabyte - m }, 0},
		"just now":                          {time.Hour, func(m uint64) uint64 { return (60 - m) * gigabyte }, time.Second},
		"no more, as it is full":            {time.Hour, func(uint64) uint64 { return 0 }, 0},
	} {
		var f DiskFill
		for at := time.Duration(0); at <= tt.lasts; at += 5 * time.Second { // as often as disks are measured
			f = f.Next(at, tt.free(uint64(at/time.Minute)))
		}
		if got := f.FullIn(); got != tt.want {
			t.Errorf("%s: full in %s, want %s", name, got, tt.want)
		}
		if got := len(f.samples); got > 61 {
			t.Errorf("%s: %d samples are kept", name, got)
		}
	}
}
