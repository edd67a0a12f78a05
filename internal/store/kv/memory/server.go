// Package memory implements kv.Backend inside the process, for tests and the simulator. It has the semantics of etcd,
// and can inject faults. It does no I/O and reads the time only through package time, so testing/synctest can
// virtualize it.
//
// Start with New. Server.Client returns the backends, each with its own Hook.
package memory

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"stolon/internal/store/kv"
)

// A Server is one store, shared by its clients.
type Server struct {
	mu        sync.Mutex
	revision  int64
	kvs       map[string]entry
	leases    map[int64]*lease
	lastLease int64
	watchers  []*watcher // in the order of their creation
}

type entry struct {
	value    []byte // shared with readers; never modified
	revision int64  // of the last write
	created  int64  // revision of the key's creation
	lease    int64  // 0: none
}

type lease struct {
	id       int64
	ttl      time.Duration
	deadline time.Time
	timer    *time.Timer
}

// A watcher collects the changes below one prefix until they are taken.
type watcher struct {
	prefix     string
	pending    kv.Change
	hasPending chan struct{} // holds a token while pending is not taken
}

// New returns an empty store.
func New() *Server {
	return &Server{revision: 1, kvs: map[string]entry{}, leases: map[int64]*lease{}}
}

// Revision returns the current revision.
func (s *Server) Revision() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	return s.revision
}

// Dump returns all keys, for invariants and failure messages. It calls no hook.
func (s *Server) Dump() kv.Snapshot { return s.keysBelow("") }

// ExpireAll ends every lease now.
func (s *Server) ExpireAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.leases)) {
		s.endLease(s.leases[id])
	}
}

func (s *Server) get(key string) *kv.Pair {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	e, ok := s.kvs[key]
	if !ok {
		return nil
	}
	pair := e.pair(key)
	return &pair
}

func (s *Server) keysBelow(prefix string) kv.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	return s.snapshot(prefix)
}

// snapshot returns everything below the prefix. The caller holds mu.
func (s *Server) snapshot(prefix string) kv.Snapshot {
	snap := kv.Snapshot{Revision: s.revision}
	for key, e := range s.kvs {
		if strings.HasPrefix(key, prefix) {
			snap.Pairs = append(snap.Pairs, e.pair(key))
		}
	}
	slices.SortFunc(snap.Pairs, func(a, b kv.Pair) int { return cmp.Compare(a.Key, b.Key) })
	return snap
}

func (s *Server) apply(conds []kv.Condition, ops []kv.Op) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()

	written := map[string]bool{}
	for _, op := range ops {
		if written[op.Key] {
			return 0, fmt.Errorf("key %q is written twice in one commit", op.Key)
		}
		written[op.Key] = true
	}
	for _, c := range conds {
		if !s.holds(c) {
			return 0, kv.ErrConflict
		}
	}
	for _, op := range ops {
		if !op.Delete && op.Lease != nil && s.leases[leaseID(op.Lease)] == nil {
			return 0, kv.ErrLeaseLost
		}
	}

	var puts []kv.Pair
	var deletes []string
	next := s.revision + 1
	for _, op := range ops {
		old, exists := s.kvs[op.Key]
		if op.Delete {
			if exists {
				delete(s.kvs, op.Key)
				deletes = append(deletes, op.Key)
			}
			continue
		}
		e := entry{value: slices.Clone(op.Value), revision: next, created: next}
		if exists {
			e.created = old.created
		}
		if op.Lease != nil {
			e.lease = leaseID(op.Lease)
		}
		s.kvs[op.Key] = e
		puts = append(puts, e.pair(op.Key))
	}
	s.notifyWatchers(puts, deletes)
	return s.revision, nil
}

func (s *Server) holds(c kv.Condition) bool {
	e, exists := s.kvs[c.Key]
	if c.Lease != nil {
		return exists && e.lease == leaseID(c.Lease)
	}
	return e.revision == c.Revision
}

func (s *Server) addLease(ttl time.Duration) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	s.lastLease++
	ttl = max(ttl+time.Second-1, time.Second).Truncate(time.Second)
	l := &lease{id: s.lastLease, ttl: ttl, deadline: time.Now().Add(ttl)}
	l.timer = time.AfterFunc(ttl, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endExpiredLeases()
	})
	s.leases[l.id] = l
	return l.id
}

func (s *Server) extendLease(id int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	l := s.leases[id]
	if l == nil {
		return kv.ErrLeaseLost
	}
	l.deadline = time.Now().Add(l.ttl)
	l.timer.Reset(l.ttl)
	return nil
}

func (s *Server) revokeLease(id int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	if l := s.leases[id]; l != nil {
		s.endLease(l)
	}
}

// endExpiredLeases ends the leases that are due, the earliest first. Every request
// begins with it, so that what a request sees doesn't depend on whether the timers of
// the same instant have run.
func (s *Server) endExpiredLeases() {
	now := time.Now()
	var due []*lease
	for _, l := range s.leases {
		if !l.deadline.After(now) {
			due = append(due, l)
		}
	}
	slices.SortFunc(due, func(a, b *lease) int { return cmp.Or(a.deadline.Compare(b.deadline), cmp.Compare(a.id, b.id)) })
	for _, l := range due {
		s.endLease(l)
	}
}

// endLease removes a lease and its keys.
func (s *Server) endLease(l *lease) {
	l.timer.Stop()
	delete(s.leases, l.id)
	var deletes []string
	for _, key := range slices.Sorted(maps.Keys(s.kvs)) {
		if s.kvs[key].lease == l.id {
			delete(s.kvs, key)
			deletes = append(deletes, key)
		}
	}
	s.notifyWatchers(nil, deletes)
}

// notifyWatchers creates the revision of a write and delivers it to the watchers.
func (s *Server) notifyWatchers(puts []kv.Pair, deletes []string) {
	if len(puts)+len(deletes) == 0 {
		return
	}
	s.revision++
	for _, w := range s.watchers {
		ch := kv.Change{Revision: s.revision}
		for _, pair := range puts {
			if strings.HasPrefix(pair.Key, w.prefix) {
				ch.Puts = append(ch.Puts, pair)
			}
		}
		for _, k := range deletes {
			if strings.HasPrefix(k, w.prefix) {
				ch.Deletes = append(ch.Deletes, k)
			}
		}
		if len(ch.Puts)+len(ch.Deletes) > 0 {
			w.addPending(ch)
		}
	}
}

// addWatcher returns a watcher whose first change is everything below prefix.
func (s *Server) addWatcher(prefix string) *watcher {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	snap := s.snapshot(prefix)
	w := &watcher{prefix: prefix, hasPending: make(chan struct{}, 1)}
	w.addPending(kv.Change{Reset: true, Puts: snap.Pairs, Revision: snap.Revision})
	s.watchers = append(s.watchers, w)
	return w
}

func (s *Server) unwatch(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.watchers, w); i >= 0 {
		s.watchers = slices.Delete(s.watchers, i, i+1)
	}
}

// takePending returns what w has collected since the last call, and whether there is
// any.
func (s *Server) takePending(w *watcher) (ch kv.Change, some bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endExpiredLeases()
	ch, w.pending = w.pending, kv.Change{}
	select {
	case <-w.hasPending:
	default:
	}
	return ch, ch.Reset || len(ch.Puts)+len(ch.Deletes) > 0
}

// addPending adds a change to what the watcher has not taken yet. The caller holds the
// server's mu.
func (w *watcher) addPending(ch kv.Change) {
	w.pending = w.pending.Merge(ch)
	select {
	case w.hasPending <- struct{}{}:
	default:
	}
}

func (e entry) pair(key string) kv.Pair {
	return kv.Pair{Key: key, Value: e.value, Revision: e.revision, Leased: e.lease != 0}
}

// leaseID returns the ID of a lease. It panics if the lease is another backend's.
func leaseID(l kv.Lease) int64 {
	if l, ok := kv.BackendLease(l).(*clientLease); ok {
		return l.id
	}
	panic(errors.New("memory: a lease of another backend"))
}
