package relay

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"
)

// awaitRefusing waits until TargetStatus reports want.
func (w *world) awaitRefusing(want bool) {
	w.t.Helper()
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		if fault, _ := w.relay.TargetStatus(); (fault == Refused) == want {
			return
		}
		if time.Now().After(deadline) {
			w.t.Fatalf("TargetStatus() is never %t", want)
		}
	}
}

// A refusal is detected by a client's dial, or by the probe after the master has closed a session. The
// master is then probed until it accepts connections again.
func TestRefusingMasterIsReported(t *testing.T) {
	w := newWorld(t, dialTCP)
	noticed := make(chan struct{}, 10)
	w.relay.opts.OnStatusChange = func() { noticed <- struct{}{} }
	w.setTarget()
	client := w.connect()
	server := w.accept()
	send(t, server, "hello")
	receive(t, client, "hello")
	if fault, ago := w.relay.TargetStatus(); fault != NoFault || ago == 0 {
		t.Errorf("TargetStatus() = %q, %s with a client, want the master seen", fault, ago)
	}
	w.back.Close()
	server.Close()
	w.awaitRefusing(true)
	<-noticed
	client.Close()
	back, err := net.Listen("tcp", w.target)
	if err != nil {
		t.Fatal(err)
	}
	defer back.Close()
	w.awaitRefusing(false)
	<-noticed

	back.Close()
	wantClosed(t, w.connect())
	w.awaitRefusing(true)
	w.relay.Fence()
	w.awaitRefusing(false) // there is no target
	if _, ago := w.relay.TargetStatus(); ago != 0 {
		t.Errorf("the master was seen %s ago, with no master", ago)
	}
}

// One client's timeout suffices, and the report ends without another client.
func TestMasterThatDropsPacketsIsReportedUntilItIsReached(t *testing.T) {
	var dropping atomic.Bool
	dropping.Store(true)
	w := newWorld(t, func(ctx context.Context, address string) (net.Conn, error) {
		if dropping.Load() {
			return nil, os.ErrDeadlineExceeded
		}
		return dialTCP(ctx, address)
	})
	changed := make(chan bool, 10)
	w.relay.opts.OnStatusChange = func() { changed <- true }
	w.setTarget()

	wantClosed(t, w.connect())
	if fault, _ := w.relay.TargetStatus(); fault != Unreachable {
		t.Fatalf("fault = %q after a timeout, want %q", fault, Unreachable)
	}
	<-changed

	dropping.Store(false)
	<-changed
	if fault, _ := w.relay.TargetStatus(); fault != NoFault {
		t.Errorf("fault = %q after a probe has connected, want none", fault)
	}
}

// The age of the evidence is measured by Options.Clock.
func TestBytesFromMasterProveItAlive(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, server := w.connect(), w.accept()
	send(t, server, "hello")
	receive(t, client, "hello")
	w.clock.Advance(3 * time.Second)
	if _, ago := w.relay.TargetStatus(); ago != 3*time.Second {
		t.Errorf("seen %s ago, want 3s", ago)
	}
	send(t, client, "request")
	receive(t, server, "request")
	if _, ago := w.relay.TargetStatus(); ago != 3*time.Second {
		t.Errorf("a client's bytes counted as evidence that the master is alive: seen %s ago", ago)
	}
	send(t, server, "response")
	receive(t, client, "response")
	if _, ago := w.relay.TargetStatus(); ago > time.Millisecond {
		t.Errorf("seen %s ago, want now", ago)
	}
}
