package keeper

import (
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

func TestReadyStandbyStaysReadyWithoutMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		s := h.keeper.status.load()
		s.cluster.Data = s.cluster.Data.Clone()
		master := s.cluster.Data.Master()
		s.cluster.DB().Status.Healthy = true
		s.cluster.Data.Proxy = &cluster.Proxy{Spec: cluster.ProxySpec{MasterDBUID: master.UID}}

		const noWAL = "no WAL"
		var r readiness
		var now mono.Time
		for _, step := range []struct {
			name           string
			after          time.Duration
			masterHealthy  bool
			activity, want string
		}{
			{"it has never streamed", 0, false, noWAL, noWAL},
			{"it streams", 0, true, "", ""},
			{"the master's failure is not detected yet", 25 * time.Second, true, noWAL, ""},
			{"there is no master", time.Hour, false, noWAL, ""},
			{"there is a new master", 5 * time.Second, true, noWAL, ""},
			{"it can't follow that master", time.Minute, true, noWAL, noWAL},
			{"that master fails too", 0, false, noWAL, noWAL},
			{"it streams again", 0, true, "", ""},
		} {
			now = now.Add(step.after)
			master.Status.Healthy = step.masterHealthy
			if got := r.update(s, step.activity, now); got != step.want {
				t.Errorf("%s: waiting for %q, want %q", step.name, got, step.want)
			}
		}

		s.cluster.DB().UID = "another"
		if r.update(s, "resync", now) == "" {
			t.Error("the keeper is ready while its DB is replaced")
		}
	})
}
