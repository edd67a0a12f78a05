package cluster

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
)

func TestHistoryIsBounded(t *testing.T) {
	for _, tt := range []struct {
		why         string
		added, kept int
	}{{"", 10, 10}, {"", 500, 200}, {strings.Repeat("x", 1000), 100, 29}} {
		var h History
		for n := range tt.added {
			h = h.With(HistoryEntry{What: "x", Why: tt.why, DB: string(rune('a' + n%26))})
		}
		b, err := json.Marshal(h)
		if err != nil || len(h) != tt.kept || len(b) > maxHistorySize {
			t.Errorf(
				"of %d entries with %d bytes each %d are kept in %d bytes, want %d",
				tt.added,
				len(tt.why),
				len(h),
				len(b),
				tt.kept,
			)
		}
		if last := h[len(h)-1].DB; last != string(rune('a'+(tt.added-1)%26)) {
			t.Errorf("the last entry is not the newest one, but %q", last)
		}
	}
	if h := ParseHistory([]byte(`{"not":"a list"}`)); h != nil {
		t.Errorf("read %v", h)
	}
}

func TestEventsAreMergedOnce(t *testing.T) {
	at := func(second int) time.Time { return time.Date(2026, 1, 2, 3, 4, second, 0, time.UTC) }
	entry := func(second int, keeper, why string) HistoryEntry {
		return HistoryEntry{Time: at(second), What: "x", Keeper: keeper, Why: why, By: "keeper " + keeper}
	}
	full := func(what string, first int) (h History) {
		for n := range maxHistoryEntries {
			h = append(h, HistoryEntry{Time: at(first + n), What: event.Code(what)})
		}
		return h
	}
	long := strings.Repeat("x", maxHistorySize/2)
	for _, tt := range []struct {
		name    string
		h       History
		events  []HistoryEntry
		want    func(History) bool
		changed bool
	}{
		{"none", History{entry(1, "a", "")}, nil, func(h History) bool { return len(h) == 1 }, false},
		{"into an empty history", nil, []HistoryEntry{entry(1, "a", "")}, func(h History) bool { return len(h) == 1 }, true},
		{
			"duplicate", History{entry(1, "a", "")}, []HistoryEntry{entry(1, "a", "other text")},
			func(h History) bool { return len(h) == 1 && h[0].Why == "" }, false,
		},
		{
			"another keeper's at the same time", History{entry(1, "a", "")}, []HistoryEntry{entry(1, "b", "")},
			func(h History) bool { return len(h) == 2 && h[1].Keeper == "b" }, true,
		},
		{
			"between others", History{entry(1, "a", ""), entry(3, "a", "")}, []HistoryEntry{entry(2, "b", "")},
			func(h History) bool { return len(h) == 3 && h[1].Keeper == "b" }, true,
		},
		{
			"older than all, with room", History{entry(2, "a", "")}, []HistoryEntry{entry(1, "b", "")},
			func(h History) bool { return len(h) == 2 && h[0].Keeper == "b" }, true,
		},
		{
			"older than all, without room", full("decision", 10), []HistoryEntry{entry(1, "b", "")},
			func(h History) bool { return len(h) == maxHistoryEntries && h[0].Time.Equal(at(10)) }, false,
		},
		{"evicts the oldest", full("decision", 10), []HistoryEntry{entry(11, "b", "")}, func(h History) bool {
			return len(h) == maxHistoryEntries && h[0].Time.Equal(at(11)) && h[1].Keeper == "b"
		}, true},
		{
			"too long to be kept", History{entry(2, "a", "")}, []HistoryEntry{entry(3, "b", long+long)},
			func(h History) bool { return len(h) == 1 }, false,
		},
		{
			"only one has room", nil, []HistoryEntry{entry(1, "a", long), entry(2, "b", long)},
			func(h History) bool { return len(h) == 1 }, true,
		},
		{
			"only one has room, in reverse order", nil, []HistoryEntry{entry(2, "b", long), entry(1, "a", long)},
			func(h History) bool { return len(h) == 1 }, true,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			before := slices.Clone(tt.h)
			got, changed := tt.h.Merge(tt.events)
			if changed != tt.changed || !tt.want(got) {
				t.Errorf("Merge = %d entries, %t, want changed: %t", len(got), changed, tt.changed)
			}
			if !reflect.DeepEqual(tt.h, before) {
				t.Error("Merge modified its receiver")
			}
			if again, changed := got.Merge(tt.events); changed {
				t.Errorf("a second merge changed it: %d entries", len(again))
			}
		})
	}
}

// The clocks of many keepers are wrong, so that all their events seem to be the newest. Each would
// evict another one, forever.
func TestRepeatedMergesTerminate(t *testing.T) {
	var events []HistoryEntry
	for n := range 2 * maxHistoryEntries {
		events = append(
			events,
			HistoryEntry{
				Time: time.Unix(int64(1e9+n%7), int64(n)),
				What: "x",
				By:   "keeper " + strconv.Itoa(n/MaxPublishedEvents),
			},
		)
	}
	h := History{{Time: time.Unix(1, 0), What: "decision"}}
	for range 10 {
		next, changed := h.Merge(events)
		if !changed {
			return
		}
		h = next
	}
	t.Error("Merge still reports changes after 10 rounds")
}

func TestCrashLoopDoesNotEvictDecisions(t *testing.T) {
	at := func(n int) time.Time { return time.Unix(int64(n), 0) }
	h := History{{Time: at(1), What: event.MasterElected, Keeper: "k", By: "sentinel s"}}
	for n := range 2 * maxHistoryEntries {
		var changed bool
		if h, changed = h.Merge(
			[]HistoryEntry{{Time: at(2 + n), What: event.PostgresStartedAgain, Keeper: "k", By: "keeper k"}},
		); !changed {
			t.Fatalf("event %d is missing", n)
		}
	}
	if len(h) != 1+maxEntriesPerKeeper || h[0].What != event.MasterElected ||
		!h[maxEntriesPerKeeper].Time.Equal(at(1+2*maxHistoryEntries)) {
		t.Errorf("%d entries are left, the first one is %+v", len(h), h[0])
	}
}
