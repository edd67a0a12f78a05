package ctl

import (
	"encoding/json"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func TestHistoryShowsChangesAndUsers(t *testing.T) {
	f := newFixture(t)
	f.mustFail(`nil cluster data: <nil>; cluster "bench" has no cluster data in this store, check --cluster-name`, "",
		"history")
	f.mustRun("", "init", "--yes")
	f.mustRun("", "update", "--patch", `{"failInterval":"30s","pgParameters":{"archive_command":"put --secret x"}}`)
	want := `2026-01-02 03:04:05.000  new cluster requested, by ann@db1.
2026-01-02 03:04:05.000  cluster spec changed, by ann@db1: failInterval 20s ->
                         30s, pgParameters.archive_command.
`
	if got := f.mustRun("", "history"); got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
	at := time.Date(2026, 1, 2, 3, 5, 0, 0, time.UTC)
	var stored cluster.History
	if err := json.Unmarshal([]byte(f.mustRun("", "history", "-f", "json")), &stored); err != nil || len(stored) != 2 {
		t.Fatalf("%d entries as JSON, %v", len(stored), err)
	}
	f.put(f.store.Raw().ExtKey(store.ExtHistory), string(store.Encode(record(stored,
		cluster.HistoryEntry{Time: at, What: event.MasterFailed, Keeper: "db1", Why: "dead", By: "sentinel s"},
		cluster.HistoryEntry{
			Time: at.Add(300 * time.Millisecond), What: event.MasterElected, Keeper: "db2", By: "sentinel s",
		},
		cluster.HistoryEntry{
			Time: at.Add(812 * time.Millisecond), What: event.ProxiesRouted, Keeper: "db2", By: "sentinel s",
		},
	))))
	want = `2026-01-02 03:05:00.300  db2: master elected.
2026-01-02 03:05:00.812  db2: clients forwarded to the master. Clients had no
                         master for 810ms.
`
	if got := f.mustRun("", "history", "--last", "2"); got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
	want = `2026-01-02 03:05:00.000  db1: master failed, clients disconnected: dead.
2026-01-02 03:05:00.300  db2: master elected.
2026-01-02 03:05:00.812  db2: clients forwarded to the master. Clients had no
                         master for 810ms.
`
	if got := f.mustRun("", "history", "--last", "3"); got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
	f.mustFail("--last must not be negative", "", "history", "--last=-1")
	f.mustFail(`unknown format "xml"`, "", "history", "-f", "xml")
}

// record returns the history after the leader has written the entries.
func record(h cluster.History, entries ...cluster.HistoryEntry) cluster.History {
	for _, e := range entries {
		h = h.Record(e, nil)
	}
	return h
}
