package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestStoppedKeepers(t *testing.T) {
	stopping := func(k *keeperSight) { k.info.Stopping = true }
	ask(t, []question{
		{
			name: "a standby that was not created is removed",
			ready: func(s *stage) {
				s.a.Spec.InitMode = cluster.InitResync
				s.a.Status.CurrentGeneration = 0
				s.keeperOf(s.a).Status.Ended = cluster.Stopped
			},
			ask:  func(s *stage) bool { s.removeUnprovisioned(s.m); return s.cd.DBs["a"] == nil },
			want: true,
			turns: []turn{
				{"its keeper runs", func(s *stage) { s.keeperOf(s.a).Status.Ended = "" }},
				{"it has its data", func(s *stage) { s.a.Status.CurrentGeneration = 1 }},
				{"it needs no base backup", func(s *stage) { s.a.Spec.InitMode = cluster.InitNone }},
				{"commits wait for it", func(s *stage) { s.m.Spec.SynchronousStandbys = []string{"a"} }},
				{"an operator ordered the copy", func(s *stage) { s.CopyAnew = []string{"a"} }},
			},
		},
		{
			name: "a keeper can be given a DB",
			ask:  func(s *stage) bool { return s.isAvailable(s.keeperOf(s.a)) },
			want: true,
			turns: []turn{
				{"it is unhealthy", func(s *stage) { s.keeperOf(s.a).Status.Healthy = false }},
				{"it has stopped", func(s *stage) { s.keeperOf(s.a).Status.Ended = cluster.Stopped }},
				{"it is about to stop", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Draining = true }) }},
			},
		},
		{
			name: "a stopped keeper gets no margin beyond failInterval",
			ready: func(s *stage) {
				s.settings.FailInterval.Duration = time.Second
				s.keeper(s.a, stopping)
			},
			ask:   func(s *stage) bool { return s.silenceLimit(s.mem.keepers["ka"].info) == time.Second },
			want:  true,
			turns: []turn{{"it is silent", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Stopping = false }) }}},
		},
	})
}
