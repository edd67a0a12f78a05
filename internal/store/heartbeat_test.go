package store_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestHeartbeatKeepsItsLeaseWhileItCan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		grants := 0
		c := client(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Grant && r.Stage == memory.After {
				grants++
			}
			return nil
		})
		h := c.NewHeartbeat()
		renew := func(when string, ttl time.Duration, wantGrants int) {
			t.Helper()
			if err := h.Renew(t.Context(), ttl); err != nil || grants != wantGrants {
				t.Errorf("%s: Renew() = %v with %d leases granted, want %d", when, err, grants, wantGrants)
			}
		}

		if err := h.Revoke(t.Context()); err != nil {
			t.Errorf("Revoke() without a lease = %v", err)
		}
		renew("at first", 10*time.Second, 1)
		time.Sleep(8 * time.Second)
		renew("within the TTL", 10*time.Second, 1)
		time.Sleep(8 * time.Second)
		renew("within the renewed TTL", 10*time.Second, 1)
		renew("with another TTL", 20*time.Second, 2)
		time.Sleep(21 * time.Second)
		renew("after the expiry", 20*time.Second, 3)

		// RenewIfOld would skip the renewal of a lease that it doesn't know to be lost.
		const now = 1
		must(t, h.RenewIfOld(t.Context(), 20*time.Second, now))
		must(t, h.Revoke(t.Context()))
		if err := h.PublishSentinel(t.Context(), cluster.SentinelInfo{UID: "s"}); !errors.Is(err, store.ErrLeaseLost) {
			t.Errorf("PublishSentinel() = %v, want %v", err, store.ErrLeaseLost)
		}
		if err := h.RenewIfOld(t.Context(), 20*time.Second, now); err != nil || grants != 4 {
			t.Errorf("RenewIfOld() after a failed write = %v with %d leases granted, want 4", err, grants)
		}
	})
}

func TestPublicationsAreConditional(t *testing.T) {
	c := client(nil)
	h := c.NewHeartbeat()
	must(t, h.Renew(t.Context(), time.Minute))
	put(t, c, c.Raw().ClusterDataKey(), "null")
	data := readState(t, c).DataRevision

	keeper := cluster.KeeperInfo{UID: "k"}
	published, err := h.PublishKeeper(t.Context(), keeper, data, 0)
	must(t, err)

	errorOf := func(_ int64, err error) error { return err }
	for name, err := range map[string]error{
		"keeper with outdated cluster data": errorOf(h.PublishKeeper(t.Context(), keeper, data-1, published)),
		"keeper after a later report":       errorOf(h.PublishKeeper(t.Context(), keeper, data, 0)),
		"proxy with outdated cluster data":  h.PublishProxy(t.Context(), cluster.ProxyInfo{UID: "p"}, data-1),
	} {
		if !errors.Is(err, store.ErrConflict) {
			t.Errorf("%s: error = %v, want %v", name, err, store.ErrConflict)
		}
	}
}
