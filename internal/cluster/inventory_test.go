package cluster

import (
	"slices"
	"testing"

	"stolon/internal/postgresql/wal"
)

func TestLosses(t *testing.T) {
	target := KeeperInfo{
		SyncedSlots: []string{"synced"}, PostgresState: &PostgresState{OlderWalFile: "000000010000000000000004"},
	}
	for name, tt := range map[string]struct {
		master Inventory
		want   []string
	}{
		"nothing":           {},
		"synchronised slot": {master: Inventory{Slots: []string{"synced"}}},
		"other slots":       {Inventory{Slots: []string{"a", "b", "synced"}}, []string{"replication slots: a, b"}},
		"many tables": {
			Inventory{Unlogged: []string{"app.public.t"}, UnloggedCount: 3},
			[]string{"the contents of unlogged tables and sequences: app.public.t and 2 more"},
		},
		"removed WAL": {
			Inventory{SlotPositions: map[string]wal.LSN{"stolon_a": 0x3ffffff, "stolon_b": 0x4000000}},
			[]string{"WAL that the client of slot stolon_a has not received"},
		},
		"incomplete": {
			Inventory{Incomplete: "timeout"},
			[]string{"any replication slots and unlogged tables that could not be listed: timeout"},
		},
	} {
		if got := tt.master.Losses(target, []string{"a", "b"}); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
