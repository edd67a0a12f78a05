package plan

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
)

// A cluster is paused only in a state that can last, and if every process that could change it
// heeds the pause. The operator is told what to do first.
func TestWhenAClusterCanBePaused(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*View, map[string]cluster.SentinelInfo)
		want   string // a part of the reason; "" if it can be paused
	}{
		"all is well":        {func(*View, map[string]cluster.SentinelInfo) {}, ""},
		"it is being made":   {func(v *View, _ map[string]cluster.SentinelInfo) { v.Data.Cluster.Status.Phase = cluster.Initializing }, "no master yet"},
		"there is no master": {func(v *View, _ map[string]cluster.SentinelInfo) { v.Data.Cluster.Status.Master = "" }, "no master yet"},
		"a switchover was requested": {func(v *View, _ map[string]cluster.SentinelInfo) { v.Request = &cluster.SwitchoverRequest{} },
			"a switchover is under way"},
		"a switchover has begun": {func(v *View, _ map[string]cluster.SentinelInfo) { v.Switchover = &cluster.Switchover{} },
			"a switchover is under way"},
		"a sentinel is old": {func(_ *View, s map[string]cluster.SentinelInfo) { s["s2"] = cluster.SentinelInfo{} }, "sentinel s2 runs a version"},
		"a keeper is old":   {func(v *View, _ map[string]cluster.SentinelInfo) { v.Keepers["k2"] = cluster.KeeperInfo{} }, "keeper k2 runs a version"},
		"an old keeper has stopped": {func(v *View, _ map[string]cluster.SentinelInfo) { v.Keepers["k2"] = cluster.KeeperInfo{Stopping: true} },
			""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.play("keeper k1\nproxy p1\ntick 10s")
			v := w.in().View
			sentinels := map[string]cluster.SentinelInfo{"s1": {Features: cluster.Features{cluster.Pausing}}}
			for uid, k := range v.Keepers {
				k.Features = append(k.Features, cluster.Pausing)
				v.Keepers[uid] = k
			}
			c.change(&v, sentinels)
			if got := WhyNotPaused(v, sentinels); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
