package detector

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

func TestGrantsLastUntilTheirEndIsReported(t *testing.T) {
	settings := new(cluster.Spec).Settings()
	report := func(at time.Duration, withheld ...string) ProxyObservation {
		info := cluster.ProxyInfo{LeaseMode: cluster.LeaseShort, Withheld: withheld}
		return ProxyObservation{Info: info, HeartbeatAt: mono.Time(at), HeartbeatSeen: true}
	}

	for name, tt := range map[string]struct {
		previous, current ProxyObservation
		want              time.Duration
	}{
		"granted":              {report(time.Second), report(6 * time.Second), 6 * time.Second},
		"withheld by another":  {report(time.Second, "k"), report(2*time.Second, "other"), 2 * time.Second},
		"ended":                {report(time.Second), report(4*time.Second, "k"), 4 * time.Second},
		"end is reported late": {report(time.Second), report(time.Minute, "k"), 9 * time.Second},
		"still withheld":       {report(time.Second, "k"), report(2*time.Second, "k"), 0},
		"new proxy":            {ProxyObservation{}, report(time.Second, "k"), 0},
	} {
		if got := time.Duration(grantedUntil("k", tt.previous, tt.current, &settings)); got != tt.want {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}
