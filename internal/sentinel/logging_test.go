package sentinel

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"stolon/internal/event"
)

const noKeepersMessage = "cannot choose initial master"

func TestWaitIsLoggedAtGrowingIntervals(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		time.Sleep(10 * time.Minute)

		if n := f.logs.FilterMessage(noKeepersMessage).Len(); n != 4 {
			t.Errorf("logged %d times in 10 minutes, want 4", n)
		}
	})
}

func TestStoreOutageIsLoggedAtGrowingIntervals(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		time.Sleep(time.Second)
		f.partition("s1", true)
		time.Sleep(5 * time.Minute)

		// At once, after one minute, and after three.
		if n := f.logs.FilterMessageSnippet("store unreachable").Len(); n != 3 {
			t.Errorf("logged %d times in five minutes, want 3", n)
		}
	})
}

func TestFailoverIsLoggedAsIn017(t *testing.T) {
	f := newFixture(t)
	r := eventLog{log: f.log}
	for _, code := range []event.Code{event.MasterFailed, event.MasterElected, event.SyncStandbysChanged} {
		r.events([]event.Event{{Code: code, DB: "db1", Keeper: "keeper1", Why: "it is dead"}})
	}

	var got []string
	for _, e := range f.logs.All() {
		got = append(got, fmt.Sprint(e.Message, " ", e.ContextMap()["db"], " ", e.ContextMap()["why"]))
	}
	want := []string{
		"master db is failed db1 <nil>",
		"trying to find a new master to replace failed master: disconnecting clients first db1 it is dead",
		"electing db as the new master db1 it is dead",
		"synchronous standbys changed db1 it is dead",
	}
	if !slices.Equal(got, want) {
		t.Errorf("logged %q, want %q", got, want)
	}
}
