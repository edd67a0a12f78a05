package archive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"stolon/internal/keeper/archive/policy"
	"stolon/internal/store"
)

// storedLedger is the ledger in the store, with a cache. It is safe for concurrent use.
type storedLedger struct {
	record  store.MutableRecord[policy.Ledger]
	timeout time.Duration

	mu     sync.Mutex
	cached *store.Versioned[policy.Ledger] // nil until the first read
}

func newStoredLedger(client *store.Client, timeout time.Duration) *storedLedger {
	return &storedLedger{record: store.ArchiveRecord[policy.Ledger](client), timeout: timeout}
}

// watch keeps the cache current until ctx ends.
func (s *storedLedger) watch(ctx context.Context) {
	for event := range s.record.Watch(ctx) {
		s.cache(event.Versioned, event.Reset || !event.Exists())
	}
}

// cache stores a version unless a newer one is cached. With force it always does.
func (s *storedLedger) cache(version store.Versioned[policy.Ledger], force bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if force || s.cached == nil || version.Revision >= s.cached.Revision {
		s.cached = &version
	}
}

// get returns the cluster's ledger, which may be outdated. It reads the store only if nothing is cached.
func (s *storedLedger) get(ctx context.Context, clusterUID string) (policy.Ledger, error) {
	s.mu.Lock()
	cached := s.cached
	s.mu.Unlock()
	if cached != nil {
		return ledgerOf(*cached, clusterUID), nil
	}
	stored, err := s.read(ctx)
	return ledgerOf(stored, clusterUID), err
}

func (s *storedLedger) read(ctx context.Context) (store.Versioned[policy.Ledger], error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	stored, err := s.record.Get(ctx)
	if err != nil {
		return stored, fmt.Errorf("read archive ledger: %w", err)
	}
	s.cache(stored, false)
	return stored, nil
}

// ledgerOf returns an empty ledger in place of one that is missing, damaged or another cluster's.
func ledgerOf(stored store.Versioned[policy.Ledger], clusterUID string) policy.Ledger {
	if stored.Unusable != nil || stored.Value.ClusterUID != clusterUID {
		return policy.Ledger{ClusterUID: clusterUID}
	}
	return stored.Value
}

// update changes the ledger by compare-and-swap, on condition that the cluster data is still that of state.
// It doesn't use the store if edit leaves the cached ledger as it is. edit is called again after a conflict.
// The error wraps store.ErrConflict if the cluster data has changed.
func (s *storedLedger) update(ctx context.Context, state State, edit func(policy.Ledger) policy.Ledger) error {
	const attempts = 5
	clusterUID := state.Data.Cluster.UID
	cached, err := s.get(ctx, clusterUID)
	if err != nil || edit(cached).Equal(cached) {
		return err
	}

	for range attempts {
		var stored store.Versioned[policy.Ledger]
		if stored, err = s.read(ctx); err != nil {
			return err
		}
		next := edit(ledgerOf(stored, clusterUID))
		if stored.Unusable == nil && next.Equal(stored.Value) {
			return nil
		}

		writeCtx, cancel := context.WithTimeout(ctx, s.timeout)
		err = s.record.CompareAndSwapWithData(writeCtx, stored.Revision, state.Revision, next)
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
