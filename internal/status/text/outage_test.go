package text

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestOutageLastsUntilCommitsAreAcknowledged(t *testing.T) {
	entry := func(second int, what event.Code, evidence *event.Evidence) cluster.HistoryEntry {
		at := time.Date(2026, 1, 2, 3, 4, second, 0, time.UTC)
		return cluster.HistoryEntry{Time: at, What: what, Keeper: "k", By: "sentinel s", Evidence: evidence}
	}
	waiting := cluster.History{
		entry(0, event.MasterFailed, nil),
		entry(1, event.MasterElected, nil),
		entry(2, event.ProxiesRouted, &event.Evidence{CommitsWait: true}),
	}
	for name, tt := range map[string]struct {
		history                  cluster.History
		wantHistory, wantExplain string
	}{
		"commits still wait": {waiting, "", "- commits wait for a synchronous standby"},
		"a standby confirms them": {
			waiting.With(entry(30, event.CommitsAcknowledged, nil)),
			"Clients could not commit for 30s.",
			"- 28s until its synchronous standbys confirmed commits\n- in total, clients could not commit for 30s\n",
		},
		"the master is restarted in between": {
			waiting.With(entry(10, event.ProxiesFenced, nil), entry(12, event.ProxiesRouted, nil)),
			"Clients had no master for 12s.",
			"- in total, clients could not commit for 12s\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			style := Style{Width: 200}
			text := History(tt.history, 0, time.UTC, style)
			if ended := strings.Contains(text, ". Clients "); ended != (tt.wantHistory != "") {
				t.Errorf("the history has the length of the outage: %t, want %t:\n%s", ended, !ended, text)
			}
			if !strings.Contains(text, tt.wantHistory) {
				t.Errorf("the history is\n%swant %q in it", text, tt.wantHistory)
			}
			if text, _ := Explain(tt.history, 1, time.UTC, style); !strings.Contains(text, tt.wantExplain) {
				t.Errorf("the explanation is\n%swant %q in it", text, tt.wantExplain)
			}
		})
	}
}
