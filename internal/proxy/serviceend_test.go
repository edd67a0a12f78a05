package proxy

import (
	"testing"
	"time"

	"stolon/internal/postgresql/wal"
)

// sample makes the master's keeper read that position now.
func (k *keepers) sample(position wal.LSN) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.position = position
	k.sampledAt = time.Now()
}

func TestServiceEndIsReadAfterTheLastDataOfAnySession(t *testing.T) {
	runWithGrants(t, func(w *world, c *client) {
		check := func(situation string, want wal.LSN) {
			w.t.Helper()
			w.advance(echoProbeTimeout + 10*time.Second)
			if got := w.info().ServiceEnd.Position; got != want {
				w.t.Errorf("%s: position %d, want %d", situation, got, want)
			}
		}
		query := func() {
			if _, err := c.Write([]byte("echo")); err != nil {
				w.t.Fatal(err)
			}
			w.advance(time.Millisecond)
		}
		w.replaceServers(serverOf("db1"))
		w.advance(time.Second)
		w.keepers.sample(1)
		check("probes are admitted", 0)
		w.refuse(true)
		check("the position was read before the last admitted probe", 0)
		w.keepers.sample(2)
		check("it was read after that", 2)
		w.keepers.sample(3)
		check("the master writes on", 2)

		query()
		check("an old session has got an answer", 0)
		w.keepers.sample(4)
		check("the position was read after that answer", 4)

		query()
		w.put(data(2, withPeers, routedTo("")))
		check("another answer has preceded the fence", 0)
	})
}
