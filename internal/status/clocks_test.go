package status_test

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/status"
)

// shiftClock changes the time of a keeper's last heartbeat, but not the order of the writes.
func (s *fixture) shiftClock(uid string, offset time.Duration) {
	s.editInfo(uid, func(k *cluster.KeeperInfo) { k.Published = k.Published.Add(offset) })
}

func TestWrongClocksChangeNoState(t *testing.T) {
	for name, setup := range map[string]func(*fixture){
		// keeper0 has the oldest heartbeat.
		"a keeper's clock is 2 s behind": func(s *fixture) { s.shiftClock("keeper0", -2*time.Second) },
		"a keeper's clock is ahead":      func(s *fixture) { s.shiftClock("keeper1", time.Hour) },
		"the caller's clock is ahead":    func(s *fixture) { s.Now = now.Add(time.Hour) },
		"the caller's clock is behind":   func(s *fixture) { s.Now = now.Add(-time.Hour) },
		"all clocks have stepped, and one sentinel has published since": func(s *fixture) {
			s.Now = now.Add(time.Hour)
			s.Sentinels["db2-97f3ab21"] = cluster.SentinelInfo{UID: "db2-97f3ab21", Published: s.Now}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture()
			setup(s)

			st := status.Build(s.Input)
			if st.Condition != status.Healthy || st.Failover.Successor != "keeper1" {
				t.Errorf("got %s (%s) with successor %q, want healthy with keeper1",
					st.Condition, st.Summary, st.Failover.Successor)
			}
		})
	}
}
