package kv

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
)

// QueueCandidacy implements the election recipe of etcd's concurrency package, which 0.17 uses. Each candidate has one
// key, which is attached to the lease of its session and never written again. The candidate whose key was created first
// leads. A key without a lease doesn't count, because nothing would ever delete it.
type QueueCandidacy struct {
	session  *Session
	revision int64 // revision of the key
	elected  chan struct{}
	stop     context.CancelFunc
	done     chan struct{}
}

// EnterQueue creates the candidate's key, whose value is its UID, and returns a candidacy that watches the other keys
// in the background until ctx ends.
func EnterQueue(ctx context.Context, b Backend, background *Background, key Op) (Candidacy, error) {
	// In a slow store, the lease would not outlast this write and the caller's first renewal.
	background.Go(ctx, func(ctx context.Context) { _ = key.Lease.Renew(ctx) })

	created, err := b.Commit(ctx, []Condition{{Key: key.Key}}, []Op{key})
	if err != nil {
		// The key may have been written. Revoking the lease deletes it; if that fails too, the lease expires.
		background.Go(context.WithoutCancel(ctx), func(ctx context.Context) { _ = key.Lease.Revoke(ctx) })
		return nil, fmt.Errorf("enter the election: %w", err)
	}

	ctx, stop := context.WithCancel(ctx)
	q := &QueueCandidacy{
		session: NewSession(key.Lease, key.Key), revision: created,
		elected: make(chan struct{}), stop: stop, done: make(chan struct{}),
	}
	changes := b.Watch(ctx, path.Dir(key.Key)+"/")
	if !background.Go(ctx, func(context.Context) { q.Follow(changes) }) {
		stop()
		return nil, errors.New("enter the election: the client of the store is closed")
	}
	return q, nil
}

// DeposeFromQueue revokes the leases of the candidate uid below prefix. The recipe's keys
// end with the lease's id in hexadecimal digits; leaseOf returns the lease with that id.
func DeposeFromQueue(ctx context.Context, b Backend, prefix, uid string, leaseOf func(id int64) Lease) error {
	snap, err := b.List(ctx, prefix+"/")
	if err != nil {
		return fmt.Errorf("depose %s: %w", uid, err)
	}
	for _, pair := range snap.Pairs {
		id, err := strconv.ParseInt(strings.TrimPrefix(pair.Key, prefix+"/"), 16, 64)
		if err != nil || string(pair.Value) != uid {
			continue
		}
		if err := leaseOf(id).Revoke(ctx); err != nil {
			return fmt.Errorf("depose %s: %w", uid, err)
		}
	}
	return nil
}

// Follow reads the changes below the election's prefix until they or the candidacy end. It closes Elected when no older
// candidate is left, and marks the session as lost when the candidate's own key is deleted. Call it once.
func (q *QueueCandidacy) Follow(changes <-chan Change) {
	defer close(q.done)
	defer q.stop()
	var m Mirror
	elected := false
	for ch := range changes {
		m.Apply(ch)
		snap := m.Snapshot()
		if snap.Revision < q.revision {
			continue // the change predates the candidate's key
		}

		queued, older := false, false
		for _, pair := range snap.Pairs {
			queued = queued || (pair.Key == q.session.key && pair.Revision == q.revision)
			older = older || (pair.Leased && pair.Revision < q.revision)
		}

		switch {
		case !queued:
			q.session.MarkLost()
			return
		case !older && !elected:
			elected = true
			close(q.elected)
		}
	}
}

// Elected implements Candidacy.
func (q *QueueCandidacy) Elected() <-chan struct{} { return q.elected }

// Lease implements Candidacy.
func (q *QueueCandidacy) Lease() Lease { return q.session }

// Leading implements Candidacy.
func (q *QueueCandidacy) Leading() Condition {
	select {
	case <-q.elected:
		// Revisions are not reused and no older candidate can join, so the candidate leads for as long as its key has this
		// revision.
		return Condition{Key: q.session.key, Revision: q.revision}
	default:
		return Condition{Key: q.session.key, Revision: -1} // never holds
	}
}

// Resign implements Candidacy.
func (q *QueueCandidacy) Resign(ctx context.Context) error {
	q.stop()
	<-q.done
	if err := q.session.Revoke(ctx); err != nil {
		return fmt.Errorf("resign: %w", err)
	}
	return nil
}
