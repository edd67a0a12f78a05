package text

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func at(ms int) time.Time {
	return time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC).Add(time.Duration(ms) * time.Millisecond)
}

// Indexes of the failover's entries in switchoverAndFailover.
const (
	failed = 5 + iota
	elected
	routed
)

// switchoverAndFailover returns a switchover to keeper2 and, a minute later, an asynchronous failover to keeper1.
func switchoverAndFailover() cluster.History {
	entry := func(ms int, what event.Code, keeper string, facts ...string) cluster.HistoryEntry {
		e := cluster.HistoryEntry{Time: at(ms), What: what, Keeper: keeper, By: "sentinel s"}
		if facts != nil {
			e.Evidence = &event.Evidence{Facts: facts}
		}
		return e
	}

	h := cluster.History{
		entry(0, event.SwitchoverStarted, "keeper2", "requested by ann@db1"),
		entry(300, event.SwitchoverFenced, "keeper0"),
		entry(500, event.MasterElected, "keeper2", "keeper2 had WAL up to 0/3 and was elected"),
		entry(700, event.ProxiesRouted, "keeper2"),
		entry(60_000, event.DBUnhealthy, "keeper2"),
		entry(60_000, event.MasterFailed, "keeper2",
			"its keeper last reported 1.5s earlier",
			"proxy p reported 600ms earlier that its connections were refused"),
		entry(60_027, event.MasterElected, "keeper1",
			"keeper1 had WAL up to 0/4000000 and was elected",
			"keeper0 had WAL up to 0/3FFF000 and could have been elected too"),
		entry(60_240, event.ProxiesRouted, "keeper1"),
	}
	h[failed].Why = "the master is dead"
	h[failed].Evidence.LastHealthy = at(58_500)
	h[elected].Evidence.Behind = 4096
	return h
}

func TestExplainFailover(t *testing.T) {
	const want = `2026-12-24 03:01:00.027: keeper1 took over from keeper2. Reason: the master is
dead. Decided by sentinel s.

What was known about keeper2:
- its keeper last reported 1.5s earlier
- proxy p reported 600ms earlier that its connections were refused

Which keepers could take over:
- keeper1 had WAL up to 0/4000000 and was elected
- keeper0 had WAL up to 0/3FFF000 and could have been elected too

How long it took:
- 1.5s from when keeper2 was last known to be healthy until the sentinel
  declared it failed
- 27ms until every proxy had disconnected its clients and keeper1 was elected
- 213ms until it was promoted and clients were forwarded to it
- in total, clients had no master for 240ms to 1.74s, depending on when keeper2
  failed

What may be lost:
Commits that keeper1 had not received. According to the last reports it lacked 4
kB of WAL; anything written after those reports may be missing too. The old data
of keeper2 has these commits. If it diverges from the new master's, it is kept
there.
`
	if got, ok := Explain(switchoverAndFailover(), 1, time.UTC, Style{Width: 80}); got != want || !ok {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestExplainCountsFromTheLatestChange(t *testing.T) {
	got, _ := Explain(switchoverAndFailover(), 2, time.UTC, Style{Width: 200})
	wantParts(t, got,
		"keeper2 took over from keeper0 in a switchover. Reason: requested by ann@db1. Decided",
		"200ms until every proxy",
		"Nothing. keeper0 was shut down normally")

	if got, ok := Explain(switchoverAndFailover(), 3, time.UTC, Style{Width: 200}); ok {
		t.Errorf("got a third change, want two:\n%s", got)
	}
}

func TestExplainVariantsOfAFailover(t *testing.T) {
	const byOperator = "the master was failed by an operator"
	const unknownTime = "an unknown time (another sentinel was leading by then, and its clock may differ)"
	failkeeper := func(keeper string) func(*cluster.History) {
		return func(h *cluster.History) {
			(*h)[failed].Why = byOperator
			request := cluster.HistoryEntry{Time: at(59_999), What: event.FailkeeperRequested, Keeper: keeper, By: "ann@db1"}
			*h = slices.Insert(*h, failed, request)
		}
	}

	tests := map[string]struct {
		edit     func(*cluster.History)
		want     []string
		unwanted string
	}{
		"no WAL is known to be missing": {
			edit: func(h *cluster.History) { (*h)[elected].Evidence.Behind = 0 },
			want: []string{"Commits made in the last 1.5s before the sentinel declared keeper2 failed may be missing"},
		},
		"other processes noticed the failure first": {
			edit: func(h *cluster.History) {
				(*h)[elected].Evidence.Behind = 0
				(*h)[failed].Evidence.Lost = at(59_400)
			},
			want: []string{
				"- 600ms from when other processes lost keeper2 until the sentinel declared it failed\n",
				"- in total, clients had no master for 840ms\n",
				"Commits made in the 900ms between when",
			},
		},
		"failkeeper with an unclean shutdown": {
			edit: func(h *cluster.History) {
				(*h)[failed].Why = byOperator
				unclean := cluster.HistoryEntry{What: event.UncleanMasterShutdown, Why: "its keeper does not answer"}
				*h = slices.Insert(*h, elected, unclean)
			},
			want: []string{
				"from keeper2. Reason: " + byOperator + ". Decided",
				"as it was told to: its keeper does not answer",
			},
		},
		"failkeeper with a clean shutdown": {
			edit:     func(h *cluster.History) { (*h)[elected].Evidence.Complete = true },
			want:     []string{"Nothing. keeper2 was shut down normally"},
			unwanted: "last known to be healthy",
		},
		"the keeper was stopped": {
			edit: func(h *cluster.History) {
				(*h)[failed].Evidence.Stopped = true
				(*h)[elected].Evidence.Complete = true
			},
			want: []string{
				"Nothing. keeper2 was shut down normally",
				"- 1.5s from when keeper2 was stopped until",
				"had no master for 1.74s\n",
			},
		},
		"the operator is named": {
			edit: failkeeper("keeper2"),
			want: []string{"Reason: " + byOperator + " (ann@db1)."},
		},
		"the operator failed another keeper": {edit: failkeeper("keeper0"), unwanted: "ann"},
		"the leader changed": {
			edit: func(h *cluster.History) { (*h)[routed].By = "sentinel t" },
			want: []string{"- 27ms until", "- " + unknownTime + " until it was promoted", "no master for " + unknownTime},
		},
		"in progress, with synchronous replication": {
			edit: func(h *cluster.History) {
				(*h)[elected].Evidence.Synchronous = true
				*h = (*h)[:routed]
			},
			want: []string{"No acknowledged commit", "- clients are not forwarded to it yet\n"},
		},
		"no evidence was recorded": {
			edit: func(h *cluster.History) {
				(*h)[failed].Evidence = nil
				(*h)[elected].Evidence = nil
			},
			want:     []string{"This was not recorded."},
			unwanted: "What was known",
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			h := switchoverAndFailover()
			tt.edit(&h)

			got, _ := Explain(h, 1, time.UTC, Style{Width: 200})
			wantParts(t, got, tt.want...)
			if tt.unwanted != "" && strings.Contains(got, tt.unwanted) {
				t.Errorf("got\n%s\nwant no %q in it", got, tt.unwanted)
			}
		})
	}
}

func wantParts(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("got\n%s\nwant %q in it", got, part)
		}
	}
}
