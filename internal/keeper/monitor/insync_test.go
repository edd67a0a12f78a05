package monitor

import (
	"testing"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Only its slot distinguishes a standby from other clients with its name.
func TestImpostorsAreIdentifiedBySlot(t *testing.T) {
	row := func(name, slot, state string) postgresql.ReplicationRow {
		return postgresql.ReplicationRow{ApplicationName: name, Slot: slot, State: state}
	}
	for _, tt := range []struct {
		name string
		row  postgresql.ReplicationRow
		want bool
	}{
		{"the standby", row("stolon_db2", "stolon_db2", "streaming"), false},
		{"without a slot", row("stolon_db2", "", "streaming"), true},
		{"in upper case", row("STOLON_DB2", "", "streaming"), true},
		{"with another slot", row("stolon_db2", "stolon_db3", "streaming"), true},
		{"catching up, which may end at any moment", row("stolon_db2", "", "catchup"), true},
		{"still waiting for its slot", row("stolon_db2", "", "startup"), false},
		{"with a name that isn't listed", row("stolon_db3", "", "streaming"), false},
		{"with a name of its own", row("archive", "", "streaming"), false},
	} {
		s := postgresql.Sample{Primary: true, SyncNames: "stolon_db2", Standbys: []postgresql.ReplicationRow{tt.row}}
		r := observation{Queried: true, Sample: s,
			Impostors: findImpostors(&s)}
		if got := len(conf.ConfirmingImpostors(r)) > 0; got != tt.want {
			t.Errorf("%s: impostor %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A standby that was removed from the list because of an impostor must not be added again between two
// connections of that impostor, or the list would flap forever.
func TestStandbyStaysUnverifiedAfterLeavingTheList(t *testing.T) {
	impostor := []postgresql.ReplicationRow{{ApplicationName: "stolon_db2", State: "streaming"}}
	var tracker syncTracker
	for _, step := range []struct {
		name  string
		at    time.Duration
		names string
		rows  []postgresql.ReplicationRow
		want  int
	}{
		{"the impostor confirms", 10 * time.Second, "stolon_db2", impostor, 1},
		{"no longer listed, and briefly disconnected", 12 * time.Second, "stolon_db3", nil, 1},
		{"reconnected", 15 * time.Second, "stolon_db3", impostor, 1},
		{"still connected", 5 * time.Minute, "stolon_db3", impostor, 1},
		{"disconnected", 5*time.Minute + 30*time.Second, "stolon_db3", nil, 1},
		{"timed out", 7 * time.Minute, "stolon_db3", nil, 0},
	} {
		list := conf.SyncList{Active: true, Names: step.names}
		sample := &postgresql.Sample{Primary: true, SyncNames: step.names, Standbys: step.rows}
		r := observation{At: mono.Time(step.at), Queried: true, Sample: *sample,
			Impostors: findImpostors(sample)}

		tracker.observe(r, list)
		tracker.observe(r, list) // the first sample after an impostor proves nothing

		if len(tracker.unverified) != step.want {
			t.Errorf("%s: unverified %v, want %d", step.name, tracker.unverified, step.want)
		}
	}
}

// A standby that is in sync must flush a later position again after each of these changes (protocol.md K8).
func TestStandbyMustCatchUpAgain(t *testing.T) {
	for name, change := range map[string]func(*observation, *conf.SyncList){
		"new generation":             func(o *observation, _ *conf.SyncList) { o.Generation++ },
		"the list took effect again": func(_ *observation, list *conf.SyncList) { list.Epoch++ },
	} {
		var tracker syncTracker
		list := conf.SyncList{Active: true, Names: "stolon_db2"}
		o := observation{Queried: true, Primary: true, SyncNames: list.Names, Position: 100}
		o.Standbys = []postgresql.ReplicationRow{
			{ApplicationName: "stolon_db2", Slot: "stolon_db2", State: "streaming", SyncState: "sync", Flush: 100},
		}
		tracker.observe(o, list)

		o.Position = 200
		before := tracker.observe(o, list)
		change(&o, &list)
		if after := tracker.observe(o, list); len(before) != 1 || len(after) != 0 {
			t.Errorf("%s: in sync before %v, after %v; want db2, then none", name, before, after)
		}
	}
}
