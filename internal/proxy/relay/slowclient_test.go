package relay

import (
	"io"
	"net"
	"testing"
	"time"
)

// Clients that wait, ask for TLS, are told that there is none and then say nothing
// keep nobody else waiting. Some of them don't even read that answer.
func TestAClientThatIsSlowAfterTheFirstAnswerKeepsNoTurn(t *testing.T) {
	for _, reads := range []bool{true, false} {
		m := &master{says: startingUp}
		beside(t, m, func(h *holder) {
			var slow []net.Conn
			for range 4 * maxConnecting {
				client := h.l.connect()
				go io.WriteString(client, startup(sslRequest, ""))
				slow = append(slow, client)
			}
			time.Sleep(time.Second)
			_, answer := h.begin(plainStart)
			time.Sleep(time.Second)
			m.set("")
			if reads {
				told, until := 0, time.Now().Add(time.Second)
				for _, client := range slow {
					client.SetReadDeadline(until)
					if n, _ := client.Read(make([]byte, 1)); n == 1 {
						told++
					}
				}
				if told != len(slow) {
					t.Errorf("%d of %d clients are told that there is no TLS", told, len(slow))
				}
			}
			time.Sleep(time.Second)
			h.want("a client beside slow ones", answer, asksPass)
			if n := h.Held(); n != 0 {
				t.Errorf("Held() = %d with a master that answers everybody, want 0", n)
			}
		})
	}
}

// TLS that begins without a request is answered once the server has the whole
// first record, which is longer than what is read ahead of it.
func TestTLSWithoutARequestIsNotHeldUp(t *testing.T) {
	for _, says := range []string{"", startingUp} {
		m := &master{says: says, tls: true}
		beside(t, m, func(h *holder) {
			_, answer := h.begin("\x16\x03\x01\x00\x10a record of TLS.")
			time.Sleep(time.Second)
			if says != "" {
				h.want("while the master starts", answer, "nothing yet")
				m.set("")
				time.Sleep(time.Second)
			}
			h.want("a client that begins with TLS", answer, "an alert")
		})
	}
}

// Where the limit of open files is lower than the number of clients that may wait,
// the silent ones make room as well, and only they do.
func TestSilentClientsMakeRoomAtTheLimitOfClients(t *testing.T) {
	const limit = 10
	w := newWorld(t, dialTCP, func(o *Options) { o.HoldTimeout, o.MaxClients = time.Minute, limit })
	w.f.Lead("", w.clock.Now()+time.Hour)
	for range limit {
		w.connect()
	}
	w.awaitHeld(limit)
	var clients []net.Conn
	for range limit {
		client := w.connect()
		send(t, client, plainStart)
		clients = append(clients, client)
	}
	spoken := func() int {
		w.f.mu.Lock()
		defer w.f.mu.Unlock()
		return w.f.waiting
	}
	for deadline := time.Now().Add(20 * time.Second); spoken() != limit; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d clients that have spoken wait, want %d", spoken(), limit)
		}
	}
	receive(t, w.connect(), string(fatalError(tooManyConnections, "stolon-proxy: too many clients for the limit of open files")))
	w.lead()
	for _, client := range clients {
		server := w.accept()
		receive(t, server, plainStart)
		send(t, server, asksPass)
		defer receive(t, client, asksPass)
	}
}
