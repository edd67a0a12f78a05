// Package kv defines the key-value store below package store: keys, transactions, leases, watches and
// the leader election. Start with Backend. Each implementation is a package below this one and must
// pass kvtest.Run. The endpoints, TLS files and password mean the same for every backend, and are parsed here.
//
// Only package store, the wiring of the programs and tests import it.
package kv

import (
	"context"
	"errors"
	"time"
)

// ErrConflict reports that a condition of Commit did not hold, and that nothing was written. The caller reads and
// decides again.
var ErrConflict = errors.New("the store changed since it was read")

// ErrLeaseLost reports that a lease has ended. Its keys are deleted, or will be.
var ErrLeaseLost = errors.New("lease lost")

// ErrOutcomeUnknown reports that a write was repeated after a lost response and then failed, possibly because the first
// attempt had succeeded. The caller reads to find out.
var ErrOutcomeUnknown = errors.New("a response was lost, so it is unknown whether the write has happened")

// A Pair is a key with its value. Revision is the key's modification revision: it increases with every write of the
// key, and is never reused unless the store is restored.
type Pair struct {
	Key      string
	Value    []byte
	Revision int64
	Leased   bool // the key is attached to a lease
}

// A Snapshot is all keys below a prefix at one moment, sorted by key.
type Snapshot struct {
	Pairs []Pair
	// Revision is that of the store. It increases from one snapshot of a prefix to the next.
	Revision int64
}

// A Condition must hold for a Commit to happen.
type Condition struct {
	Key string
	// Revision is the revision that the key must have; 0 means that it must not exist.
	Revision int64
	// Lease, if not nil, requires instead that the key is attached to this lease.
	Lease Lease
}

// An Op is one write of a Commit.
type Op struct {
	Key    string
	Value  []byte
	Delete bool  // remove Key; Value and Lease are not used
	Lease  Lease // if not nil, the key is deleted when the lease ends
}

// A Change is one step of a Watch.
type Change struct {
	// Reset reports that Puts is everything below the prefix, and replaces all earlier changes. The first change of a
	// Watch is a Reset, and so is the first after an interruption.
	Reset   bool
	Puts    []Pair   // sorted by key
	Deletes []string // sorted; no key is both here and in Puts
	// Revision is that of the store after this change. It decreases only with a Reset, if the store was restored from a
	// backup.
	Revision int64
}

// A Lease keeps keys alive.
type Lease interface {
	// Renew extends the lease to its full TTL, counted from some moment between call and return. It returns ErrLeaseLost
	// if the lease has ended. There is no keep-alive in the background, because a stuck process must fall silent
	// (protocol.md P6).
	Renew(ctx context.Context) error
	// Revoke ends the lease and removes its keys. A lease that has ended
	// already is no error.
	Revoke(ctx context.Context) error
}

// A Candidacy is the participation of one candidate in an election.
type Candidacy interface {
	// Elected is closed when the candidate becomes the leader. It waits in the background until Resign or the end of
	// Campaign's context.
	Elected() <-chan struct{}
	// Lease returns the lease of the session. The candidate must renew it at least every third of its TTL, elected or not;
	// the candidacy ends with it. Renew also returns ErrLeaseLost once the candidate's key is known to be deleted.
	Lease() Lease
	// Leading returns the condition for each write of the leader, which keeps a leader that was suspended and replaced
	// from acting (protocol.md S1). Before Elected is closed it returns a condition that never holds, so call it again
	// for each write.
	Leading() Condition
	// Resign leaves the election at once; the next candidate leads.
	Resign(ctx context.Context) error
}

// Backend is a key-value store. All reads are linearizable. Every call returns at the latest when ctx ends or the
// backend's request timeout has passed. A write that fails with an error other than ErrConflict or ErrLeaseLost may or
// may not have happened (protocol.md C7).
type Backend interface {
	// Get returns the key, or nil when there is none.
	Get(ctx context.Context, key string) (*Pair, error)
	// List returns all keys that start with prefix, atomically.
	List(ctx context.Context, prefix string) (Snapshot, error)
	// Commit applies all ops atomically if all conditions hold, and returns the new revision of the written keys.
	// Otherwise it returns ErrConflict, or ErrLeaseLost for a put under a lease that has ended, and writes nothing. Each
	// key may be written by only one op.
	Commit(ctx context.Context, conds []Condition, ops []Op) (revision int64, err error)
	// Grant creates a lease. The TTL is rounded up to whole seconds.
	Grant(ctx context.Context, ttl time.Duration) (Lease, error)
	// Watch reports the changes below prefix until ctx ends, which closes the channel. While the store is unreachable it
	// keeps retrying. A slow reader gets changes merged, but loses none.
	Watch(ctx context.Context, prefix string) <-chan Change
	// Campaign joins the election at prefix as uid, compatibly with 0.17. The candidacy lasts until Resign or the end of
	// ctx. The call itself is limited by the request timeout.
	Campaign(ctx context.Context, prefix, uid string, ttl time.Duration) (Candidacy, error)
	// Leader returns the uid of the elected candidate, "" when there is none.
	Leader(ctx context.Context, prefix string) (string, error)
	// Depose ends the session of the candidate uid as if it had expired, so that the next candidate leads. It is for a
	// leader that doesn't act; one that is alive finds out at its next Renew. A uid that is not a candidate is no error.
	// If waiting candidates are not recorded in the store, only the leader can be deposed.
	Depose(ctx context.Context, prefix, uid string) error
	// Close ends the watches and candidacies (without resigning), waits for
	// their goroutines and releases the client's connections.
	Close() error
}

// TimeoutError is the error of a request that the store did not answer within its
// timeout. It unwraps to context.DeadlineExceeded.
type TimeoutError struct{ Text string }

func (e *TimeoutError) Error() string { return e.Text }
func (e *TimeoutError) Unwrap() error { return context.DeadlineExceeded }
