//go:build integration

package integration

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/store"
	"stolon/tests/harness"
)

// An old master comes back after kill -9 (HA-5): as it is where it holds
// nothing more than the new one, whatever usePgrewind says; by a rewind where it
// does; by a copy where it can't be rewound, and then its data is kept.
func TestHowAKilledMasterRejoins(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		diverged bool
		spec     string // patched while it is away
		rewind   bool   // from the beginning
		logs     []string
		aside    bool
		history  string
	}{
		{"as it is", false, `{}`, false, []string{"rejoined without a copy"}, false, "became a standby with its existing data: it follows "},
		{"by a rewind", true, `{}`, true, []string{"pg_rewind succeeded"}, false, "became a standby after pg_rewind: it follows "},
		{"by a copy", true, `{}`, false, []string{"pg_basebackup", "keeping the old data directory"}, true, "became a standby from a base backup: of "},
		{"by a copy, as it wrote no hints", true, `{"usePgrewind":true}`, false,
			[]string{"pg_rewind can't be used", "neither data checksums nor wal_log_hints", "pg_basebackup", "keeping the old data directory"}, true, "became a standby from a base backup: of "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.Quick(harness.Spec{"usePgrewind": tt.rewind, "maxStandbyLag": 1 << 30})})
			old, standbys := c.Roles()
			if tt.name == "by a copy, as it wrote no hints" && old.SQL().Query("show data_checksums") == "on" {
				t.Skip("initdb of PostgreSQL 18 and later turns data checksums on")
			}
			heir := standbys[0]
			if tt.spec != "{}" && old.SQL().Query("show data_checksums") == "on" { // initdb's default since 18
				tt.logs, tt.aside, tt.history = []string{"pg_rewind succeeded"}, false, "became a standby after pg_rewind: it follows "
			}
			old.SQL().Query("create table rows (n int)")
			old.SQL().Query(insert(1))
			c.AwaitCaughtUp(soon, old, heir)
			var senders []int
			if tt.diverged { // the heir doesn't get row 9
				senders = old.SignalServer("walsender", unix.SIGSTOP)
				old.SQL().Query(insert(9))
			}
			old.KillBoth()
			for _, pid := range senders {
				_ = unix.Kill(pid, unix.SIGKILL) // it would send the row before it noticed that its postmaster has died
			}
			c.AwaitMaster(2*soon, heir)
			heir.SQL().Query(insert(2))
			c.Patch(tt.spec)
			mark := old.Mark()
			old.Start()
			c.AwaitHealthy(2*soon, 2)
			old.SQL().AwaitQuery(soon, "select string_agg(n::text, ',' order by n) from rows", "1,2")
			for _, text := range tt.logs {
				old.AwaitLog(soon, mark, text)
			}
			if !tt.aside && old.Logged(mark, "pg_basebackup") {
				t.Error("everything was copied")
			}
			if _, err := os.Stat(old.PGDir() + ".aside"); (err == nil) != tt.aside {
				t.Errorf("old data kept: %t, want %t", err == nil, tt.aside)
			}
			c.AwaitHistory(soon, old.UID+": "+tt.history+heir.UID)
			c.AwaitHistory(soon, old.UID+": PostgreSQL started by a new keeper process: it had not been shut down normally.")
			t.Log(c.Ctl("history", "--last", "0"))
		})
	}
}

// Another db may still create the timeline that the new master creates, as when it
// was elected and hangs: standbys look where they stand before they change over,
// and need no copy (doc/protocol.md K7).
func TestStandbysChangeOverBesideAHungPromotion(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.Quick(nil)})
	old, standbys := c.Roles()
	next, other := standbys[0], standbys[1]
	old.SQL().Query("create table rows (n int)")
	key := c.Store.ExtKey("timelines/" + c.Data().Cluster.UID + "/2")
	if _, err := c.Store.Commit(t.Context(), nil, []store.Op{{Key: key, Value: []byte(`{"hung":""}`)}}); err != nil {
		t.Fatal(err)
	}
	mark := other.Mark()
	c.Ctl("switchover", "--yes", "--to="+next.UID)
	next.SQL().Query(insert(1))
	other.SQL().AwaitQuery(2*soon, "select n from rows", "1")
	other.AwaitLog(soon, mark, "may create a timeline with the same ID")
	c.AwaitHealthy(2*soon, 3)
	// Nor does the next change of master, over a timeline of two possible creators.
	marks := map[*harness.Keeper]int{old: old.Mark(), next: next.Mark(), other: mark}
	c.Ctl("switchover", "--yes", "--to="+other.UID)
	other.SQL().Query(insert(2))
	for k, mark := range marks {
		k.SQL().AwaitQuery(2*soon, "select max(n) from rows", "2")
		if k.Logged(mark, "pg_basebackup") {
			t.Errorf("%s was copied", k.UID)
		}
	}
}
