package kv_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"stolon/internal/store/kv"
)

func pair(key, value string, rev int64) kv.Pair {
	return kv.Pair{Key: key, Value: []byte(value), Revision: rev}
}

func TestMirror(t *testing.T) {
	tests := []struct {
		name    string
		changes []kv.Change
		want    kv.Snapshot
	}{
		{"puts and deletes", []kv.Change{
			{Reset: true, Puts: []kv.Pair{pair("b", "1", 1), pair("a", "1", 2)}, Revision: 2},
			{Puts: []kv.Pair{pair("c", "1", 3)}, Deletes: []string{"b"}, Revision: 3},
		}, kv.Snapshot{Pairs: []kv.Pair{pair("a", "1", 2), pair("c", "1", 3)}, Revision: 3}},
		{"a reset forgets", []kv.Change{
			{Reset: true, Puts: []kv.Pair{pair("a", "1", 1)}, Revision: 1},
			{Reset: true, Puts: []kv.Pair{pair("b", "1", 5)}, Revision: 5},
		}, kv.Snapshot{Pairs: []kv.Pair{pair("b", "1", 5)}, Revision: 5}},
		{"an older change is dropped", []kv.Change{
			{Reset: true, Puts: []kv.Pair{pair("a", "2", 5)}, Revision: 5},
			{Puts: []kv.Pair{pair("a", "1", 4)}, Revision: 4},
		}, kv.Snapshot{Pairs: []kv.Pair{pair("a", "2", 5)}, Revision: 5}},
		{"a reset of a restored store is believed", []kv.Change{
			{Reset: true, Puts: []kv.Pair{pair("a", "2", 5)}, Revision: 5},
			{Reset: true, Puts: []kv.Pair{pair("a", "1", 2)}, Revision: 2},
		}, kv.Snapshot{Pairs: []kv.Pair{pair("a", "1", 2)}, Revision: 2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var m kv.Mirror
			if m.Synced() {
				t.Error("synced before the first change")
			}
			for _, ch := range tt.changes {
				m.Apply(ch)
			}
			if got := m.Snapshot(); !m.Synced() || !reflect.DeepEqual(got, tt.want) {
				t.Errorf("snapshot = %+v, want %+v", got, tt.want)
			}
		})
	}
}

// Merged changes have the same effect as the single ones, however they are grouped.
func TestMerge(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for range 500 {
		one, ch := kv.Mirror{}, make(chan kv.Change, 1)
		var merged kv.Mirror
		take := func() {
			select {
			case c := <-ch:
				merged.Apply(c)
			default:
			}
		}
		for rev := range int64(20) {
			next := kv.Change{Revision: rev + 1, Reset: rev == 0 || r.IntN(10) == 0}
			for k := range 4 {
				key := fmt.Sprint(k)
				switch r.IntN(4) {
				case 0:
					next.Puts = append(next.Puts, pair(key, fmt.Sprint(rev), rev+1))
				case 1:
					if !next.Reset {
						next.Deletes = append(next.Deletes, key)
					}
				}
			}
			one.Apply(next)
			kv.SendMerged(ch, next)
			if r.IntN(3) == 0 {
				take()
			}
		}
		take()
		if got, want := merged.Snapshot(), one.Snapshot(); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: merged %+v, want %+v", seed, got, want)
		}
	}
}
