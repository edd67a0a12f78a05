package kv

import (
	"cmp"
	"maps"
	"slices"
)

// Merge returns one change with the effect of c followed by next. Its keys are sorted,
// and no key is both put and deleted.
func (c Change) Merge(next Change) Change {
	if next.Reset {
		return next
	}
	puts := map[string]Pair{}
	for _, pair := range c.Puts {
		puts[pair.Key] = pair
	}
	deletes := map[string]bool{}
	for _, k := range c.Deletes {
		deletes[k] = true
	}
	for _, k := range next.Deletes {
		delete(puts, k)
		deletes[k] = true
	}
	for _, pair := range next.Puts {
		puts[pair.Key] = pair
		delete(deletes, pair.Key)
	}
	merged := Change{Reset: c.Reset, Puts: sortedKVs(puts), Revision: next.Revision}
	if !c.Reset { // after a Reset there is nothing else to delete
		merged.Deletes = slices.Sorted(maps.Keys(deletes))
	}
	return merged
}

// SendMerged puts next into ch, a channel with room for one change, merged with the
// change that its reader has not taken yet. It never blocks. Only one goroutine may
// send to ch.
func SendMerged(ch chan Change, next Change) {
	select {
	case waiting := <-ch:
		next = waiting.Merge(next)
	default:
	}
	ch <- next
}

func sortedKVs(m map[string]Pair) []Pair {
	if len(m) == 0 {
		return nil
	}
	kvs := make([]Pair, 0, len(m))
	for _, pair := range m {
		kvs = append(kvs, pair)
	}
	slices.SortFunc(kvs, func(a, b Pair) int { return cmp.Compare(a.Key, b.Key) })
	return kvs
}
