package relay

import (
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/postgresql/pgwire"
)

// connectFrom connects from a loopback address, and sends the packets.
func (w *world) connectFrom(ip, packets string) net.Conn {
	w.t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	c, err := dialer.Dial("tcp", w.front.Addr().String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(20 * time.Second))
	send(w.t, c, packets)
	return c
}

// wantRefused expects that a client which first asks for TLS gets an error.
func (w *world) wantRefused(ip, sqlstate, flag string) {
	w.t.Helper()
	b, _ := io.ReadAll(w.connectFrom(ip, startup(sslRequest, "")+userStartup))
	got := string(b)
	if !strings.HasPrefix(got, "NE") || !strings.Contains(got, "C"+sqlstate) || !strings.Contains(got, flag) {
		w.t.Errorf("the client from %s read %q, want the error %s that names %s", ip, got, sqlstate, flag)
	}
}

func TestClientsOutsideAllowedNetworksAreRefused(t *testing.T) {
	w := newWorld(t, dialTCP, func(o *Options) {
		o.Access.Networks = []netip.Prefix{netip.MustParsePrefix("127.0.1.0/24")}
	})
	w.setTarget()
	w.wantRefused("127.0.2.1", pgwire.InvalidAuthorization, "--allowed-networks")
	w.connectFrom("127.0.1.1", "allowed")
	receive(t, w.accept(), "allowed")
}

func TestConnectionLimits(t *testing.T) {
	w := newWorld(t, dialTCP, func(o *Options) { o.Access = AccessPolicy{MaxClients: 2, MaxPerSource: 1} })
	w.setTarget()
	first, server := w.establish()
	w.wantRefused("127.0.0.1", pgwire.TooManyConnections, "--max-connections-per-source")
	w.connectFrom("127.0.0.2", userStartup)
	receive(t, w.accept(), userStartup)
	w.wantRefused("127.0.0.3", pgwire.TooManyConnections, "--max-connections,")

	cancel := startup(cancelRequest, "12345678")
	w.connectFrom("127.0.0.1", cancel)
	canceller := w.accept()
	receive(t, canceller, cancel)
	canceller.Close()

	first.Close()
	io.ReadAll(server)
	server.Close()
	w.await("its slot is free", func() bool { return w.relay.Stats().Clients == 1 })
	w.establish()
}

func TestRefusedClientsDoNotBlockCancelRequests(t *testing.T) {
	w := newWorld(t, dialTCP, func(o *Options) { o.Access.MaxClients = 1 })
	w.setTarget()
	w.establish()

	cancel := startup(cancelRequest, "12345678")
	for _, packets := range []string{cancel, startup(sslRequest, "") + cancel} {
		for range 2 * maxRefusing {
			w.connect()
		}
		w.connectFrom("127.0.0.1", packets)
		canceller := w.accept()
		receive(t, canceller, cancel)
		canceller.Close()
	}
}

func TestFenceResetsTheConnectionOfACancelRequest(t *testing.T) {
	w := newWorld(t, dialTCP, func(o *Options) { o.Access.MaxClients = 1 })
	w.setTarget()
	w.establish()
	cancel := startup(cancelRequest, "12345678")
	w.connectFrom("127.0.0.1", cancel)
	canceller := w.accept()
	receive(t, canceller, cancel)

	w.relay.Fence()
	wantReset(t, "the server", canceller)
}

func TestConnectionLogMapsClientToTheSourceThatTheServerSees(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	w := newWorld(t, dialTCP, func(o *Options) { o.LogConnections, o.Log = true, zap.New(core) })
	w.setTarget()
	client, server := w.establish()

	entries := logs.FilterFieldKey("client").All()
	if len(entries) != 1 {
		t.Fatalf("%d clients are logged, want 1", len(entries))
	}
	got := entries[0].ContextMap()
	if got["client"] != client.LocalAddr().String() || got["source"] != server.RemoteAddr().String() {
		t.Errorf("logged %v, want the client %s and the source %s", got, client.LocalAddr(), server.RemoteAddr())
	}
}

// Whatever one client sends, the others are served, and nothing of it remains after it has gone.
func FuzzClientBytes(f *testing.F) {
	f.Add([]byte(startup(gssRequest, "")+startup(sslRequest, "")+userStartup), false)
	f.Add([]byte(startup(cancelRequest, "12345678")), true)
	f.Add([]byte("\x00\x00\x27\x10\x00\x03\x00\x00user"), true)
	f.Add([]byte("\x16\x03\x01\x00\x10a record of TLS."), false)
	f.Fuzz(func(t *testing.T, data []byte, readOnly bool) {
		withStandbys(t, func(w readOnlyWorld) {
			w.SetStandbys([]Standby{{Address: "s1"}})
			other := w.login(1)[0]
			l := w.l
			if readOnly {
				l = w.port
			}
			client := l.connect()
			go client.Write(data)
			go io.Copy(io.Discard, client)
			time.Sleep(time.Second)
			client.Close()
			time.Sleep(2 * halfCloseTimeout)

			send(t, other, "query")
			receive(t, other, "query")
			if got := w.Stats(); got.Clients != 1 || got.Sessions != 1 {
				t.Errorf("after the client has gone Stats() = %+v, want one client with a session", got)
			}
		})
	})
}

// A held client can be evicted while its server is being dialed.
func TestEvictedClientFreesItsSlotOnce(t *testing.T) {
	dialing, proceed := make(chan struct{}, 10), make(chan struct{})
	slowDial := func(ctx context.Context, address string) (net.Conn, error) {
		dialing <- struct{}{}
		select {
		case <-proceed:
		case <-ctx.Done():
		}
		return dialTCP(ctx, address)
	}
	w := newWorld(t, slowDial, holdClients, func(o *Options) { o.Access.MaxClients = 1 })
	w.relay.SetTarget("", Until(w.clock.Now().Add(time.Hour)))
	w.connect()
	w.await("the silent client is held", func() bool { return w.relay.Stats().Held == 1 })
	w.setTarget()
	<-dialing

	w.connect()
	<-dialing
	close(proceed)
	w.await("only the second client has a session", func() bool { return w.relay.Stats().Sessions == 1 })
	if got := w.relay.Stats().Clients; got != 1 {
		t.Errorf("Clients = %d, want 1", got)
	}
}
