package store

import (
	"context"
	"errors"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// withdrawnTTL is how long the store keeps the record that a proxy has shut down. The leading sentinel removes the
// proxy from the enabled proxies at once. A later leader that still finds the proxy enabled waits for its deadline, as
// for any silent proxy.
const withdrawnTTL = 10 * time.Minute

// duplicateTTL is how long the store keeps the record that a keeper was refused. The time spans a reboot of the keeper
// that holds the UID.
const duplicateTTL = 5 * time.Minute

// A Heartbeat publishes the info of one process under a lease. Call Renew or RenewIfOld before each
// publication: nothing renews the lease in the background, because a stuck process must fall silent
// (protocol.md P6).
//
// Its methods must not be called concurrently.
type Heartbeat struct {
	client *Client

	ttl       time.Duration
	renewedAt mono.Time // of the last renewal by RenewIfOld

	mu       sync.Mutex
	lease    kv.Lease // nil if there is none, or if it is known to be lost
	revision int64    // of the last publication under lease
}

// NewHeartbeat returns a Heartbeat that has no lease yet.
func (c *Client) NewHeartbeat() *Heartbeat { return &Heartbeat{client: c} }

// Renew ensures a lease that expires no earlier than ttl after some moment between call and return. It
// grants a new one if there is none, if it was lost, or if ttl has changed.
func (h *Heartbeat) Renew(ctx context.Context, ttl time.Duration) error {
	if lease := h.currentLease(); lease != nil && h.ttl == ttl {
		if err := lease.Renew(ctx); !errors.Is(err, ErrLeaseLost) {
			return err
		}
		h.setLease(nil)
	}

	lease, err := h.client.backend.Grant(ctx, ttl)
	if err != nil {
		return err
	}
	h.setLease(lease)
	h.ttl = ttl
	return nil
}

// RenewIfOld is like Renew, but does nothing if the last renewal was less than a third of ttl before now.
func (h *Heartbeat) RenewIfOld(ctx context.Context, ttl time.Duration, now mono.Time) error {
	recent := !h.renewedAt.IsZero() && now.Sub(h.renewedAt) < ttl/3
	if recent && h.ttl == ttl && h.currentLease() != nil {
		return nil
	}

	if err := h.Renew(ctx, ttl); err != nil {
		return err
	}
	h.renewedAt = now
	return nil
}

// Revoke ends the lease, which deletes the info.
func (h *Heartbeat) Revoke(ctx context.Context) error {
	lease := h.currentLease()
	if lease == nil {
		return nil
	}
	return lease.Revoke(ctx)
}

// Revision returns the revision of the last publication under the current lease; 0 if there was none.
func (h *Heartbeat) Revision() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revision
}

// PublishSentinel writes a sentinel's info unconditionally.
func (h *Heartbeat) PublishSentinel(ctx context.Context, info cluster.SentinelInfo) error {
	_, err := h.publish(ctx, h.client.keys.SentinelKey(info.UID), info)
	return err
}

// PublishProxy writes a proxy's info if the cluster data has dataRevision, and otherwise returns
// ErrConflict. So a proxy never acknowledges a generation that is already outdated (protocol.md
// P1).
func (h *Heartbeat) PublishProxy(ctx context.Context, info cluster.ProxyInfo, dataRevision int64) error {
	keys := h.client.keys
	_, err := h.publish(ctx, keys.ProxyKey(info.UID), info, keys.dataUnchanged(dataRevision))
	return err
}

// PublishBlocked writes an entry of cluster.Records.Blocked. The Heartbeat must not be that of the process's info.
func (h *Heartbeat) PublishBlocked(ctx context.Context, component, uid, why string) error {
	_, err := h.publish(ctx, h.client.keys.ExtKey(ExtBlocked+component+"/"+uid), why)
	return err
}

// AnyRevision makes PublishKeeper accept every revision of the cluster data.
const AnyRevision int64 = -1

// PublishKeeper writes a keeper's info and returns its revision. It returns ErrConflict unless the
// cluster data has dataRevision and the info has the revision previous. The latter keeps a write that
// was abandoned, and arrives late, from replacing a newer report (protocol.md C7).
func (h *Heartbeat) PublishKeeper(
	ctx context.Context, info cluster.KeeperInfo, dataRevision, previous int64,
) (int64, error) {
	keys := h.client.keys
	key := keys.KeeperKey(info.UID)
	infoUnchanged := kv.Condition{Key: key, Revision: previous}
	if dataRevision == AnyRevision {
		return h.publish(ctx, key, info, infoUnchanged)
	}
	return h.publish(ctx, key, info, keys.dataUnchanged(dataRevision), infoUnchanged)
}

// publish writes an info under the lease. After ErrLeaseLost, the next renewal grants a new lease.
func (h *Heartbeat) publish(ctx context.Context, key string, info any, conds ...kv.Condition) (int64, error) {
	lease := h.currentLease()
	if lease == nil {
		return 0, ErrLeaseLost
	}
	revision, err := h.client.backend.Commit(ctx, conds, []kv.Op{{Key: key, Value: Encode(info), Lease: lease}})

	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.lease != lease: // the lease was replaced during the call
	case err == nil:
		h.revision = revision
	case errors.Is(err, ErrLeaseLost):
		h.lease, h.revision = nil, 0
	}
	return revision, err
}

func (h *Heartbeat) currentLease() kv.Lease {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lease
}

func (h *Heartbeat) setLease(lease kv.Lease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lease, h.revision = lease, 0
}

// WithdrawProxy records that a proxy has closed all its connections and will never forward a client
// again. A missing info would not show that, because keys can disappear for other reasons.
func (c *Client) WithdrawProxy(ctx context.Context, uid string) error {
	return c.putExpiring(ctx, ExtWithdrawn+uid, struct{}{}, withdrawnTTL)
}

// DuplicateRecord returns what ReportDuplicateKeeper has recently written for a UID.
func (c *Client) DuplicateRecord(uid string) Record[cluster.DuplicateKeeper] {
	return jsonRecord[cluster.DuplicateKeeper](c, c.keys.ExtKey(ExtDuplicates+uid))
}

// ReportDuplicateKeeper records that a keeper exits because another one runs with its UID.
func (c *Client) ReportDuplicateKeeper(ctx context.Context, uid string, d cluster.DuplicateKeeper) error {
	return c.putExpiring(ctx, ExtDuplicates+uid, d, duplicateTTL)
}

// putExpiring writes a record below ext/ that is deleted after ttl.
func (c *Client) putExpiring(ctx context.Context, name string, value any, ttl time.Duration) error {
	lease, err := c.backend.Grant(ctx, ttl)
	if err != nil {
		return err
	}

	op := c.keys.put(name, value)
	op.Lease = lease
	_, err = c.backend.Commit(ctx, nil, []kv.Op{op})
	return err
}
