package relay

import (
	"io"
	"strings"
	"testing"
	"time"
)

// pgJDBC with sslmode=prefer gives up its request for TLS, and connects again in clear text.
func TestFallbackToClearTextIsRefused(t *testing.T) {
	w := newWorld(t, dialTCP, func(o *Options) { o.HoldTimeout = time.Minute })
	w.relay.SetTarget("", Until(w.clock.Now().Add(time.Hour)))
	start := func(packet string, held int) io.ReadCloser {
		client := w.connect()
		send(t, client, packet)
		w.await("the client is held", func() bool { return w.relay.Stats().Held == held })
		return client
	}
	first := start(startup(sslRequest, ""), 1)
	time.Sleep(minTLSWait + maxRetryBackoff)
	start(userStartup, 2) // the first client still waits, so this is another one
	first.Close()

	withTLS := w.connect()
	send(t, withTLS, startup(sslRequest, ""))
	fallback := w.connect()
	send(t, fallback, userStartup)
	if answer, _ := io.ReadAll(fallback); !strings.Contains(string(answer), reasonDowngrade) {
		t.Errorf("the fallback gets %q", answer)
	}

	next := w.connect()
	send(t, next, userStartup)
	wantSilence(t, next)
	wantSilence(t, withTLS)
}
