// Package consul implements kv.Backend on Consul's KV store and sessions, with the layout of 0.17. It connects to one
// agent.
//
// Start with Open. Every request goes through request in retry.go.
package consul

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// lockFlag marks keys that Consul's lock recipe may acquire. 0.17 sets it on every key.
const lockFlag = api.LockFlagValue

// consistent returns the options of a linearizable read.
func consistent(ctx context.Context) *api.QueryOptions {
	return (&api.QueryOptions{RequireConsistent: true}).WithContext(ctx)
}

// Get implements kv.Backend.
func (b *Backend) Get(ctx context.Context, key string) (*kv.Pair, error) {
	pair, err := b.get(ctx, "get "+key, key)
	if err != nil || pair == nil {
		return nil, err
	}
	found := toPair(pair)
	return &found, nil
}

func (b *Backend) get(ctx context.Context, what, key string) (*api.KVPair, error) {
	pair, _, err := request(ctx, b, kv.Read, what, func(ctx context.Context) (*api.KVPair, error) {
		pair, _, err := b.client.KV().Get(key, consistent(ctx))
		return pair, err
	})
	return pair, err
}

// List implements kv.Backend. Consul discards the tombstone of a deleted key after some minutes, and then the
// snapshot's revision may decrease to that of the remaining keys.
func (b *Backend) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	snap, _, err := request(ctx, b, kv.Read, "list "+prefix, func(ctx context.Context) (kv.Snapshot, error) {
		return b.listReadable(prefix, consistent(ctx))
	})
	return snap, err
}

// listReadable lists the keys below prefix, and fails if the token may not read them all. Consul omits such keys, and
// reports the omission only since version 1.11. So an empty result is verified by reading one key, which Consul would
// deny.
func (b *Backend) listReadable(prefix string, q *api.QueryOptions) (kv.Snapshot, error) {
	pairs, meta, err := b.client.KV().List(prefix, q)
	if err == nil && len(pairs) == 0 {
		_, _, err = b.client.KV().Get(prefix, consistent(q.Context()))
	}
	switch {
	case err != nil:
		return kv.Snapshot{}, err
	case meta.ResultsFilteredByACLs:
		text := "Permission denied: the token may not read all keys below " + prefix
		return kv.Snapshot{}, &statusError{code: http.StatusForbidden, text: text}
	}
	return toSnapshot(pairs, meta), nil
}

// Commit implements kv.Backend. Consul accepts up to 64 operations, of which each put needs two, and 512 KiB of JSON,
// in which values are a third longer.
//
// As with etcd, a commit whose response is lost is repeated. If that fails, the first attempt may be the cause.
func (b *Backend) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	what := "commit"
	if len(ops) > 0 {
		what = "write " + ops[0].Key
	}
	txn, err := transaction(conds, ops)
	if err != nil {
		return 0, fmt.Errorf("consul: %s: %w", what, err)
	}

	revision, lost, err := request(ctx, b, kv.Write, what, func(ctx context.Context) (int64, error) {
		revision, err := b.txn(ctx, txn, len(conds))
		var status *statusError
		denied := errors.As(err, &status) && status.code == http.StatusForbidden
		if denied && b.absenceFails(ctx, conds) {
			return 0, &refusal{kv.ErrConflict}
		}
		return revision, err
	})
	if lost && errors.As(err, new(*refusal)) {
		return 0, fmt.Errorf("consul: %s: %w", what, kv.ErrOutcomeUnknown)
	}
	return revision, err
}

// absenceFails reports whether a key exists that conds require to be absent. Consul checks for absence only if the
// token may write the key, so for a key that is only readable it answers with a denial instead of the conflict.
func (b *Backend) absenceFails(ctx context.Context, conds []kv.Condition) bool {
	for _, c := range conds {
		if c.Lease != nil || c.Revision != 0 {
			continue
		}
		if pair, _, err := b.client.KV().Get(c.Key, consistent(ctx)); err == nil && pair != nil {
			return true
		}
	}
	return false
}

// transaction returns Consul's operations for a commit. Each put deletes its key first, because an overwritten key
// would stay locked by its session, and a locked key can't be acquired.
func transaction(conds []kv.Condition, ops []kv.Op) (api.TxnOps, error) {
	var txn api.TxnOps
	add := func(op api.KVTxnOp) { txn = append(txn, &api.TxnOp{KV: &op}) }
	for _, c := range conds {
		switch {
		case c.Lease != nil:
			add(api.KVTxnOp{Verb: api.KVCheckSession, Key: c.Key, Session: sessionID(c.Lease)})
		case c.Revision == 0:
			add(api.KVTxnOp{Verb: api.KVCheckNotExists, Key: c.Key})
		default:
			add(api.KVTxnOp{Verb: api.KVCheckIndex, Key: c.Key, Index: uint64(c.Revision)})
		}
	}

	written := map[string]bool{}
	for _, op := range ops {
		if written[op.Key] {
			return nil, fmt.Errorf("key %s is written twice in one commit", op.Key)
		}
		written[op.Key] = true
		add(api.KVTxnOp{Verb: api.KVDelete, Key: op.Key})
		switch {
		case op.Delete:
		case op.Lease != nil:
			add(api.KVTxnOp{Verb: api.KVLock, Key: op.Key, Value: op.Value, Flags: lockFlag, Session: sessionID(op.Lease)})
		default:
			add(api.KVTxnOp{Verb: api.KVSet, Key: op.Key, Value: op.Value, Flags: lockFlag})
		}
	}
	return txn, nil
}

// txn sends a transaction that begins with the given number of conditions, and returns the revision of its writes.
// After a *refusal nothing was written.
func (b *Backend) txn(ctx context.Context, txn api.TxnOps, conditions int) (int64, error) {
	// Unlike all other requests, a transaction takes these from each operation, and ignores those in the URL.
	scoped := make(api.TxnOps, len(txn))
	for i, op := range txn {
		keyOp := *op.KV // another attempt may be encoding op
		keyOp.Namespace, keyOp.Partition = b.namespace, b.partition
		scoped[i] = &api.TxnOp{KV: &keyOp}
	}

	ok, resp, _, err := b.client.Txn().Txn(scoped, consistent(ctx))
	if err != nil {
		return 0, err
	}
	if !ok {
		return 0, refused(resp.Errors, conditions)
	}

	var revision uint64
	for _, r := range resp.Results {
		if r.KV != nil { // conditions are here too, with older revisions
			revision = max(revision, r.KV.ModifyIndex)
		}
	}
	return int64(revision), nil
}

// errLockDelay reports a key whose session ended a moment ago.
var errLockDelay = errors.New("the key's last session has just ended")

// A refusal reports that Consul has rolled a transaction back.
type refusal struct{ error }

func (r *refusal) Unwrap() error { return r.error }

// refused returns the error of a transaction that was rolled back.
func refused(errs api.TxnErrors, conditions int) error {
	var what []string
	cause := kv.ErrConflict
	for _, e := range errs {
		what = append(what, e.What)
		switch {
		case strings.Contains(e.What, "lock delay"):
			return errLockDelay
		case strings.Contains(e.What, "Permission denied"):
			return &statusError{http.StatusForbidden, e.What} // as for other requests
		case e.OpIndex < conditions:
			return &refusal{kv.ErrConflict}
		case strings.Contains(e.What, "invalid session"):
			cause = kv.ErrLeaseLost
		default:
			cause = nil
		}
	}
	if cause == nil {
		return &refusal{errors.New(strings.Join(what, "; "))}
	}
	return &refusal{cause}
}

func toPair(p *api.KVPair) kv.Pair {
	return kv.Pair{Key: p.Key, Value: p.Value, Revision: int64(p.ModifyIndex)}
}

func toSnapshot(pairs api.KVPairs, meta *api.QueryMeta) kv.Snapshot {
	snap := kv.Snapshot{Revision: int64(meta.LastIndex)}
	for _, p := range pairs {
		snap.Pairs = append(snap.Pairs, toPair(p))
	}
	return snap
}

const (
	// lockDelay is how long a key can't be acquired after its session was invalidated. It is the minimum, because
	// conditions protect the writes.
	lockDelay = time.Millisecond
	// shortTTL is Consul's error for a TTL below its session_ttl_min, and minTTL is the default of that.
	shortTTL = "Invalid Session TTL"
	minTTL   = 10 * time.Second
)

// A lease is a session.
type lease struct {
	b  *Backend
	id string
}

// Grant implements kv.Backend. Consul invalidates a session between its TTL and twice that, or at once if its agent
// leaves the cluster; protocol.md S4 tolerates that. A TTL below Consul's minimum is raised.
func (b *Backend) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	// With the default health check of the agent's node, the session could end while its holder still relies on it. It
	// still ends early if the agent leaves the cluster, which the sentinel tolerates (protocol.md S4).
	l, err := b.newSession(ctx, ttl, b.client.Session().CreateNoChecks)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// createFunc is a method of api.Session that creates a session.
type createFunc func(*api.SessionEntry, *api.WriteOptions) (string, *api.WriteMeta, error)

func (b *Backend) newSession(ctx context.Context, ttl time.Duration, create createFunc) (*lease, error) {
	if ttl <= 0 {
		return nil, fmt.Errorf("consul: grant a lease: ttl %s is not positive", ttl)
	}
	ttl = (ttl + time.Second - 1).Truncate(time.Second)
	id, _, err := request(ctx, b, kv.Write, "grant a lease", func(ctx context.Context) (string, error) {
		entry := &api.SessionEntry{
			Name:      "stolon",
			Behavior:  api.SessionBehaviorDelete,
			TTL:       ttl.String(),
			LockDelay: lockDelay,
		}
		id, _, err := create(entry, (&api.WriteOptions{}).WithContext(ctx))
		if err != nil && strings.Contains(err.Error(), shortTTL) && ttl < minTTL {
			entry.TTL = minTTL.String()
			id, _, err = create(entry, (&api.WriteOptions{}).WithContext(ctx))
		}
		return id, err
	})
	if err != nil {
		return nil, err
	}
	return &lease{b: b, id: id}, nil
}

func (l *lease) Renew(ctx context.Context) error {
	exists, _, err := request(ctx, l.b, kv.Read, "renew a lease", func(ctx context.Context) (bool, error) {
		entry, _, err := l.b.client.Session().Renew(l.id, (&api.WriteOptions{}).WithContext(ctx))
		return entry != nil, err
	})
	if err == nil && !exists {
		return fmt.Errorf("consul: renew a lease: %w", kv.ErrLeaseLost)
	}
	return err
}

func (l *lease) Revoke(ctx context.Context) error {
	_, _, err := request(ctx, l.b, kv.Write, "revoke a lease", func(ctx context.Context) (*api.WriteMeta, error) {
		return l.b.client.Session().Destroy(l.id, (&api.WriteOptions{}).WithContext(ctx))
	})
	return err
}

// sessionID returns the session of a lease. It panics if the lease is another backend's.
func sessionID(l kv.Lease) string {
	if l, ok := kv.BackendLease(l).(*lease); ok {
		return l.id
	}
	panic("consul: a lease of another backend")
}
