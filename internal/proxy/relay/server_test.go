package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/postgresql/pgwire"
)

// A rejection is a state of the master for which clients are held without an attempt of their own.
type rejection struct {
	response string // of the fakeMaster
	packet   string // of a client that is held
	admitted string // the response to that packet once the master admits users
}

func rejections() map[string]rejection {
	return map[string]rejection{
		"starting":       {response: startingUp, packet: userStartup, admitted: authSASL},
		"users kept out": {response: noEntry, packet: startup(sslRequest, ""), admitted: "S"},
	}
}

// withStuckProber calls f with a held client, whose master admits users since the prober has got stuck in a dial.
// The other dials fail while otherServer is set, as they do if the check of the server's identity fails.
func withStuckProber(t *testing.T, r rejection, f func(h *holdWorld, answer func() string, otherServer *atomic.Bool)) {
	withHold(t, func(h *holdWorld) {
		m := &fakeMaster{tls: true, probeHBA: true}
		var sticks, otherServer atomic.Bool
		testEnded := make(chan struct{})
		defer close(testEnded)
		h.opts.Dial = func(context.Context, string) (net.Conn, error) {
			if sticks.Swap(false) {
				<-testEnded
			}
			if otherServer.Load() {
				return nil, errors.New("another server")
			}
			return m.dial(), nil
		}
		h.routeTo("m1")
		defer h.Fence()

		for _, response := range []string{"", startingUp, r.response} {
			m.set(response)
			h.masterServer().RecordSessionLost()
			time.Sleep(time.Second)
		}
		client, answer := h.startClient(r.packet)
		defer client.Close()
		time.Sleep(2 * reasonTTL)
		if _, _, received := m.counts(); len(received) > 1 {
			t.Errorf("the client was tried %d times, although the probes confirm the reason", len(received))
		}

		sticks.Store(true)
		time.Sleep(2 * maxProbeBackoff)
		m.set("")
		time.Sleep(time.Second)
		h.want("before the reason expires", answer, "nothing yet")
		f(h, answer, &otherServer)
	})
}

func TestReasonThatNoProbeConfirmsExpires(t *testing.T) {
	for name, r := range rejections() {
		t.Run(name, func(t *testing.T) {
			withStuckProber(t, r, func(h *holdWorld, answer func() string, _ *atomic.Bool) {
				time.Sleep(reasonTTL)
				h.want("after the reason has expired", answer, r.admitted)
			})
		})
	}
}

func TestExpiredReasonAdmitsNoClientToAnotherServer(t *testing.T) {
	for name, r := range rejections() {
		t.Run(name, func(t *testing.T) {
			withStuckProber(t, r, func(h *holdWorld, answer func() string, otherServer *atomic.Bool) {
				otherServer.Store(true)
				time.Sleep(2 * reasonTTL)
				h.want("while another server has the address", answer, "nothing yet")

				otherServer.Store(false)
				time.Sleep(2 * maxRetryBackoff)
				h.want("once the master has it", answer, r.admitted)
			})
		})
	}
}

func TestExpiredReasonAdmitsNoClientWithoutALease(t *testing.T) {
	for name, r := range rejections() {
		t.Run(name, func(t *testing.T) {
			withStuckProber(t, r, func(h *holdWorld, answer func() string, _ *atomic.Bool) {
				h.SetTarget("m1", Deadlines{Lease: h.opts.Clock(), Disconnect: h.Deadline()})
				time.Sleep(2 * reasonTTL)
				h.want("without a lease", answer, "nothing yet")

				h.routeTo("m1")
				h.want("with a lease", answer, r.admitted)
			})
		})
	}
}

// withServer calls f, on virtual time, with a Server whose options have been edited.
func withServer(t *testing.T, edit func(*serverOptions), f func(*Server)) {
	withHold(t, func(h *holdWorld) {
		done := make(chan struct{})
		var probers sync.WaitGroup
		defer probers.Wait()
		defer close(done)

		o := serverOptions{
			Role: masterRole, Done: done, Probers: &probers, Clock: h.opts.Clock, HoldTimeout: h.opts.HoldTimeout,
			OnChange: func() {}, OnStatusChange: func() {}, OnDialError: func() {}, Log: zap.NewNop(),
		}
		edit(&o)
		f(newServer(o))
	})
}

// dialServer returns a dial function whose connections are served by serve, and closed afterwards.
func dialServer(serve func(net.Conn)) func(context.Context, string) (net.Conn, error) {
	return func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			serve(far)
		}()
		return near, nil
	}
}

func TestFailedProbeIsLoggedOnceAMinute(t *testing.T) {
	tests := map[string]func(context.Context, string) (net.Conn, error){
		"no route":           func(context.Context, string) (net.Conn, error) { return nil, errors.New("no route") },
		"send":               dialServer(func(net.Conn) {}),
		"EOF":                dialServer(func(conn net.Conn) { pgwire.ReadPacket(conn) }),
		"deadline exceeded":  dialServer(func(conn net.Conn) { io.Copy(io.Discard, conn) }),
		"connection refused": func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED },
	}
	for wantError, dial := range tests {
		t.Run(wantError, func(t *testing.T) {
			core, logs := observer.New(zap.WarnLevel)
			edit := func(o *serverOptions) {
				o.Dial = dial
				o.Log = zap.New(core)
			}
			withServer(t, edit, func(s *Server) {
				s.RecordUnavailable(startingUp)
				time.Sleep(90 * time.Second)
			})

			if logs.Len() != 2 {
				t.Fatalf("%d warnings in 90 s, want 2: %v", logs.Len(), logs.All())
			}
			if got := fmt.Sprint(logs.All()[0].ContextMap()["error"]); !strings.Contains(got, wantError) {
				t.Errorf("the logged error is %q, want %q in it", got, wantError)
			}
		})
	}
}

// A client's goroutine may be suspended between its refused dial and the record of it. If the refusal then stayed,
// /primary would keep the load balancer from sending the client whose dial could end it.
func TestRefusalThatIsRecordedDuringAProbeIsProbedAgain(t *testing.T) {
	var server *Server
	var up atomic.Bool
	accept := dialServer(func(conn net.Conn) {
		pgwire.ReadPacket(conn)
		time.Sleep(time.Millisecond)
		io.WriteString(conn, authSASL)
	})
	edit := func(o *serverOptions) {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if !up.Swap(true) {
				return nil, syscall.ECONNREFUSED
			}
			return accept(ctx, address)
		}
		o.OnDialError = func() {
			server.startProbing()
			synctest.Wait() // the probe has connected
		}
	}

	withServer(t, edit, func(s *Server) {
		server = s
		if _, err := s.Dial(context.Background()); err == nil || s.Fault() != Refused {
			t.Errorf("Dial() = %v with the fault %q, want a refusal", err, s.Fault())
		}
		time.Sleep(time.Second)
		if fault := s.Fault(); fault != NoFault {
			t.Errorf("fault = %q although the server accepts clients, want none", fault)
		}
	})
}
