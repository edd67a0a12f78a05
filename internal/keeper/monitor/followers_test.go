package monitor

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

func TestDisconnectedFollowers(t *testing.T) {
	const gracePeriod = 5 * time.Second
	db := &cluster.DB{Spec: &cluster.DBSpec{Followers: []string{"db2", "db3"}}}
	var f followerTracker
	for _, step := range []struct {
		name    string
		pid     int
		at      time.Duration
		streams []string
		want    []string
	}{
		{"just started", 1, 0, nil, nil},
		{"one has connected", 1, time.Second, []string{"db2"}, nil},
		{"it has disconnected", 1, 2 * time.Second, nil, []string{"db2"}},
		{"the other never connected", 1, 6 * time.Second, []string{"db2"}, []string{"db3"}},
		{"restarted", 2, 7 * time.Second, nil, nil},
		{"neither has connected", 2, 13 * time.Second, nil, []string{"db2", "db3"}},
	} {
		r := observation{At: mono.Time(step.at), Queried: true, Primary: true}
		r.PID = step.pid
		for _, uid := range step.streams {
			row := postgresql.ReplicationRow{Slot: conf.SlotName(uid), State: "streaming"}
			r.Standbys = append(r.Standbys, row)
		}
		if got := f.noSender(r, db, gracePeriod); !slices.Equal(got, step.want) {
			t.Errorf("%s: disconnected %q, want %q", step.name, got, step.want)
		}
	}
}

// A standby was down when the master was replaced. Its slot on the new master begins at a checkpoint
// that it never reached.
func TestNewSlotIsNotAFlushPosition(t *testing.T) {
	var f followerTracker
	for _, step := range []struct {
		name string
		rows []postgresql.ReplicationRow
		slot wal.LSN
		want wal.LSN
	}{
		{"the slot is new", nil, 100, 0},
		{"the standby has connected", []postgresql.ReplicationRow{{Slot: "stolon_db2"}}, 100, 0},
		{"it has reported a position", []postgresql.ReplicationRow{{Slot: "stolon_db2", Flush: 60}}, 60, 60},
		{"it has disconnected", nil, 70, 70},
	} {
		s := postgresql.Sample{Primary: true, Standbys: step.rows, SlotPositions: map[string]wal.LSN{"stolon_db2": step.slot}}
		if got := f.flushed(&s)["db2"]; got != step.want {
			t.Errorf("%s: flush position %d, want %d", step.name, got, step.want)
		}
	}
}
