package cluster

import (
	"slices"
	"testing"
)

func TestLosses(t *testing.T) {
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
		"incomplete": {
			Inventory{Incomplete: "timeout"},
			[]string{"any replication slots and unlogged tables that could not be listed: timeout"},
		},
	} {
		if got := tt.master.Losses([]string{"synced"}); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
