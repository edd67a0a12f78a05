// Package kubernetes is the store on the Kubernetes API. All keys of a cluster are in one
// ConfigMap, the one of 0.17. So a GET is a linearizable snapshot, and a commit is one JSON
// Patch whose "test" operations are its conditions. doc/internals/store.md describes the layout.
//
// Start with Backend.update: every write is planned on the cached snapshot (cache.go,
// snapshot.go) as a patch (patch.go). The API server has neither leases nor elections for a
// ConfigMap, so the clients implement them (lease.go, election.go). pods.go exchanges infos
// with processes of 0.17, which keep them in annotations of their pods.
package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/validate/content"

	"stolon/internal/store/kv"
)

// Get implements kv.Backend.
func (b *Backend) Get(ctx context.Context, key string) (*kv.Pair, error) {
	name, err := b.nameOf(key)
	if err != nil {
		return nil, err
	}
	s, err := b.read(ctx)
	if err != nil {
		return nil, err
	}
	if _, stored := s.entries[name]; !stored && b.needsPods(key) {
		if s, err = b.pods.refresh(ctx); err != nil {
			return nil, err
		}
	}

	e, ok := s.lookup(name)
	if !ok {
		return nil, nil
	}
	pair := e.pair(key)
	return &pair, nil
}

// List implements kv.Backend. Infos of 0.17 are not part of the atomic read; they are read
// after it.
func (b *Backend) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	s, err := b.readPrefix(ctx, prefix)
	if err != nil {
		return kv.Snapshot{}, err
	}
	return kv.Snapshot{Pairs: s.keysBelow(b.root, prefix), Revision: s.revision}, nil
}

func (b *Backend) readPrefix(ctx context.Context, prefix string) (*snapshot, error) {
	s, err := b.read(ctx)
	if err != nil || !b.needsPods(prefix) {
		return s, err
	}
	return b.pods.refresh(ctx)
}

// read returns a snapshot that is at least as new as the ConfigMap was at the call.
func (b *Backend) read(ctx context.Context) (*snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	for {
		before, _ := b.cache.latest()
		var o object
		_, err := b.api.do(ctx, request{verb: "get", resource: "configmaps", name: b.name}, &o)
		switch {
		case hasStatus(err, http.StatusNotFound):
			err = b.checkNamespace(ctx)
		case err == nil && (o.Metadata.UID == "" || o.version() <= 0):
			err = fmt.Errorf("kubernetes: ConfigMap %s has no uid or no numeric resourceVersion", b.name)
		case errors.Is(err, context.DeadlineExceeded):
			b.cache.readFailed()
		}
		if err != nil {
			return nil, err
		}
		if s := b.cache.confirm(&o, before); s != nil {
			return s, nil
		}
	}
}

// checkNamespace returns an error if the namespace is known not to exist. A mistyped namespace
// would otherwise look like an empty store. A daemon finds that out when it writes.
func (b *Backend) checkNamespace(ctx context.Context) error {
	if b.component != "" {
		return nil
	}
	_, err := b.api.do(ctx, request{verb: "get"}, &object{})
	if hasStatus(err, http.StatusNotFound) {
		return err
	}
	return nil // most Roles don't allow the request
}

// Commit implements kv.Backend. Annotations, and with them the cluster data, are limited to
// 256 KiB, and all other keys together to 1 MiB after compression.
func (b *Backend) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	if err := b.checkKeys(conds, ops); err != nil {
		return 0, err
	}

	sent := b.cache.clock()
	written, lost, err := b.update(ctx, func(ctx context.Context, t *txn) error {
		if err := b.planCommit(t, conds, ops); err != nil {
			return err
		}
		return b.publishToPod(ctx, t, ops)
	})
	refused := errors.Is(err, kv.ErrConflict) || errors.Is(err, kv.ErrLeaseLost)
	if lost && refused {
		return 0, fmt.Errorf("kubernetes: patch configmaps %s: %w", b.name, kv.ErrOutcomeUnknown)
	}
	if err != nil {
		return 0, err
	}

	revision := written.version()
	for _, op := range ops {
		if op.Delete {
			continue
		}
		if op.Lease != nil {
			leaseOf(op.Lease).renewed.Store(int64(sent))
		}
		stamp, err := strconv.ParseInt(written.Data[stampPrefix+escape(op.Key[len(b.root):])], 10, 64)
		if err != nil {
			return 0, fmt.Errorf("kubernetes: ConfigMap %s was not stored as written: %w", b.name, err)
		}
		revision = stamp + 1
	}
	return revision, nil
}

func (b *Backend) checkKeys(conds []kv.Condition, ops []kv.Op) error {
	for _, c := range conds {
		if _, err := b.nameOf(c.Key); err != nil {
			return err
		}
	}
	for i, op := range ops {
		name, err := b.nameOf(op.Key)
		if err != nil {
			return err
		}
		if name == b.cache.lockName && !op.Delete {
			return fmt.Errorf("kubernetes: key %s is written only by the election", op.Key)
		}
		if slices.ContainsFunc(ops[:i], func(other kv.Op) bool { return other.Key == op.Key }) {
			return fmt.Errorf("kubernetes: key %s is written twice in one commit", op.Key)
		}
	}
	return nil
}

func (b *Backend) nameOf(key string) (string, error) {
	name, ok := strings.CutPrefix(key, b.root)
	if !ok || name == "" {
		return "", fmt.Errorf("kubernetes: key %s is not below %s", key, b.root)
	}
	return name, nil
}

// planCommit adds a commit to t, or reports why it is refused in t's snapshot.
func (b *Backend) planCommit(t *txn, conds []kv.Condition, ops []kv.Op) error {
	for _, c := range conds {
		name := c.Key[len(b.root):]
		e, _ := t.lookup(name)
		holds := e.revision == c.Revision
		if c.Lease != nil {
			holds = e.lease == leaseOf(c.Lease).id
		}
		if !holds {
			return kv.ErrConflict
		}
		t.requireKey(name)
	}

	for _, op := range ops {
		name := op.Key[len(b.root):]
		if op.Delete {
			t.deleteKey(name)
			continue
		}
		r := record{value: op.Value}
		if op.Lease != nil {
			r.lease = leaseOf(op.Lease).id
			if err := t.renewLease(r.lease); err != nil {
				return err
			}
		}
		t.putKey(name, r)
	}
	return nil
}

// A planner adds a write to t, or reports why it is refused in t's snapshot.
type planner func(ctx context.Context, t *txn) error

// update applies the patch that plan makes for a snapshot, and returns the resulting ConfigMap. The first plan is for
// the cached snapshot. If a test of the patch fails, update reads the ConfigMap and plans again. If plan fails or
// writes nothing for the cached snapshot, update also reads the ConfigMap and plans again, because the cache may be
// outdated.
//
// lost reports that a patch may have been applied although it seemed to fail.
func (b *Backend) update(ctx context.Context, plan planner) (_ *object, lost bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	s, _ := b.cache.latest()
	for fresh := false; ; fresh = true {
		t := &txn{base: s.object, snapshot: s, lockName: b.cache.lockName}
		err := plan(ctx, t)
		var rejection error
		switch {
		case err != nil || len(t.writes) == 0:
			if fresh {
				return s.object, lost, err
			}
		case !s.exists():
			if err := b.create(ctx); err != nil {
				return nil, lost, err
			}
		default:
			written, lostNow, err := b.apply(ctx, t)
			lost = lost || lostNow
			if !testFailed(err) && !hasStatus(err, http.StatusNotFound) {
				return written, lost, err
			}
			rejection = err
		}

		planned := s.object
		if s, err = b.read(ctx); err != nil {
			return nil, lost, err
		}
		if rejection != nil && s.object == planned {
			return nil, lost, rejection // the tests hold, so there is another reason
		}
	}
}

// create creates the ConfigMap, without keys, unless it exists.
func (b *Backend) create(ctx context.Context) error {
	annotations := map[string]string{"kubernetes.io/description": "Maintained by stolon. Change it only with stolonctl."}
	labels := map[string]string{"component": "stolon-store"}
	if cluster := strings.TrimSuffix(b.root, "/"); len(content.IsLabelValue(cluster)) == 0 {
		labels["stolon-cluster"] = cluster
	}
	metadata := map[string]any{"name": b.name, "labels": labels, "annotations": annotations}
	empty := map[string]any{"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
	_, err := b.api.do(ctx, request{verb: "create", resource: "configmaps", body: empty}, &object{})
	if hasStatus(err, http.StatusConflict) {
		return nil
	}
	return err
}

func (b *Backend) apply(ctx context.Context, t *txn) (_ *object, lost bool, _ error) {
	ops := t.operations()
	if len(t.object.Metadata.ManagedFields) > 0 {
		// The managed fields would list every field of the ConfigMap a second time. Once they are cleared, the API server
		// no longer keeps them.
		ops = append(ops, operation{Op: "add", Path: "/metadata/managedFields", Value: []struct{}{{}}})
	}
	var written object
	r := request{verb: "patch", resource: "configmaps", name: b.name, body: ops}
	lost, err := b.api.do(ctx, r, &written)
	if err != nil {
		return nil, lost, err
	}
	b.cache.advance(&written, t.snapshot)
	return &written, lost, nil
}
