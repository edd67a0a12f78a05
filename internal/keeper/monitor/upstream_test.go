package monitor

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

func TestSilenceOfUpstreamOutlivesTheWALReceiver(t *testing.T) {
	const s = time.Second
	db := &cluster.DB{UID: "db", Spec: &cluster.DBSpec{FollowConfig: &cluster.FollowConfig{
		Type: cluster.FollowExternal, StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "host=a"},
	}}}
	connected := func(silence time.Duration) postgresql.Sample {
		return postgresql.Sample{Position: 100, ReceiverUp: true, ReceiverHeard: true, ReceiverSilence: silence}
	}

	var tracker upstreamTracker
	for _, tt := range []struct {
		name   string
		at     time.Duration
		sample postgresql.Sample
		want   cluster.Upstream
	}{
		{"start", 0, postgresql.Sample{Position: 100, AwaitsWAL: true}, cluster.Upstream{}},
		{"connecting", 2 * s, postgresql.Sample{Position: 100, AwaitsWAL: true}, cluster.Upstream{Silence: 2 * s}},
		{"idle", 10 * s, connected(7 * s), cluster.Upstream{Silence: 7 * s, Heard: true}},
		{"cut off", 16 * s, connected(13 * s), cluster.Upstream{Silence: 13 * s, Heard: true, Overdue: true}},
		{
			"receiver has exited", 69 * s, postgresql.Sample{Position: 90, AwaitsWAL: true},
			cluster.Upstream{Silence: 66 * s, Heard: true, Overdue: true},
		},
		{"delayed replay", 70 * s, postgresql.Sample{Position: 100}, cluster.Upstream{Silence: 67 * s, Heard: true}},
		{"archive", 80 * s, postgresql.Sample{Position: 200, AwaitsWAL: true}, cluster.Upstream{Heard: true}},
	} {
		tt.sample.ReceiverTimeout = 15 * s
		tt.sample.FileParameters = map[string]string{"primary_conninfo": "host=a"}
		r := postgresql.Observation{At: mono.Time(1).Add(tt.at), Queried: true, Recovered: true, Sample: tt.sample}
		if got := tracker.observe(r, db); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}
