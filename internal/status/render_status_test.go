package status

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestScheduledSwitchoverIsShownAsUpcomingOrDue(t *testing.T) {
	at := time.Date(2030, 1, 1, 3, 0, 0, 0, time.UTC)
	for after, want := range map[time.Duration]string{
		-2 * time.Minute: "scheduled for 2030-01-01 03:00 UTC (in 2m), by",
		time.Minute: "scheduled for 2030-01-01 03:00 UTC " +
			"(due; it begins as soon as nothing prevents it, by 03:10 UTC at the latest), by",
	} {
		got := scheduledNote(cluster.ScheduledSwitchover{At: at, By: "op"}, at.Add(after))
		if !strings.Contains(got, want) {
			t.Errorf("%s after its time: %q, want %q", after, got, want)
		}
	}
}

func TestHeadlineColorsTheConditionAndNotTheName(t *testing.T) {
	st := Status{Cluster: "downtown", Condition: Down, Summary: "No master."}
	got := headline(st, Style{Width: 80, Color: true})
	if want := "Cluster downtown: \x1b[31mdown\x1b[0m. No master.\n"; got != want {
		t.Errorf("headline = %q, want %q", got, want)
	}
}
