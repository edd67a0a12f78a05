package monitor

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Only the standby's own slot tells it from others.
func TestWhoIsAnImpostor(t *testing.T) {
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
		{"with another slot", row("stolon_db2", "stolon_db3", "streaming"), true},
		{"catching up, which may be over at any moment", row("stolon_db2", "", "catchup"), true},
		{"still waiting for its slot", row("stolon_db2", "", "startup"), false},
		{"under a name that isn't listed", row("stolon_db3", "", "streaming"), false},
		{"under a name of its own", row("archive", "", "streaming"), false},
	} {
		s := postgresql.Sample{Primary: true, SyncNames: "stolon_db2", Standbys: []postgresql.ReplicationRow{tt.row}}
		if got := len(Report{Sample: &s, impostors: impostors(&s)}.confirming()) > 0; got != tt.want {
			t.Errorf("%s: impostor %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A standby that was dropped for its impostor is not proposed again between two
// connections of that: it would be listed and dropped for ever.
func TestADoubtOutlivesTheList(t *testing.T) {
	impostor := postgresql.ReplicationRow{ApplicationName: "stolon_db2", State: "streaming"}
	var s Observation
	for _, step := range []struct {
		name  string
		at    time.Duration
		names string
		rows  []postgresql.ReplicationRow
		want  int
	}{
		{"it confirms", 10 * time.Second, "stolon_db2", []postgresql.ReplicationRow{impostor}, 1},
		{"not listed any more, and gone for a moment", 12 * time.Second, "stolon_db3", nil, 1},
		{"back", 15 * time.Second, "stolon_db3", []postgresql.ReplicationRow{impostor}, 1},
		{"still there", 5 * time.Minute, "stolon_db3", []postgresql.ReplicationRow{impostor}, 1},
		{"gone", 5*time.Minute + 30*time.Second, "stolon_db3", nil, 1},
		{"gone for good", 7 * time.Minute, "stolon_db3", nil, 0},
	} {
		s.SyncList = pgconfig.SyncList{State: pgconfig.ListActive, Names: step.names}
		r := Report{At: mono.Time(step.at), Sample: &postgresql.Sample{Primary: true, SyncNames: step.names, Standbys: step.rows}}
		r.impostors = impostors(r.Sample)
		s.findInSync(&r, true)
		s.findInSync(&r, true) // the look after one with an impostor proves nothing yet
		if len(s.Unverified) != step.want {
			t.Errorf("%s: doubted %v, want %d", step.name, s.Unverified, step.want)
		}
	}
}

func TestWhichFollowersAreMissing(t *testing.T) {
	const moment = 5 * time.Second
	db := &cluster.DB{Spec: &cluster.DBSpec{Followers: []string{"db2", "db3"}}}
	var f followers
	for _, step := range []struct {
		name    string
		pid     int
		at      time.Duration
		streams []string
		want    []string
	}{
		{"just started", 1, 0, nil, nil},
		{"one has come", 1, time.Second, []string{"db2"}, nil},
		{"and is gone", 1, 2 * time.Second, nil, []string{"db2"}},
		{"the other never came", 1, 6 * time.Second, []string{"db2"}, []string{"db3"}},
		{"started again", 2, 7 * time.Second, nil, nil},
		{"neither came", 2, 13 * time.Second, nil, []string{"db2", "db3"}},
	} {
		r := Report{At: mono.Time(step.at), Sample: &postgresql.Sample{Primary: true}}
		r.DataDir.PID = step.pid
		for _, uid := range step.streams {
			r.Sample.Standbys = append(r.Sample.Standbys, postgresql.ReplicationRow{Slot: conf.SlotName(uid), State: "streaming"})
		}
		if got := f.withoutStream(r, db, moment); !slices.Equal(got, step.want) {
			t.Errorf("%s: missing %q, want %q", step.name, got, step.want)
		}
	}
}

// A standby was away when the master was replaced. Its slot on the new one begins at
// a checkpoint that it never came to, and says nothing of its disk.
func TestANewSlotTellsNothingOfItsStandby(t *testing.T) {
	var f followers
	for _, step := range []struct {
		name string
		rows []postgresql.ReplicationRow
		slot wal.LSN
		want wal.LSN
	}{
		{"the slot is new", nil, 100, 0},
		{"the standby has connected", []postgresql.ReplicationRow{{Slot: "stolon_db2"}}, 100, 0},
		{"it has told where it is", []postgresql.ReplicationRow{{Slot: "stolon_db2", Flush: 60}}, 60, 60},
		{"it is gone", nil, 70, 70},
	} {
		s := postgresql.Sample{Primary: true, Standbys: step.rows, Flushed: map[string]wal.LSN{"stolon_db2": step.slot}}
		if got := f.flushed(&s)["db2"]; got != step.want {
			t.Errorf("%s: the standby is said to have flushed %d, want %d", step.name, got, step.want)
		}
	}
}
