package kv

// A Mirror is a copy of the keys below a prefix that is updated with the changes of a Watch. It may lag behind the
// store.
type Mirror struct {
	kvs      map[string]Pair
	revision int64
	synced   bool
}

// Apply applies one change. It ignores a change that is older than the mirror, unless that is a Reset: the revisions of
// a restored store start lower.
func (m *Mirror) Apply(ch Change) {
	if ch.Revision < m.revision && !ch.Reset {
		return
	}
	if ch.Reset || m.kvs == nil {
		m.kvs = map[string]Pair{}
	}
	for _, k := range ch.Deletes {
		delete(m.kvs, k)
	}
	for _, pair := range ch.Puts {
		m.kvs[pair.Key] = pair
	}
	m.revision = ch.Revision
	m.synced = true
}

// Synced reports whether a change has been applied.
func (m *Mirror) Synced() bool { return m.synced }

// Get returns a key, if the mirror has it.
func (m *Mirror) Get(key string) (Pair, bool) {
	pair, ok := m.kvs[key]
	return pair, ok
}

// Snapshot returns what the mirror holds.
func (m *Mirror) Snapshot() Snapshot {
	return Snapshot{Pairs: sortedKVs(m.kvs), Revision: m.revision}
}
