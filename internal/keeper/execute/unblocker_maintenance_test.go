package execute

import (
	"testing"
	"time"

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
