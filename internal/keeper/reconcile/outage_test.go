package reconcile

import (
	"testing"
	"time"

	"stolon/internal/event"
)

func TestOutageLastsWhileUsersAreLockedOut(t *testing.T) {
	s := State{Outage: Outage{Code: event.PostgresStartedAgain}}
	for _, s.UsersLockedOut = range []bool{true, false} {
		if got := s.OutageIsOver(); got == s.UsersLockedOut {
			t.Errorf("with UsersLockedOut %t, OutageIsOver = %t", s.UsersLockedOut, got)
		}
	}
	if (State{}).OutageIsOver() {
		t.Error("OutageIsOver = true without an outage")
	}
}

func TestOutageSummary(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 600e6, time.UTC)
	ago := func(ms time.Duration) time.Time { return now.Add(-ms * time.Millisecond) }
	tests := []struct {
		outage  Outage
		primary bool
		want    string
	}{
		{Outage{Cause: "x", Since: ago(1234)}, false, "x. It was down for 1.23s"},
		{Outage{Cause: "x", Since: ago(1234)}, true, "x. Clients had no master for 1.23s"},
		{Outage{Cause: "x", Since: ago(200), Approximate: true}, true, "x. Clients had no master for about 1s"},
		{Outage{Cause: "x", Since: now.Add(time.Hour), Approximate: true}, true, "x"},
		{Outage{Cause: "x"}, true, "x"},
	}
	for _, tt := range tests {
		if got := tt.outage.Summary(now, tt.primary); got != tt.want {
			t.Errorf("Summary of %+v = %q, want %q", tt.outage, got, tt.want)
		}
	}
}
