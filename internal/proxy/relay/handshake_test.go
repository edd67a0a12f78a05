package relay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgwire"
)

// Authentication requests.
const (
	authSASL      = "R\x00\x00\x00\x08\x00\x00\x00\x0a"
	authCleartext = "R\x00\x00\x00\x08\x00\x00\x00\x03"
)

// The values of fakeMaster.response. With "" it requests a password.
const (
	startingUp = "the database system is starting up"
	noEntry    = "no pg_hba.conf entry for host"
	tooMany    = "sorry, too many clients already"

	closeSilently = "close without a response"
	neverRespond  = "never respond"
	tlsAlert      = "a TLS alert"
	restrictProbe = "request a cleartext password"
	onlyProbes    = "admit probes, and have no entry for users"
)

// fakeMaster responds to startup packets like PostgreSQL. As there, the response is determined
// when the connection is accepted.
type fakeMaster struct {
	mu       sync.Mutex
	response string
	tls      bool     // it supports TLS
	probeHBA bool     // its pg_hba.conf has the keeper's lines for probes
	received []string // startup packets, except those of probes
	dials    int
	probes   int
}

func (m *fakeMaster) set(response string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.response = response
}

func (m *fakeMaster) counts() (dials, probes int, received []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.dials, m.probes, append([]string(nil), m.received...)
}

func (m *fakeMaster) dial() net.Conn {
	near, far := net.Pipe()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dials++
	response, tls := m.response, m.tls
	go m.serve(far, response, tls)
	return near
}

func (m *fakeMaster) serve(conn net.Conn, response string, tls bool) {
	defer conn.Close()
	for {
		b, err := pgwire.ReadPacket(conn)
		switch {
		case err != nil:
			return
		case pgwire.ClassifyPacket(b) == pgwire.EncryptionRequest && (!tls || string(b) == startup(gssRequest, "")):
			io.WriteString(conn, "N")
			continue
		case pgwire.ClassifyPacket(b) == pgwire.EncryptionRequest:
			io.WriteString(conn, "S")
			if response != "" {
				response = tlsAlert // the proxy can't read it
			}
			m.session(conn, response)
			return
		case pgwire.ClassifyPacket(b) == pgwire.DirectTLS: // b is the beginning of a record
			record := io.MultiReader(bytes.NewReader(b), conn)
			header := make([]byte, 5)
			if _, err := io.ReadFull(record, header); err != nil {
				return
			}
			if _, err := io.CopyN(io.Discard, record, int64(binary.BigEndian.Uint16(header[3:]))); err == nil {
				m.session(conn, tlsAlert)
			}
			return
		}
		m.mu.Lock()
		if strings.Contains(string(b), conf.Prober) {
			m.probes++
			if m.probeHBA && response == noEntry {
				response = restrictProbe
			} else if response == onlyProbes {
				response = ""
			}
		} else {
			m.received = append(m.received, string(b))
		}
		m.mu.Unlock()
		if pgwire.ClassifyPacket(b) == pgwire.PlainStartup && response != closeSilently {
			m.session(conn, response)
		}
		return
	}
}

func (m *fakeMaster) session(conn net.Conn, response string) {
	switch response {
	case "":
		io.WriteString(conn, authSASL)
		io.Copy(conn, conn)
	case neverRespond:
		io.Copy(io.Discard, conn)
	case tlsAlert:
		io.WriteString(conn, response)
	case tooMany:
		conn.Write(pgwire.FatalError(pgwire.TooManyConnections, response))
	case noEntry, onlyProbes:
		conn.Write(pgwire.FatalError(pgwire.InvalidAuthorization, noEntry))
	case restrictProbe:
		io.WriteString(conn, authCleartext[:5]) // in two parts, to test reassembly
		io.WriteString(conn, authCleartext[5:])
	default:
		conn.Write(pgwire.FatalError(pgwire.CannotConnectNow, response))
	}
}

// withMaster is like withHold, with m as the target.
func withMaster(t *testing.T, m *fakeMaster, f func(h *holdWorld)) {
	withHold(t, func(h *holdWorld) {
		h.masters.Store("m1", m)
		h.routeTo("m1")
		f(h)
		h.Fence()
	})
}

// startClient connects a client that sends the packets, each after a one-byte response to the previous
// one. answer returns the response to the last.
func (h *holdWorld) startClient(packets ...string) (client net.Conn, answer func() string) {
	client = h.l.connect()
	got, done := "", make(chan struct{})
	go func() {
		defer close(done)
		for n, p := range packets {
			if _, err := io.WriteString(client, p); err != nil {
				return
			}
			b := make([]byte, 1)
			if n == len(packets)-1 {
				b = make([]byte, 1024)
			}
			k, err := client.Read(b)
			if got = string(b[:k]); err != nil {
				got += err.Error()
			}
		}
	}()
	return client, func() string {
		synctest.Wait()
		select {
		case <-done:
			return got
		default:
			return "nothing yet"
		}
	}
}

func (h *holdWorld) want(what string, answer func() string, want string) {
	h.t.Helper()
	if got := answer(); got != want {
		h.t.Errorf("%s: the client read %q after %s, want %q", what, got, time.Since(h.start), want)
	}
}

var userStartup = startup(protocol3, userPacket)

// A server that is starting, stopping or not yet consistent accepts connections but rejects every client.
// The client doesn't see those errors.
func TestClientIsHeldWhileMasterStarts(t *testing.T) {
	tests := []struct {
		name    string
		tls     bool
		packets []string
		want    string
	}{
		{"plain", false, []string{userStartup}, authSASL},
		{"TLS", true, []string{startup(sslRequest, "")}, "S"},
		{"TLS refused", false, []string{startup(sslRequest, ""), userStartup}, authSASL},
		{"neither GSS nor TLS", false, []string{startup(gssRequest, ""), startup(sslRequest, ""), userStartup}, authSASL},
		{"TLS after GSS", true, []string{startup(gssRequest, ""), startup(sslRequest, "")}, "S"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := &fakeMaster{response: startingUp, tls: tt.tls}
			withMaster(t, m, func(h *holdWorld) {
				client, answer := h.startClient(tt.packets...)
				defer client.Close()
				time.Sleep(20 * time.Second)
				h.want("while it starts", answer, "nothing yet")
				if h.Stats().Held != 1 {
					t.Errorf("Held = %d, want 1", h.Stats().Held)
				}
				m.set("")
				time.Sleep(2 * maxRetryBackoff)
				h.want("once it has started", answer, tt.want)
				if _, _, received := m.counts(); tt.want == authSASL && received[len(received)-1] != userStartup {
					t.Errorf("the server received %q, want the client's own startup", received)
				}
			})
		})
	}
}

// Data that a client pipelines after its startup packet is neither lost nor repeated.
func TestOnlyTheStartupPacketIsRepeated(t *testing.T) {
	m := &fakeMaster{response: startingUp}
	withMaster(t, m, func(h *holdWorld) {
		client := h.l.connect()
		defer client.Close()
		go io.WriteString(client, userStartup+"and more")
		time.Sleep(5 * time.Second)
		m.set("")
		receive(t, client, authSASL+"and more")
		_, _, received := m.counts()
		for _, a := range received {
			if a != userStartup {
				t.Errorf("the server received %q, want the startup alone", a)
			}
		}
	})
}

func TestCancelRequestIsForwardedOnce(t *testing.T) {
	m := &fakeMaster{response: closeSilently}
	withMaster(t, m, func(h *holdWorld) {
		cancel := startup(cancelRequest, "12345678")
		client, answer := h.startClient(cancel)
		defer client.Close()
		time.Sleep(5 * time.Second)
		h.want("cancel", answer, "EOF")
		if _, _, received := m.counts(); len(received) != 1 || received[0] != cancel {
			t.Errorf("the server received %q, want the request once", received)
		}
	})
}

func TestRejectionQuotesStartingMaster(t *testing.T) {
	why := "stolon-proxy: the master accepts no connections: " + startingUp + " (waited 30s, --hold-timeout)"
	for name, packets := range map[string][]string{
		"plain": {userStartup},
		"TLS":   {startup(sslRequest, ""), userStartup},
		"GSS":   {startup(gssRequest, ""), startup(sslRequest, ""), userStartup},
	} {
		t.Run(name, func(t *testing.T) {
			withMaster(t, &fakeMaster{response: startingUp, tls: true}, func(h *holdWorld) {
				client, answer := h.startClient(packets...)
				defer client.Close()
				time.Sleep(29 * time.Second)
				h.want("within the time", answer, "nothing yet")
				time.Sleep(2 * time.Second)
				h.want("past it", answer, string(pgwire.FatalError("57P03", why)))
			})
		})
	}
}

func TestHoldTimeoutStartsWithTheFirstPacket(t *testing.T) {
	m := &fakeMaster{response: startingUp}
	withMaster(t, m, func(h *holdWorld) {
		client := h.l.connect()
		defer client.Close()
		time.Sleep(time.Minute)
		go io.WriteString(client, userStartup)
		time.Sleep(20 * time.Second)
		m.set("")
		receive(t, client, authSASL)
	})
}

func TestErrorsAreForwardedWithoutHoldTimeout(t *testing.T) {
	m := &fakeMaster{response: startingUp}
	withMaster(t, m, func(h *holdWorld) {
		h.opts.HoldTimeout = 0
		client, answer := h.startClient(userStartup)
		defer client.Close()
		h.want("no hold", answer, string(pgwire.FatalError("57P03", startingUp)))
	})
}

// One prober polls on behalf of all held clients.
func TestHeldClientsDoNotFloodStartingMaster(t *testing.T) {
	m := &fakeMaster{response: startingUp, tls: true}
	withMaster(t, m, func(h *holdWorld) {
		var answers []func() string
		const clients = 500
		for n := range clients {
			packet := userStartup
			if n%2 == 0 {
				packet = startup(sslRequest, "")
			}
			client, answer := h.startClient(packet)
			defer client.Close()
			answers = append(answers, answer)
			synctest.Wait()
		}
		time.Sleep(10 * time.Second)
		if dials, probes, _ := m.counts(); dials > 120 {
			t.Errorf("%d connections in 10s of the start, %d probes, want one each %s", dials, probes, 100*time.Millisecond)
		}
		m.set("")
		time.Sleep(2 * maxRetryBackoff)
		for n, answer := range answers {
			if got := answer(); got != "S" && got != authSASL {
				t.Fatalf("client %d read %q, want to be admitted", n, got)
			}
		}
	})
}

// An open session proves that its server is still running.
func TestHealthyMasterIsNotProbedPerClient(t *testing.T) {
	m := &fakeMaster{tls: true}
	withMaster(t, m, func(h *holdWorld) {
		for n, packet := range []string{startup(sslRequest, ""), startup(sslRequest, ""), userStartup} {
			before, _, _ := m.counts()
			client, answer := h.startClient(packet)
			defer client.Close()
			if got := answer(); got != "S" && got != authSASL {
				t.Fatalf("client %d read %q, want to be admitted", n, got)
			}
			if after, probes, _ := m.counts(); (n > 0 && after != before+1) || probes != 1 {
				t.Errorf("client %d took %d connections, %d probes so far, want 1 and 1", n, after-before, probes)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestCloseWithoutResponseIsRetriedOnce(t *testing.T) {
	m := &fakeMaster{response: closeSilently}
	withMaster(t, m, func(h *holdWorld) {
		client, answer := h.startClient(userStartup)
		defer client.Close()
		h.want("at first", answer, "nothing yet")
		m.set("")
		time.Sleep(minRetryBackoff)
		h.want("then", answer, authSASL)
	})
	m = &fakeMaster{response: closeSilently}
	withMaster(t, m, func(h *holdWorld) {
		client, answer := h.startClient(userStartup)
		defer client.Close()
		time.Sleep(time.Second)
		h.want("at last", answer, "EOF")
		if _, _, received := m.counts(); len(received) != 2 {
			t.Errorf("got %d startup packets, want 2: the packet may have crashed the backend", len(received))
		}
	})
}

// A listener that closes resets the connections in its backlog.
func TestResetWithoutResponseIsAlwaysRetried(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.relay.opts.HoldTimeout = time.Minute
	w.setTarget()
	client := w.connect()
	send(t, client, userStartup)
	for range 3 {
		server := w.accept()
		receive(t, server, userStartup)
		connSocket{conn: server}.reset()
	}
	server := w.accept()
	receive(t, server, userStartup)
	send(t, server, authSASL)
	receive(t, client, authSASL)
}

// After a restart, pg_hba.conf rejects users for a while, with the same error as users who are never
// admitted (protocol.md K10).
func TestUsersRejectedAfterRestartAreHeld(t *testing.T) {
	m := &fakeMaster{response: startingUp}
	withMaster(t, m, func(h *holdWorld) {
		client, answer := h.startClient(userStartup)
		defer client.Close()
		time.Sleep(time.Second)
		m.set(noEntry)
		time.Sleep(20 * time.Second)
		h.want("while restricted", answer, "nothing yet")
		m.set("")
		time.Sleep(maxRetryBackoff)
		h.want("once admitted", answer, authSASL)
		m.set(noEntry)
		client, answer = h.startClient(userStartup)
		defer client.Close()
		time.Sleep(11 * time.Second)
		h.want("some time after the restart", answer, string(pgwire.FatalError("28000", noEntry)))
	})
	withMaster(t, m, func(h *holdWorld) {
		client, answer := h.startClient(userStartup)
		defer client.Close()
		h.want("without a restart", answer, string(pgwire.FatalError("28000", noEntry)))
	})
}

// A master that admits probes keeps no users out, so its rejection is final even just after a restart. A client with
// sslmode=allow must get the rejection in order to try TLS.
func TestRejectionAfterRestartIsForwardedOnceProbesAreAdmitted(t *testing.T) {
	for _, probeHBA := range []bool{false, true} {
		m := &fakeMaster{response: startingUp, probeHBA: probeHBA}
		withMaster(t, m, func(h *holdWorld) {
			client, answer := h.startClient(userStartup)
			defer client.Close()
			time.Sleep(time.Second)
			m.set(noEntry)
			time.Sleep(time.Second)
			h.want("while restricted", answer, "nothing yet")

			m.set(onlyProbes)
			time.Sleep(3 * maxRetryBackoff)
			h.want("once probes are admitted", answer, string(pgwire.FatalError("28000", noEntry)))
		})
	}
}

// The proxy can't read a rejection inside TLS. It infers one if probes were admitted before the restart and
// are rejected after it.
func TestTLSUsersRejectedAfterRestartAreHeld(t *testing.T) {
	for _, probeHBA := range []bool{false, true} {
		withMaster(t, &fakeMaster{tls: true, probeHBA: probeHBA}, testRestrictedOverTLS)
	}
	m := &fakeMaster{tls: true, response: startingUp}
	withMaster(t, m, func(h *holdWorld) {
		client, answer := h.startClient(startup(sslRequest, ""))
		defer client.Close()
		m.set(noEntry)
		time.Sleep(2 * maxRetryBackoff)
		h.want("where a probe was never admitted", answer, "S")
	})
}

func testRestrictedOverTLS(h *holdWorld) {
	v, _ := h.masters.Load("m1")
	m := v.(*fakeMaster)
	tls := startup(sslRequest, "")
	first, answer := h.startClient(tls)
	h.want("before", answer, "S")
	m.set(startingUp)
	first.Close()
	time.Sleep(time.Second)
	client, answer := h.startClient(tls)
	defer client.Close()
	time.Sleep(time.Second)
	m.set(noEntry)
	time.Sleep(20 * time.Second)
	h.want("while restricted", answer, "nothing yet")
	m.set("")
	time.Sleep(2 * maxRetryBackoff)
	h.want("once admitted", answer, "S")
}

// A frozen master accepts connections but never responds. Its waiting clients go to its successor.
func TestFenceBeforeFirstResponseHoldsTheClient(t *testing.T) {
	withMaster(t, &fakeMaster{response: neverRespond}, func(h *holdWorld) {
		m2 := &fakeMaster{}
		h.masters.Store("m2", m2)
		client := h.l.connect()
		defer client.Close()
		io.WriteString(client, userStartup)
		time.Sleep(20 * time.Second)
		h.Fence()
		time.Sleep(5 * time.Second)
		h.routeTo("m2")
		receive(t, client, authSASL)
		if _, _, received := m2.counts(); len(received) != 1 || received[0] != userStartup {
			t.Errorf("the next master received %q, want the client's startup", received)
		}
	})
}

func TestFenceClosesSilentClient(t *testing.T) {
	withMaster(t, &fakeMaster{}, func(h *holdWorld) {
		client := h.l.connect()
		synctest.Wait()
		h.Fence()
		if n, err := client.Read(make([]byte, 1)); n != 0 || err != io.EOF {
			t.Errorf("the client read %d bytes, %v, want EOF", n, err)
		}
	})
}

// connectWithHold sets HoldTimeout and the target, and connects a client.
func (w *world) connectWithHold(hold time.Duration) (client, server *net.TCPConn) {
	w.relay.opts.HoldTimeout = hold
	w.setTarget()
	return w.connect(), w.accept()
}

// The clock is also checked before the startup packet and before the first response are forwarded
// (protocol.md P3).
func TestHandshakeForwardsNothingAfterTheDeadline(t *testing.T) {
	for _, late := range []string{"answer", "startup"} {
		t.Run(late, func(t *testing.T) {
			w := newWorld(t, dialTCP)
			client, server := w.connectWithHold(time.Minute)
			if late == "answer" {
				send(t, client, userStartup)
				receive(t, server, userStartup)
			}
			w.clock.Advance(2 * time.Hour)
			if late == "answer" {
				send(t, server, authSASL)
			} else {
				send(t, client, userStartup)
			}
			got, _ := io.ReadAll(client)
			if !strings.HasPrefix(string(got), "E") || !strings.Contains(string(got), "lost contact with the store") {
				t.Errorf("the client read %q, want a refusal", got)
			}
			if got, _ := io.ReadAll(server); len(got) > 0 {
				t.Errorf("the server read %q, want nothing", got)
			}
		})
	}
}

// Either the client was attached and is reset, or it stays held (protocol.md P5).
func TestFenceRacingWithFirstResponse(t *testing.T) {
	for range 20 {
		w := newWorld(t, dialTCP)
		client, server := w.connectWithHold(20 * time.Millisecond)
		send(t, client, userStartup)
		receive(t, server, userStartup)
		fenced := make(chan struct{})
		go func() {
			defer close(fenced)
			w.relay.Fence()
		}()
		server.Write([]byte(authSASL))
		<-fenced
		server.Write([]byte("after the fence"))
		got, err := io.ReadAll(client)
		waited := err == nil && strings.Contains(string(got), "--hold-timeout") // the reason depends on when that expired
		forwarded := errors.Is(err, syscall.ECONNRESET) && strings.HasPrefix(authSASL, string(got))
		if !forwarded && !waited {
			t.Fatalf("the client read %q, %v, want a reset or a refusal", got, err)
		}
	}
}
