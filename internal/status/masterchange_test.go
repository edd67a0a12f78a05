package status_test

import (
	"stolon/internal/status"
	"stolon/internal/status/text"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestMasterChangesGroupsEntries(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	entry := func(s int, what event.Code, keeper, why string) cluster.HistoryEntry {
		return cluster.HistoryEntry{Time: at(s), What: what, Keeper: keeper, Why: why}
	}
	const planned = event.SwitchoverFenced
	h := cluster.History{
		entry(0, event.MasterElected, "k9", "its beginning is no longer recorded"),
		entry(1, event.ProxiesRouted, "k9", ""),
		entry(2, event.ProxiesFenced, "k9", ""),
		entry(3, event.ProxiesRouted, "k9", "the same master again"),
		entry(10, planned, "k1", ""),
		entry(11, event.MasterElected, "k2", ""),
		entry(13, event.ProxiesRouted, "k2", ""),
		entry(20, planned, "k2", ""),
		entry(21, event.MasterFailed, "k2", "the master is dead"),
		entry(22, event.MasterElected, "k3", ""),
	}
	got := status.MasterChanges(h)
	if len(got) != 3 || got[2] != (status.MasterChange{Elected: &h[0], Routed: &h[1], Writable: &h[1]}) {
		t.Fatalf("MasterChanges = %+v, want two complete changes and the end of another", got)
	}
	when := func(e *cluster.HistoryEntry) time.Time {
		if e == nil {
			return time.Time{}
		}
		return e.Time
	}
	type summary struct {
		from, to, why           string
		planned                 bool
		fenced, elected, routed time.Time
		outage                  time.Duration // 0: not known, or not over
	}
	for i, want := range []summary{
		{from: "k2", to: "k3", why: "the master is dead", fenced: at(20), elected: at(22)},
		{from: "k1", to: "k2", planned: true, fenced: at(10), elected: at(11), routed: at(13), outage: 3 * time.Second},
	} {
		c := got[i]
		outage, known := c.Outage()
		got := summary{
			from: c.From(), to: c.Elected.Keeper, why: c.Why(), planned: c.Planned,
			fenced: when(c.Fenced), elected: when(c.Elected), routed: when(c.Routed), outage: outage,
		}
		if got != want || known != (want.outage != 0) {
			t.Errorf("change %d = %+v (outage known: %t), want %+v", i, got, known, want)
		}
	}

	h = append(h, entry(24, event.MasterElected, "k4", ""), entry(25, event.ProxiesRouted, "k4", ""))
	if last := status.MasterChanges(h)[0]; last.Elected.Keeper != "k4" || last.From() != "k2" ||
		!when(last.Fenced).Equal(at(20)) {
		t.Errorf("after a new master that failed before clients were routed to it: %+v", last)
	}
	h[6].By = "another sentinel"
	if outage, known := status.MasterChanges(h)[2].Outage(); known {
		t.Errorf("outage = %s across two clocks, want unknown", outage)
	}
}

// If the master dies after the proxies were fenced for a switchover, no second entry records a fence.
func TestFailedSwitchoverBecomesAFailover(t *testing.T) {
	h := cluster.History{
		{Time: time.Unix(1, 0), What: event.SwitchoverFenced, Keeper: "k1"},
		{Time: time.Unix(2, 0), What: event.SwitchoverFailed, Why: "the old master died in the meantime"},
		{Time: time.Unix(3, 0), What: event.MasterElected, Keeper: "k2"},
	}
	if got := status.MasterChanges(h); len(got) != 1 || got[0].Planned || got[0].From() != "k1" {
		t.Errorf("MasterChanges = %+v, want a failover of k1", got)
	}

	const reason = "Reason: a switchover was in progress, and failed: the old master died in the meantime. "
	got, _ := text.Explain(h, 1, time.UTC, text.Style{Width: 200})
	if strings.Contains(got, "Nothing") || !strings.Contains(got, reason) {
		t.Errorf("want the reason, and no claim that nothing was lost:\n%s", got)
	}
}
