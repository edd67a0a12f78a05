package ctl

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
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

func TestHistoryExportsDecisions(t *testing.T) {
	const file = "../../tests/sim/testdata/failover.json"
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var recordings []json.RawMessage
	if err := json.Unmarshal(want, &recordings); err != nil || len(recordings) != 2 {
		t.Fatalf("%s: %d decisions, %v", file, len(recordings), err)
	}
	f := newFixture(t)
	f.mustRun("", "init", "--yes")
	at := time.Date(2026, 1, 2, 3, 5, 0, 0, time.UTC)
	var stored cluster.RecordedDecisions
	for n, r := range recordings {
		var z bytes.Buffer
		w := gzip.NewWriter(&z)
		if _, err := w.Write(r); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		stored = stored.With(cluster.RecordedDecision{Time: at.Add(time.Duration(n) * time.Second), Recording: z.Bytes()})
	}
	f.put(f.store.Raw().ExtKey(store.ExtDecisions), string(store.Encode(stored)))
	var h cluster.History
	for _, from := range []time.Time{at.Add(-time.Hour), at} {
		h = record(h, cluster.HistoryEntry{Time: from, What: event.MasterFailed, Keeper: "db1", By: "sentinel s"},
			cluster.HistoryEntry{Time: from.Add(time.Second), What: event.MasterElected, Keeper: "db2", By: "sentinel s"})
	}
	f.put(f.store.Raw().ExtKey(store.ExtHistory), string(store.Encode(h)))

	if got := f.mustRun("", "history", "--export", "1", "-o", "-"); got != string(want) {
		t.Errorf("exported %d bytes, want the %d that were recorded", len(got), len(want))
	}
	name := filepath.Join(t.TempDir(), "decision.json")
	if got := f.mustRun("", "history", "--export", "1", "-o", name); !strings.HasPrefix(got, name+"\n") {
		t.Errorf("it says %q, not the name of the file", got)
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != string(want) {
		t.Errorf("the file has %d bytes, %v", len(got), err)
	}
	f.mustFail("cannot write the decision: open "+name, "", "history", "--export", "1", "-o", name)
	f.mustFail("the data for the change of master at 2026-01-02 02:05:01 is not available", "", "history", "--export", "2")
	f.mustFail("--export 3: the history has only 2 changes of master", "", "history", "--export", "3")
	f.mustFail("--export must not be negative", "", "history", "--export=-1")
}

func TestHistoryExportsDecisionsOfAnotherVersionUnchanged(t *testing.T) {
	const recording = `{"Input":{"Forked":["db1"]},"Memory":{"Written":true}}`
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err := w.Write([]byte(recording)); err != nil || w.Close() != nil {
		t.Fatal(err)
	}

	f := newFixture(t)
	f.mustRun("", "init", "--yes")
	at := time.Date(2026, 1, 2, 3, 5, 0, 0, time.UTC)
	decisions := cluster.RecordedDecisions{{Time: at, Recording: packed.Bytes()}}
	history := record(nil, cluster.History{
		{Time: at, What: event.MasterFailed, Keeper: "db1", By: "sentinel s"},
		{Time: at.Add(time.Second), What: event.MasterElected, Keeper: "db2", By: "sentinel s"},
	}...)
	f.put(f.store.Raw().ExtKey(store.ExtDecisions), string(store.Encode(decisions)))
	f.put(f.store.Raw().ExtKey(store.ExtHistory), string(store.Encode(history)))

	exported := f.mustRun("", "history", "--export", "1", "-o", "-")
	if got, want := strings.Join(strings.Fields(exported), ""), "["+recording+"]"; got != want {
		t.Errorf("exported %s, want %s", got, want)
	}
}

// record returns the history after the leader has written the entries.
func record(h cluster.History, entries ...cluster.HistoryEntry) cluster.History {
	for _, e := range entries {
		h = h.Record(e, nil)
	}
	return h
}
