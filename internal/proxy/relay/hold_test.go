package relay

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
)

// startup encodes a packet of the startup phase.
func startup(code uint32, rest string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(8+len(rest)))
	return string(binary.BigEndian.AppendUint32(b, code)) + rest
}

// The request codes of a client's first packet.
const (
	cancelRequest = 80877102
	sslRequest    = 80877103
	gssRequest    = 80877104
	protocol3     = 3 << 16
)

const userPacket = "user\x00postgres\x00\x00"

// withHold runs f, on virtual time, with a Relay that has no target and holds clients for 30s.
func withHold(t *testing.T, f func(h *holdWorld)) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		h := &holdWorld{t: t, l: newPipeListener(), start: start, servers: make(chan net.Conn, 2*maxHeld)}
		clock := func() mono.Time { return mono.Time(time.Hour + time.Since(start)) }
		h.Relay = New(Options{Clock: clock, Dial: h.dial, HoldTimeout: 30 * time.Second, Log: zap.NewNop()})
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan struct{})
		go func() {
			defer close(served)
			h.Serve(ctx, h.l)
		}()
		h.SetTarget("", Until(clock().Add(time.Hour)))
		f(h)
		cancel()
		h.l.Close()
		<-served
		h.Close()
		if n := h.Stats().Held; n != 0 {
			t.Errorf("Held = %d after Close, want 0", n)
		}
	})
}

type holdWorld struct {
	*Relay
	t       *testing.T
	l       *pipeListener
	start   time.Time
	down    atomic.Value // string: the address that refuses
	servers chan net.Conn
	masters sync.Map // by address: a *fakeMaster that responds; other addresses are sent to servers
}

func (h *holdWorld) dial(_ context.Context, address string) (net.Conn, error) {
	if address == h.down.Load() {
		return nil, errors.New("refused")
	}
	if m, ok := h.masters.Load(address); ok {
		return m.(*fakeMaster).dial(), nil
	}
	near, far := net.Pipe()
	h.servers <- far
	return near, nil
}

// routeTo forwards to address for an hour.
func (h *holdWorld) routeTo(address string) {
	h.SetTarget(address, Until(h.opts.Clock().Add(time.Hour)))
}

// wantForwarded expects the client to be forwarded now, without losing any bytes.
func (h *holdWorld) wantForwarded(client net.Conn) {
	h.t.Helper()
	synctest.Wait()
	select {
	case server := <-h.servers:
		go io.WriteString(client, "first bytes")
		receive(h.t, server, "first bytes")
		server.Close()
		client.Close()
	default:
		h.t.Fatalf("after %s the client is not forwarded", time.Since(h.start))
	}
}

// wantRejected expects a FATAL error that contains text, within the given time.
func (h *holdWorld) wantRejected(client net.Conn, within time.Duration, text string) {
	h.t.Helper()
	then := time.Now()
	got := h.exchange(client, startup(protocol3, userPacket))
	if !strings.HasPrefix(got, "E") || !strings.Contains(got, "C57P03\x00") || !strings.Contains(got, text) {
		h.t.Errorf("the client read %q, want a FATAL 57P03 with %q", got, text)
	}
	if took := time.Since(then); took > within {
		h.t.Errorf("the client was rejected after %s, want %s", took, within)
	}
}

// exchange sends the packets and returns everything that the client receives.
func (h *holdWorld) exchange(client net.Conn, packets ...string) string {
	go func() {
		for _, p := range packets {
			if _, err := io.WriteString(client, p); err != nil {
				return
			}
		}
	}()
	got, _ := io.ReadAll(client)
	return string(got)
}

func TestClientIsHeldUntilThereIsAMaster(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		client := h.l.connect()
		synctest.Sleep(20 * time.Second)
		if len(h.servers) > 0 || h.Stats().Held != 1 {
			t.Fatalf("%d dials and Held = %d without a route, want 0 and 1", len(h.servers), h.Stats().Held)
		}
		h.routeTo("m2")
		h.wantForwarded(client)
	})
}

func TestClientIsHeldWhileMasterRefuses(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		h.down.Store("m1")
		h.routeTo("m1")
		client := h.l.connect()
		time.Sleep(5 * time.Second)
		h.Fence()
		time.Sleep(5 * time.Second)
		h.routeTo("m2")
		h.wantForwarded(client)
	})
}

func TestHeldClientRetriesTheSameTarget(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		h.masters.Store("m1", &fakeMaster{})
		h.down.Store("m1")
		h.routeTo("m1")
		_, answer := h.startClient(userStartup)
		time.Sleep(5 * time.Second)
		h.down.Store("")
		time.Sleep(maxRetryBackoff)
		h.want("the held client", answer, authSASL)
	})
}

// The connection to the old master is discarded, and the client waits for the next one (protocol.md
// P5).
func TestFenceDuringDialHoldsTheClient(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		dialed := make(chan struct{})
		h.opts.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == "m2" {
				return h.dial(ctx, address)
			}
			close(dialed)
			time.Sleep(2 * time.Second) // ignoring ctx
			return h.dial(ctx, address)
		}
		h.routeTo("m1")
		client := h.l.connect()
		<-dialed
		h.Fence()
		time.Sleep(3 * time.Second)
		old := <-h.servers
		if got, err := io.ReadAll(old); len(got) > 0 || err != nil {
			t.Errorf("the old master read %q, %v, want nothing", got, err)
		}
		h.routeTo("m2")
		h.wantForwarded(client)
	})
}

func TestClientIsRejectedAfterHoldTimeout(t *testing.T) {
	tests := []struct {
		name    string
		packets []string
		want    string // the response before the error
		err     bool
	}{
		{"plain", []string{startup(protocol3, userPacket)}, "", true},
		{"newer minor version", []string{startup(protocol3+2, userPacket)}, "", true},
		{"TLS", []string{startup(sslRequest, ""), startup(protocol3, userPacket)}, "N", true},
		{"GSS, then TLS", []string{startup(gssRequest, ""), startup(sslRequest, ""), userStartup}, "NN", true},
		{"only requests for encryption", slices.Repeat([]string{startup(sslRequest, "")}, 4), "NNN", false},
		{"silent", nil, "", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withHold(t, func(h *holdWorld) {
				got := h.exchange(h.l.connect(), tt.packets...)
				rest, ok := strings.CutPrefix(got, tt.want)
				if !ok || (rest != "") != tt.err {
					t.Fatalf("the client read %q, want %q and an error: %t", got, tt.want, tt.err)
				}
				message := "stolon-proxy: the cluster has no master at present (waited 30s, --hold-timeout)"
				if want := string(pgwire.FatalError("57P03", message)); tt.err && rest != want {
					t.Errorf("the client read the error %q, want %q", rest, want)
				}
				if took := time.Since(h.start); took < 30*time.Second || took > 31*time.Second {
					t.Errorf("the client waited %s, want 30s and at most a second more", took)
				}
			})
		})
	}
}

// Without a master there is no query to cancel, and psql blocks until its cancel connection is closed.
func TestOnlyStartupPacketsAreHeld(t *testing.T) {
	tests := map[string]string{
		"a cancel request":       startup(cancelRequest, "12345678"),
		"one of protocol 3.2":    startup(cancelRequest, "1234"+strings.Repeat("k", 32)),
		"a startup of version 2": startup(2<<16, userPacket),
		"not PostgreSQL":         "GET / HTTP/1.1\r\n\r\n",
	}
	for name, packet := range tests {
		for _, target := range []string{"", "m1"} {
			t.Run(name+" to "+target, func(t *testing.T) {
				withHold(t, func(h *holdWorld) {
					h.down.Store("m1")
					h.routeTo(target)
					if got := h.exchange(h.l.connect(), packet); got != "" {
						t.Errorf("the client read %q, want nothing", got)
					}
					if took := time.Since(h.start); took > maxRetryBackoff {
						t.Errorf("its connection was closed after %s, want %s at most", took, maxRetryBackoff)
					}
				})
			})
		}
	}
}

func TestRejectionNamesUnreachableMaster(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		h.down.Store("m1")
		h.routeTo("m1")
		h.wantRejected(h.l.connect(), 31*time.Second, "the master can't be reached")
	})
}

// After its deadline a proxy can't know the route.
func TestNoClientIsHeldAfterTheDeadline(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		waiting := h.l.connect()
		time.Sleep(time.Second)
		h.SetTarget("", Until(h.opts.Clock().Add(4*time.Second)))
		h.wantRejected(waiting, 4*time.Second, "lost contact with the store")
		h.wantRejected(h.l.connect(), 0, "lost contact with the store")
	})
}

// Silent connections have their own limit, so they don't displace real clients.
func TestHeldClientsAreBounded(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		for range maxSilent + 100 {
			h.l.connect()
		}
		synctest.Wait()
		if n := h.Stats().Held; n != maxSilent {
			t.Errorf("Held = %d with more silent clients than that, want %d", n, maxSilent)
		}
		for range maxHeldPerSource {
			client := h.l.connect()
			go io.WriteString(client, startup(protocol3, userPacket))
		}
		synctest.Sleep(2 * maxRetryBackoff)
		h.wantRejected(h.l.connect(), maxRetryBackoff, "too many clients wait for one already")
	})
}

// A client counts as silent from its connection until its next attempt, although it may have sent its packet.
func TestEveryClientOfAStormGetsAnAnswer(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		answers := make(chan string, 2*maxSilent)
		for range cap(answers) {
			client := h.l.connect()
			synctest.Wait()
			go func() {
				io.WriteString(client, startup(protocol3, userPacket))
				answer, _ := io.ReadAll(client)
				answers <- string(answer)
			}()
			synctest.Wait()
		}

		for range cap(answers) {
			if answer := <-answers; !strings.Contains(answer, reasonNoMaster) {
				t.Fatalf("a client got %q, want an error that says %q", answer, reasonNoMaster)
			}
		}
	})
}

// At most maxConnecting await the master's first response at a time.
func TestHeldClientsConnectInBatches(t *testing.T) {
	withHold(t, func(h *holdWorld) {
		const clients = 3 * maxConnecting
		for range clients {
			client := h.l.connect()
			go func() {
				io.WriteString(client, startup(protocol3, userPacket))
				io.Copy(io.Discard, client)
			}()
		}
		time.Sleep(time.Second)
		h.routeTo("m1")
		synctest.Sleep(time.Second)
		if n := len(h.servers); n != maxConnecting {
			t.Errorf("%d clients are forwarded at once, want %d", n, maxConnecting)
		}
		for range clients {
			server := <-h.servers
			go func() {
				io.ReadFull(server, make([]byte, len(startup(protocol3, userPacket))))
				io.WriteString(server, "R\x00\x00\x00\x08\x00\x00\x00\x00")
				io.Copy(io.Discard, server)
			}()
		}
		synctest.Wait()
		if open, held := h.Stats().Sessions, h.Stats().Held; open != clients || held != 0 {
			t.Errorf("%d clients are forwarded and %d wait in the end, want %d and 0", open, held, clients)
		}
	})
}

func TestCloseRejectsHeldClients(t *testing.T) {
	got := make(chan string, 1)
	withHold(t, func(h *holdWorld) {
		client := h.l.connect()
		synctest.Wait()
		go func() { got <- h.exchange(client, startup(protocol3, userPacket)) }()
	})
	if got := <-got; !strings.Contains(got, "C57P03") || !strings.Contains(got, "being stopped") {
		t.Errorf("the client read %q, want a FATAL 57P03", got)
	}
}
