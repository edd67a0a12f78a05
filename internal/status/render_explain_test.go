package status

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func at(ms int) time.Time {
	return time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC).Add(time.Duration(ms) * time.Millisecond)
}

// TestManualShowsCurrentExplanation has a whole explanation.
func TestExplainVariantsOfAFailover(t *testing.T) {
	type change = cluster.MasterChange
	withEntry := func(what event.Code, keeper, why string) func(*change) {
		return func(c *change) { c.Entries = cluster.History{{What: what, Keeper: keeper, Why: why}} }
	}

	for name, tt := range map[string]struct {
		edit     func(*change)
		want     []string
		unwanted string
	}{
		"the time of the failure is unknown": {
			edit: func(*change) {},
			want: []string{
				"- 1.5s from when k1 was last known to be healthy",
				"had no master for 240ms to 1.74s, depending on when k1 failed\n",
				"it lacked 4 kB of the WAL",
			},
		},
		"other processes noticed it": {
			edit: func(c *change) { c.Failure.Lost = at(-600) },
			want: []string{"- 600ms from when other processes lost contact with k1", "had no master for 840ms\n"},
		},
		"the keeper was stopped": {
			edit: func(c *change) { c.Failure.Stopped, c.Election.Complete = true, true },
			want: []string{"- 1.5s from when k1 was stopped", "for 1.74s\n", "Nothing. k1 was shut down normally"},
		},
		"failkeeper with a clean shutdown": {
			edit:     func(c *change) { c.Election.Complete = true },
			want:     []string{"Nothing. k1 was shut down normally"},
			unwanted: "last known to be healthy",
		},
		"switchover": {
			edit: func(c *change) { c.Planned, c.Why = true, "requested" },
			want: []string{"k2 took over from k1 in a switchover. Reason: requested. Decided by sentinel s.", "Nothing."},
		},
		"unclean shutdown": {edit: withEntry(event.UncleanMasterShutdown, "", "x"), want: []string{"as it was told to: x"}},
		"fetched WAL":      {edit: withEntry(event.FetchedWAL, "k2", "2 MB"), want: []string{"it first fetched 2 MB"}},
		"lost slot": {
			edit: withEntry(event.UnreplicatedDataLost, "k1", "a slot"),
			want: []string{"Only what PostgreSQL doesn't replicate", ": a slot."},
		},
		"in progress, with synchronous replication": {
			edit: func(c *change) {
				c.Election.Synchronous, c.Election.CommitGuard = true, true
				c.Routed, c.Writable = time.Time{}, time.Time{}
			},
			want: []string{"No acknowledged commit", "- clients have not been forwarded to it\n"},
		},
		"without the commit guard": {
			edit: func(c *change) { c.Election.Synchronous = true },
			want: []string{"k1 had reported no commit guard"},
		},
		"commits still wait": {
			edit: func(c *change) { c.Writable = time.Time{} },
			want: []string{"- commits wait for a synchronous standby"},
		},
		"commits waited": {
			edit: func(c *change) { c.Writable = at(30_240) },
			want: []string{"- 30s until its synchronous standbys confirmed commits\n- in total, clients could not commit"},
		},
	} {
		c := change{
			From: "k1", To: "k2", Why: "the master is dead", By: "sentinel s",
			Fenced: at(0), Elected: at(27), Routed: at(240), Writable: at(240),
			Failure: event.Evidence{LastHealthy: at(-1500)}, Election: event.Evidence{Behind: 4096},
		}
		tt.edit(&c)

		got := RenderExplanation(c, time.UTC, Style{Width: 400})
		for _, part := range tt.want {
			if !strings.Contains(got, part) {
				t.Errorf("%s: got\n%s\nwant %q in it", name, got, part)
			}
		}
		if tt.unwanted != "" && strings.Contains(got, tt.unwanted) {
			t.Errorf("%s: got\n%s\nwant no %q in it", name, got, tt.unwanted)
		}
	}
}
