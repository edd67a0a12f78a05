package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"stolon/internal/keeper/archive/decide"
	"stolon/internal/store"
)

// ledgerKey is the key of the ledger below ext/.
const ledgerKey = "archive"

// storedLedger is the ledger in the store, with a cache. Several goroutines may use it.
type storedLedger struct {
	store   *store.Client
	timeout time.Duration

	mu     sync.Mutex
	cached store.KV
	loaded bool
}

// watch keeps the cache current until ctx ends.
func (s *storedLedger) watch(ctx context.Context) {
	key := s.store.ExtKey(ledgerKey)
	for change := range s.store.Watch(ctx, key) {
		if change.Reset || len(change.Deletes) > 0 {
			s.mu.Lock()
			s.cached = store.KV{}
			s.loaded = false
			s.mu.Unlock()
		}
		var current store.KV
		for _, kv := range change.Puts {
			if kv.Key == key {
				current = kv
			}
		}
		s.cache(current)
	}
}

func (s *storedLedger) cache(kv store.KV) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if kv.Revision >= s.cached.Revision {
		s.cached = kv
		s.loaded = true
	}
}

// get returns the cluster's ledger, which may be outdated. It reads the store only if nothing is cached.
func (s *storedLedger) get(ctx context.Context, clusterUID string) (decide.Ledger, error) {
	s.mu.Lock()
	kv := s.cached
	loaded := s.loaded
	s.mu.Unlock()
	if loaded {
		return decodeLedger(kv, clusterUID), nil
	}
	kv, err := s.read(ctx)
	return decodeLedger(kv, clusterUID), err
}

func (s *storedLedger) read(ctx context.Context) (store.KV, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	kv, err := s.store.Get(ctx, s.store.ExtKey(ledgerKey))
	if err != nil {
		return store.KV{}, fmt.Errorf("read archive ledger: %w", err)
	}
	if kv == nil {
		kv = &store.KV{}
	}
	s.cache(*kv)
	return *kv, nil
}

// decodeLedger returns an empty ledger in place of one that is missing, damaged or another cluster's.
func decodeLedger(kv store.KV, clusterUID string) decide.Ledger {
	var l decide.Ledger
	if json.Unmarshal(kv.Value, &l) != nil || l.ClusterUID != clusterUID {
		return decide.Ledger{ClusterUID: clusterUID}
	}
	return l
}

// update changes the ledger by compare-and-swap, on condition that the cluster data is still that of state.
// It doesn't use the store if edit leaves the cached ledger as it is. edit is called again after a conflict.
// The error wraps store.ErrConflict if the cluster data has changed.
func (s *storedLedger) update(ctx context.Context, state State, edit func(decide.Ledger) decide.Ledger) error {
	const attempts = 5
	clusterUID := state.Data.Cluster.UID
	key := s.store.ExtKey(ledgerKey)
	cached, err := s.get(ctx, clusterUID)
	if err != nil || bytes.Equal(store.Encode(edit(cached)), store.Encode(cached)) {
		return err
	}

	for range attempts {
		var kv store.KV
		if kv, err = s.read(ctx); err != nil {
			return err
		}
		value := store.Encode(edit(decodeLedger(kv, clusterUID)))
		if bytes.Equal(value, kv.Value) {
			return nil
		}

		conditions := []store.Condition{
			{Key: key, Revision: kv.Revision},
			{Key: s.store.ClusterDataKey(), Revision: state.Revision},
		}
		limited, cancel := context.WithTimeout(ctx, s.timeout)
		_, err = s.store.Commit(limited, conditions, []store.Op{{Key: key, Value: value}})
		cancel()
		if err == nil {
			_, err = s.read(ctx) // the next caller must not depend on the watch
			return err
		}
		if !errors.Is(err, store.ErrConflict) {
			break
		}
	}
	return fmt.Errorf("update archive ledger: %w", err)
}
