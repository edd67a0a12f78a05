package text

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

func TestExplain(t *testing.T) {
	noon := time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC)
	at := func(ms int) time.Time { return noon.Add(time.Duration(ms) * time.Millisecond) }
	h := cluster.History{
		{Time: at(0), What: event.SwitchoverStarted, Keeper: "keeper2", By: "sentinel s", Evidence: &event.Evidence{Facts: []string{"requested by ann@db1"}}},
		{Time: at(300), What: event.SwitchoverFenced, Keeper: "keeper0", By: "sentinel s"},
		{Time: at(500), What: event.MasterElected, Keeper: "keeper2", By: "sentinel s", Evidence: &event.Evidence{Facts: []string{"keeper2 had WAL up to 0/3 and was elected"}}},
		{Time: at(700), What: event.ProxiesRouted, Keeper: "keeper2", By: "sentinel s"},
		{Time: at(60_000), What: event.MasterDeathConfirmed, Keeper: "keeper2", By: "sentinel s"},
		{Time: at(60_000), What: event.MasterFailed, Keeper: "keeper2", Why: "the master is dead", By: "sentinel s", Evidence: &event.Evidence{Heard: at(58_500),
			Facts: []string{"its keeper last reported 1.5s earlier", "proxy p reported 600ms earlier that its connections were refused"}}},
		{Time: at(60_027), What: event.MasterElected, Keeper: "keeper1", By: "sentinel s", Evidence: &event.Evidence{Behind: 4096,
			Facts: []string{"keeper1 had WAL up to 0/4000000 and was elected", "keeper0 had WAL up to 0/3FFF000 and could have been elected too"}}},
		{Time: at(60_240), What: event.ProxiesRouted, Keeper: "keeper1", By: "sentinel s"},
	}
	want := `2026-12-24 03:01:00.027: keeper1 took over from keeper2. Reason: the master is
dead. Decided by sentinel s.

What was known about keeper2:
- its keeper last reported 1.5s earlier
- proxy p reported 600ms earlier that its connections were refused

Which keepers could take over:
- keeper1 had WAL up to 0/4000000 and was elected
- keeper0 had WAL up to 0/3FFF000 and could have been elected too

How long it took:
- 1.5s from when keeper2 was last known to be healthy until the sentinel gave it
  up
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
	if got, ok := Explain(h, 1, time.UTC, Style{Width: 80}); got != want || !ok {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	got, ok := Explain(h, 2, time.UTC, Style{Width: 80})
	for _, part := range []string{"keeper2 took over from keeper0 in a switchover. Reason:\nrequested by ann@db1. Decided", "200ms until every proxy", "Nothing. keeper0 was shut down normally"} {
		if !ok || !strings.Contains(got, part) {
			t.Errorf("the switchover is explained by\n%s\nwithout %q", got, part)
		}
	}
	if _, ok := Explain(h, 3, time.UTC, Style{Width: 80}); ok || len(status.MasterChanges(h)) != 2 {
		t.Error("there is a third change")
	}
	h[6].Evidence.Behind = 0
	if got, _ := Explain(h, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "Commits made in the last 1.5s before the sentinel gave keeper2 up may be missing") {
		t.Errorf("with nothing known to be missing:\n%s", got)
	}
	h[5].Evidence.Lost = at(59_400)
	if got, _ := Explain(h, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "- 600ms from when other processes lost keeper2 until the sentinel gave it up\n") ||
		!strings.Contains(got, "- in total, clients had no master for 840ms\n") || !strings.Contains(got, "Commits made in the 900ms between when") {
		t.Errorf("lost by others before:\n%s", got)
	}
	h[5].Evidence.Lost = time.Time{}
	failed := slices.Insert(slices.Clone(h), 6, cluster.HistoryEntry{Time: at(60_020), What: event.UncleanMasterShutdown, Why: "its keeper does not answer", By: "sentinel s"})
	failed[5].Why = "the master was failed by an operator"
	if got, _ := Explain(failed, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "from keeper2. Reason: the master was failed by an operator. Decided") || !strings.Contains(got, "as it was told to: its keeper does not answer") {
		t.Errorf("failed by an operator in vain:\n%s", got)
	}
	if got := status.MasterChanges(failed)[0].Why(); got != "the master was failed by an operator" {
		t.Errorf("the status page says %q", got)
	}
	failed[7].Evidence = &event.Evidence{Complete: true}
	if got, _ := Explain(failed, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "Nothing. keeper2 was shut down normally") || strings.Contains(got, "last known to be healthy") {
		t.Errorf("failed by an operator, and shut down:\n%s", got)
	}
	failed[5].Evidence.Stopped, failed[5].Why = true, "the master's keeper was stopped"
	if got, _ := Explain(failed, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "Nothing. keeper2 was shut down normally") || !strings.Contains(got, "- 1.5s from when keeper2 was stopped until") || !strings.Contains(got, "had no master for 1.74s\n") {
		t.Errorf("stopped normally, and not started again:\n%s", got)
	}
	failed[5].Evidence.Stopped = false
	failed = slices.Insert(failed, 5, cluster.HistoryEntry{Time: at(59_999), What: event.FailkeeperRequested, Keeper: "keeper2", By: "ann@db1"})
	failed[6].Why = "the master was failed by an operator"
	if got, _ := Explain(failed, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "Reason: the master was failed by an operator (ann@db1).") {
		t.Errorf("failed by ann:\n%s", got)
	}
	failed[5].Keeper = "keeper0"
	if got, _ := Explain(failed, 1, time.UTC, Style{Width: 200}); strings.Contains(got, "ann") {
		t.Errorf("ann failed another one:\n%s", got)
	}
	h[7].By = "sentinel t"
	if got, _ := Explain(h, 1, time.UTC, Style{Width: 200}); !strings.Contains(got, "- 27ms until") || strings.Count(got, "an unknown time (another sentinel was leading by then, and its clock may differ)") != 2 {
		t.Errorf("with two sentinels:\n%s", got)
	}
	h[6].Evidence = &event.Evidence{Synchronous: true, Behind: 1}
	if got, _ := Explain(h[:7], 1, time.UTC, Style{Width: 80}); !strings.Contains(got, "No acknowledged commit") || !strings.Contains(got, "- clients are not forwarded to it yet\n") {
		t.Errorf("under way, with synchronous replication:\n%s", got)
	}
	h[6].Evidence, h[5].Evidence = nil, nil // of an earlier version
	if got, _ := Explain(h, 1, time.UTC, Style{Width: 80}); !strings.Contains(got, "This was not recorded.") || strings.Contains(got, "What was known") {
		t.Errorf("without an account:\n%s", got)
	}
}
