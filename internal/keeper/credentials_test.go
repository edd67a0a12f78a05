package keeper

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/postgresql/conf"
)

func TestStandbyUsesThePasswordThatItsMasterAccepts(t *testing.T) {
	const old, changed = passwordPrefix + "2", passwordPrefix + "new"
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		wantThroughout := func(when, password string) {
			t.Helper()
			for range 30 {
				got, err := h.files.Load(conf.PassfileName)
				if want := conf.PassfileLine("*", "*", "repl", password); err != nil || string(got) != want {
					t.Fatalf("%s: the password file is %q (%v), want %q", when, got, err, want)
				}
				synctest.Sleep(time.Second)
			}
		}

		h.pg.set(func() { h.pg.upstreamPassword = old })
		h.replicationPassword.Set(changed)
		wantThroughout("before the master's files have changed", old)

		h.pg.set(func() { h.pg.upstreamPassword = changed })
		synctest.Sleep(6 * time.Second)
		wantThroughout("after the master's files have changed", changed)

		h.pg.set(func() {
			h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true
			h.pg.fails["replication login"] = errors.New("connection refused")
		})
		wantThroughout("without a master", changed)
	})
}
