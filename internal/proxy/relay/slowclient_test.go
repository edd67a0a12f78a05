package relay

import (
	"io"
	"net"
	"testing"
	"time"

	"stolon/internal/postgresql/pgwire"
)

// Held clients that request TLS, are refused it and then send nothing must not block the others, even if
// they don't read the refusal.
func TestSlowClientReleasesItsSlot(t *testing.T) {
	for _, reads := range []bool{true, false} {
		m := &fakeMaster{response: startingUp}
		withMaster(t, m, func(h *holdWorld) {
			var slow []net.Conn
			for range 4 * maxConnecting {
				client := h.l.connect()
				go io.WriteString(client, startup(sslRequest, ""))
				slow = append(slow, client)
			}
			time.Sleep(time.Second)
			_, answer := h.startClient(userStartup)
			time.Sleep(time.Second)
			m.set("")
			if reads {
				got, until := 0, time.Now().Add(time.Second)
				for _, client := range slow {
					client.SetReadDeadline(until)
					if n, _ := client.Read(make([]byte, 1)); n == 1 {
						got++
					}
				}
				if got != len(slow) {
					t.Errorf("%d of %d clients received the refusal of TLS", got, len(slow))
				}
			}
			time.Sleep(time.Second)
			h.want("a client beside slow ones", answer, authSASL)
			if n := h.Stats().Held; n != 0 {
				t.Errorf("Held = %d with a master that answers everybody, want 0", n)
			}
		})
	}
}

// The server responds to direct TLS only after the whole first record, which is longer than what the proxy
// reads ahead.
func TestDirectTLSIsForwarded(t *testing.T) {
	for _, response := range []string{"", startingUp} {
		m := &fakeMaster{response: response, tls: true}
		withMaster(t, m, func(h *holdWorld) {
			_, answer := h.startClient("\x16\x03\x01\x00\x10a record of TLS.")
			time.Sleep(time.Second)
			if response != "" {
				h.want("while the master starts", answer, "nothing yet")
				m.set("")
				time.Sleep(time.Second)
			}
			h.want("a client that begins with TLS", answer, tlsAlert)
		})
	}
}

// MaxClients can be lower than the limits on held clients.
func TestOnlySilentClientsAreEvictedAtMaxClients(t *testing.T) {
	const limit = 10
	w := newWorld(t, dialTCP, func(o *Options) { o.HoldTimeout, o.Access.MaxClients = time.Minute, limit })
	w.relay.SetTarget("", Until(w.clock.Now().Add(time.Hour)))
	for range limit {
		w.connect()
	}
	w.awaitHeld(limit)
	var clients []net.Conn
	for range limit {
		client := w.connect()
		send(t, client, userStartup)
		clients = append(clients, client)
	}
	held := func() int {
		w.relay.mu.Lock()
		defer w.relay.mu.Unlock()
		return w.relay.held
	}
	for deadline := time.Now().Add(20 * time.Second); held() != limit; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d clients with a startup packet are held, want %d", held(), limit)
		}
	}
	rejection := pgwire.FatalError(pgwire.TooManyConnections,
		"stolon-proxy: too many clients (--max-connections, or the limit of open files)")
	refused := w.connect()
	send(t, refused, userStartup)
	receive(t, refused, string(rejection))
	w.setTarget()
	for _, client := range clients {
		server := w.accept()
		receive(t, server, userStartup)
		send(t, server, authSASL)
		defer receive(t, client, authSASL)
	}
}
