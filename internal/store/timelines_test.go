package store_test

import (
	"errors"
	"maps"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func readTimelines(t *testing.T, c *store.Client) store.Timelines {
	t.Helper()
	timelines, err := c.Timelines(t.Context(), "uid")
	must(t, err)
	return timelines
}

func addCreator(t *testing.T, c *store.Client, read store.Timelines, timeline uint64, db string) error {
	t.Helper()
	creators := read.Creators(timeline)
	creators[db] = ""
	return c.PutCreators(t.Context(), read, timeline, creators, 0)
}

func TestOldTimelinesLoseTheirRecordsButNotTheirNumberOfCreators(t *testing.T) {
	c := client(nil)
	must(t, addCreator(t, c, readTimelines(t, c), 3, "other"))
	for timeline := uint64(2); timeline <= 40; timeline++ {
		must(t, addCreator(t, c, readTimelines(t, c), timeline, "db"))
	}

	keys, err := c.Raw().List(t.Context(), c.Raw().ExtKey(store.ExtTimelines))
	must(t, err)
	if got, want := len(keys.Pairs), 11; got != want {
		t.Errorf("got %d keys, want %d: the last ten timelines and the ambiguous one", got, want)
	}

	must(t, addCreator(t, c, readTimelines(t, c), 5, "late"))
	for timeline, want := range map[uint64]cluster.TimelineCreators{
		3:  {"db": "", "other": ""},
		5:  {"unknown": "", "late": ""},
		30: {"unknown": ""},
		31: {"db": ""},
		41: {},
	} {
		if got := readTimelines(t, c).Creators(timeline); !maps.Equal(got, want) {
			t.Errorf("creators of timeline %d: got %v, want %v", timeline, got, want)
		}
	}
}

func TestTimelineThatHasGainedACreatorIsNotDeleted(t *testing.T) {
	c := client(nil)
	must(t, addCreator(t, c, readTimelines(t, c), 2, "db"))
	stale := readTimelines(t, c)
	must(t, addCreator(t, c, stale, 2, "other"))

	if err := addCreator(t, c, stale, 12, "db"); !errors.Is(err, store.ErrConflict) {
		t.Errorf("got %v, want a conflict", err)
	}
}
