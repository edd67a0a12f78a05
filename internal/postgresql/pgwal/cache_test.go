package pgwal

import (
	"os"
	"testing"
	"time"

	"stolon/internal/postgresql/internal/testutil"
)

func TestCacheListsAgainOnlyAfterAChange(t *testing.T) {
	dir := Dir(t.TempDir())
	testutil.Must(t, os.Mkdir(dir.StatusDir(), 0o700))
	modify := func(path string, ago time.Duration) {
		testutil.Must(t, os.Chtimes(path, time.Time{}, time.Now().Add(-ago)))
	}

	var cache Cache[int]
	var listings int
	want := func(when string, total int) {
		t.Helper()
		for range 2 {
			got, err := cache.Get(dir, func() (int, error) { listings++; return listings, nil })
			if err != nil || got != listings {
				t.Errorf("%s: got %d and %v, want the result of listing %d", when, got, err, listings)
			}
		}
		if listings != total {
			t.Errorf("%s: %d listings, want %d", when, listings, total)
		}
	}

	want("the directories may still change within the same tick", 2)
	modify(string(dir), time.Hour)
	modify(dir.StatusDir(), time.Hour)
	want("they have settled", 3)
	modify(string(dir), time.Minute)
	want("pg_wal has changed", 4)
	modify(dir.StatusDir(), time.Minute)
	want("archive_status has changed", 5)
}
