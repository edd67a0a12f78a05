package cluster

import (
	"slices"
	"strings"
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
		"no time for sequences": {
			Inventory{Unsearched: 7}, []string{"possibly unlogged sequences in databases that were not searched (7)"},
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

func TestOnlyLogicalSlotsAndUnloggedRowsNeedConsent(t *testing.T) {
	target := KeeperInfo{SyncedSlots: []string{"synced"}}
	for name, tt := range map[string]struct {
		master Inventory
		want   string
	}{
		"nothing":           {},
		"physical slot":     {master: Inventory{Slots: []string{"backup"}}},
		"synchronized slot": {master: Inventory{LogicalSlots: []string{"synced"}}},
		"empty table":       {master: Inventory{EmptyUnlogged: []string{"t"}, EmptyUnloggedCount: 1}},
		"sequence":          {master: Inventory{Sequences: []string{"s"}, SequenceCount: 1}},
		"logical slot":      {Inventory{LogicalSlots: []string{"a", "synced"}}, "lose logical replication slots: a;"},
		"rows":              {Inventory{Unlogged: []string{"t"}, UnloggedCount: 2}, "unlogged tables: t and 1 more;"},
		"incomplete":        {Inventory{Incomplete: "timeout"}, "could not be listed: timeout;"},
	} {
		if got := tt.master.Refusal(target); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
