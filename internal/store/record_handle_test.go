package store_test

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"

	"stolon/internal/store"
	"stolon/internal/store/kv"
)

func TestWatchOfRecordIgnoresKeysWithItsPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := client(nil)
		raw := c.Raw()
		next, stop := iter.Pull(c.PingRecord("k1").Watch(ctx))
		defer stop()

		if e, _ := next(); !e.Reset || e.Exists() {
			t.Errorf("first event = %+v, want a reset without a value", e)
		}

		put(t, c, raw.ExtKey(store.ExtPings+"k10"), `{"nonce":"other"}`)
		synctest.Wait()
		put(t, c, raw.ExtKey(store.ExtPings+"k1"), `{"nonce":"mine"}`)
		if e, _ := next(); e.Value == nil || e.Value.Nonce != "mine" {
			t.Errorf("second event = %+v, want the ping to k1", e)
		}

		_, err := raw.Commit(ctx, nil, []kv.Op{{Key: raw.ExtKey(store.ExtPings + "k1"), Delete: true}})
		must(t, err)
		if e, _ := next(); e.Reset || e.Exists() {
			t.Errorf("third event = %+v, want the deletion", e)
		}
	})
}
