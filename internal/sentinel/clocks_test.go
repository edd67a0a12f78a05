package sentinel

import (
	"maps"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestLeaderPublishesClockOffsets(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		heartbeats []time.Duration // by how much the time in each is ahead when it arrives
		want       time.Duration
	}{
		"a synchronized clock":       {[]time.Duration{0, -s / 2, 0}, 0},
		"a clock that is ahead":      {[]time.Duration{3 * s, 3 * s, 3 * s}, 3 * s},
		"a clock that is behind":     {[]time.Duration{-2 * s, -2 * s, -2 * s}, -2 * s},
		"a clock that was corrected": {[]time.Duration{3 * s, 3 * s, 3 * s, 0, 0, 0}, 0},
		"two late heartbeats":        {[]time.Duration{0, 0, -4 * s, -2 * s}, 0},
		"only an old heartbeat":      {[]time.Duration{-time.Hour}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				defer f.startSentinel("s1")()
				time.Sleep(s)
				for _, offset := range test.heartbeats {
					f.put(f.raw.ProxyKey("p"), cluster.ProxyInfo{UID: "p", Published: time.Now().Add(offset)})
					time.Sleep(5 * s)
				}

				want := map[string]cluster.Duration{}
				if test.want != 0 {
					want["proxy p"] = cluster.Duration{Duration: test.want}
				}
				if got := f.state().Sentinels["s1"].ClockOffsets; !maps.Equal(got, want) {
					t.Errorf("got %v, want %v", got, want)
				}
			})
		})
	}
}
