package commits

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

func TestWaitCountsFromTheOldestCommitThatStillWaits(t *testing.T) {
	first := postgresql.Backend{PID: 1, Title: "INSERT waiting for 0/1"}
	second := postgresql.Backend{PID: 2, Title: "VACUUM waiting for 0/2"}
	third := postgresql.Backend{PID: 2, Title: "VACUUM waiting for 0/3"}

	var waits commitWaits
	var now mono.Time
	for i, tt := range []struct {
		found []postgresql.Backend
		want  time.Duration
	}{
		{[]postgresql.Backend{first}, 0},
		{[]postgresql.Backend{first, second}, time.Second},
		{[]postgresql.Backend{second}, time.Second},
		{[]postgresql.Backend{third}, 0},
	} {
		now = now.Add(time.Second)
		waits = waits.observe(tt.found, now)
		if got := waits.longest(now); got != tt.want {
			t.Errorf("observation %d: got %s, want %s", i+1, got, tt.want)
		}
	}
}

func TestResponseToALockedCatalog(t *testing.T) {
	const now = mono.Time(time.Hour)
	view := clusterview.View{Data: &cluster.ClusterData{}}
	timeout := view.Settings().EffectiveSilenceTimeout()
	vacuum := postgresql.LockWait{Maintenance: []postgresql.Backend{{PID: 1}}}
	for name, tt := range map[string]struct {
		found      postgresql.LockWait
		waited     time.Duration
		pauseID    string
		answeredAt mono.Time
		want       lockResponse
	}{
		"before the timeout":  {found: vacuum, waited: timeout - 1, want: awaitStandby},
		"maintenance waits":   {found: vacuum, waited: timeout, want: terminateMaintenance},
		"during a pause":      {found: vacuum, waited: timeout, pauseID: "1", want: reportLock},
		"a transaction block": {waited: timeout, want: reportLock},

		"the standbys answer": {found: vacuum, waited: timeout, answeredAt: now, want: awaitSlowStandby},
		"they have stopped": {
			found: vacuum, waited: timeout, answeredAt: now.Add(-timeout), want: terminateMaintenance,
		},
		"replay takes too long": {found: vacuum, waited: time.Hour, answeredAt: now, want: terminateMaintenance},
	} {
		view.Requests.Pause.ID = tt.pauseID
		if got := respondToLock(view, tt.found, tt.waited, tt.answeredAt, now); got != tt.want {
			t.Errorf("%s: got response %d, want %d", name, got, tt.want)
		}
	}
}
