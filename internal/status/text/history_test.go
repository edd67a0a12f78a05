package text

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestOutageIsOnlyMeasuredByOneClock(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for author, want := range map[string]string{"sentinel a": "Clients had no master for 900ms.", "sentinel b": ""} {
		h := cluster.History{
			{Time: at, What: event.ProxiesFenced, Keeper: "k1", By: "sentinel a"},
			{Time: at.Add(900 * time.Millisecond), What: event.ProxiesRouted, Keeper: "k2", By: author},
		}
		text := strings.Join(strings.Fields(History(h, 0, time.UTC, Style{Width: 200})), " ")
		if shown := strings.Contains(text, "Clients had no master"); shown != (want != "") || !strings.Contains(text, want) {
			t.Errorf("routed by %s: got %q, want %q", author, text, want)
		}
	}
}

func TestEventsOfKeepersNeedNoAuthor(t *testing.T) {
	h := cluster.History{
		{
			Time:   time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
			What:   event.PostgresStartedAgain,
			Keeper: "keeper1",
			By:     "keeper keeper1",
			Why:    "it had ended unexpectedly (signal: killed). Clients had no master for 620ms",
		},
	}
	const want = "2026-01-02 03:04:05.000  keeper1: PostgreSQL started again: " +
		"it had ended unexpectedly (signal: killed). Clients had no master for 620ms.\n"
	if got := History(h, 0, time.UTC, Style{Width: 200}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
