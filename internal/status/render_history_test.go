package status

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestOutageLastsUntilCommitsAreAcknowledged(t *testing.T) {
	h := cluster.History{}.
		Record(cluster.HistoryEntry{Time: at(0), What: event.MasterFailed}, nil).
		Record(cluster.HistoryEntry{Time: at(900), What: event.ProxiesRouted}, &event.Evidence{CommitsWait: true}).
		Record(cluster.HistoryEntry{Time: at(30_000), What: event.CommitsAcknowledged}, nil)

	got := RenderHistory(h, 0, time.UTC, Style{Width: 200})
	if strings.Count(got, ". Clients ") != 1 || !strings.HasSuffix(got, "Clients could not commit for 30s.\n") {
		t.Errorf("got\n%swant the length of the outage only at its end", got)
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
	if got := RenderHistory(h, 0, time.UTC, Style{Width: 200}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
