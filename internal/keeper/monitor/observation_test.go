package monitor

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// protocol.md K5. The primary's timeline begins at 100.
func TestJoinedNeedsReplay(t *testing.T) {
	for name, tt := range map[string]struct {
		row  postgresql.ReplicationRow
		want bool
	}{
		"has replayed the new timeline": {postgresql.ReplicationRow{Sent: 150, Flush: 150, Replay: 150}, true},
		"is at the fork":                {postgresql.ReplicationRow{Sent: 100, Flush: 100, Replay: 100}, false},
		"has skipped the fork":          {postgresql.ReplicationRow{Sent: 250, Flush: 250, Replay: 100}, false},
		"has diverged":                  {postgresql.ReplicationRow{Sent: 100, Flush: 120, Replay: 120}, false},
		"has diverged, and streams":     {postgresql.ReplicationRow{Sent: 250, Flush: 250, Replay: 120}, false},
	} {
		tt.row.Slot = "stolon_db2"
		sample := postgresql.Sample{
			Primary:  true,
			History:  []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 100}},
			Standbys: []postgresql.ReplicationRow{tt.row},
		}
		if joined := followersIn(postgresql.Observation{Sample: sample}).Joined; (len(joined) == 1) != tt.want {
			t.Errorf("%s: Joined = %v, want joined: %t", name, joined, tt.want)
		}
	}
}

// A change of Joined wakes the executor, so it must not depend on the load.
func TestStandbyStaysJoinedWhileItsSenderLasts(t *testing.T) {
	var tracker followerTracker
	for i, tt := range []struct {
		row  postgresql.ReplicationRow
		want bool
	}{
		{postgresql.ReplicationRow{PID: 1, Sent: 150, Flush: 150, Replay: 150}, true},
		{postgresql.ReplicationRow{PID: 1, Sent: 250, Flush: 200, Replay: 150}, true},
		{postgresql.ReplicationRow{PID: 2, Sent: 250, Flush: 200, Replay: 150}, false},
	} {
		tt.row.Slot = "stolon_db2"
		o := postgresql.Observation{Queried: true,
			Sample: postgresql.Sample{Primary: true, Standbys: []postgresql.ReplicationRow{tt.row}}}
		o.Followers = followersIn(o)
		if joined := tracker.joined(o); (len(joined) == 1) != tt.want {
			t.Errorf("sample %d: joined = %v, want joined: %t", i, joined, tt.want)
		}
	}
}
