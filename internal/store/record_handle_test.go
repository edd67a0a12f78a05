package store_test

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"

	"stolon/internal/store/kv"
)

func TestWatchOfRecordIgnoresKeysWithItsPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := client(nil)
		raw := c.Raw()
		next, stop := iter.Pull(c.KeeperRecord("k1").Watch(ctx))
		defer stop()

		if e, _ := next(); !e.Reset || e.Exists() {
			t.Errorf("first event = %+v, want a reset without a value", e)
		}

		put(t, c, raw.KeeperKey("k10"), `{"infoUID":"other"}`)
		synctest.Wait()
		put(t, c, raw.KeeperKey("k1"), `{"infoUID":"mine"}`)
		if e, _ := next(); !e.Exists() || e.Value.InfoUID != "mine" {
			t.Errorf("second event = %+v, want the info of k1", e)
		}

		_, err := raw.Commit(ctx, nil, []kv.Op{{Key: raw.KeeperKey("k1"), Delete: true}})
		must(t, err)
		if e, _ := next(); e.Reset || e.Exists() {
			t.Errorf("third event = %+v, want the deletion", e)
		}
	})
}
