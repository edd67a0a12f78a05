package relay

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestDisconnectedClientIsNoLongerHeld(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.relay.opts.HoldTimeout = time.Hour
	w.relay.SetTarget("", Until(w.clock.Now().Add(time.Hour)))
	client := w.connect()
	send(t, client, userStartup)
	w.awaitHeld(1)
	client.Close()
	w.awaitHeld(0)
}

// The session ends even if the master doesn't close its side.
func TestSilentClientThatDisconnectsEndsItsSession(t *testing.T) {
	for _, hold := range []time.Duration{0, time.Hour} {
		w := newWorld(t, dialTCP, func(o *Options) { o.HoldTimeout = hold })
		w.setTarget()
		client := w.connect()
		w.accept()
		client.Close()
		for deadline := time.Now().Add(20 * time.Second); w.relay.Stats().Sessions != 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("with --hold-timeout %s %d connections are still served", hold, w.relay.Stats().Sessions)
			}
		}
	}
}

func TestHalfClosedClientGetsItsResponse(t *testing.T) {
	for _, hold := range []time.Duration{0, time.Hour} {
		w := newWorld(t, dialTCP)
		client, server := w.connectWithHold(hold)
		send(t, client, userStartup)
		receive(t, server, userStartup)
		client.CloseWrite()
		send(t, server, authSASL)
		if rest, err := io.ReadAll(server); len(rest) > 0 || err != nil {
			t.Fatalf("the server read %q, %v, want EOF", rest, err)
		}
		send(t, server, "more")
		receive(t, client, authSASL+"more")
	}
}

func (w *world) awaitHeld(want int) {
	w.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); w.relay.Stats().Held != want; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			w.t.Fatalf("Held = %d, want %d", w.relay.Stats().Held, want)
		}
	}
}

// A client that arrives while the master is full gets the error immediately.
func TestHeldClientsStayHeldWhileMasterIsFull(t *testing.T) {
	m := &fakeMaster{response: startingUp}
	withMaster(t, m, func(h *holdWorld) {
		_, answer := h.startClient(userStartup)
		time.Sleep(time.Second)
		m.set(tooMany)
		time.Sleep(5 * time.Second)
		h.want("a client that has waited", answer, "nothing yet")
		_, late := h.startClient(userStartup)
		if got := late(); !strings.Contains(got, tooMany) {
			t.Errorf("a client that comes now read %q, want %q", got, tooMany)
		}
		m.set("")
		time.Sleep(time.Second)
		h.want("a client that has waited", answer, authSASL)
	})
}

func TestUnresponsiveMasterIsReportedUntilItResponds(t *testing.T) {
	m := &fakeMaster{response: neverRespond}
	withMaster(t, m, func(h *holdWorld) {
		h.startClient(userStartup)
		time.Sleep(responseTimeout - time.Second)
		if fault, _ := h.TargetStatus(); fault != NoFault {
			t.Errorf("fault = %q after %s, want none", fault, responseTimeout-time.Second)
		}
		time.Sleep(2 * time.Second)
		if fault, _ := h.TargetStatus(); fault != Unanswered {
			t.Errorf("fault = %q after %s, want %q", fault, responseTimeout+time.Second, Unanswered)
		}
		m.set("")
		time.Sleep(DialTimeout + time.Second)
		if fault, _ := h.TargetStatus(); fault != NoFault {
			t.Errorf("fault = %q though it answers, want none", fault)
		}
	})
}
