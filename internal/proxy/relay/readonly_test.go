package relay

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// readOnlyWorld is a holdWorld with the master m1, the standbys s1 to s3, and a read-only port.
type readOnlyWorld struct {
	*holdWorld
	port *pipeListener
}

func withStandbys(t *testing.T, f func(w readOnlyWorld)) {
	withMaster(t, &fakeMaster{}, func(h *holdWorld) {
		h.opts.DialStandby = h.dial
		for _, address := range []string{"s1", "s2", "s3"} {
			h.masters.Store(address, &fakeMaster{tls: true})
		}
		w := readOnlyWorld{h, newPipeListener()}
		defer w.port.Close()
		go h.ServeReadOnly(context.Background(), w.port)
		f(w)
	})
}

// start connects a client that sends packet.
func (w readOnlyWorld) start(packet string) net.Conn {
	client := w.port.connect()
	go io.WriteString(client, packet)
	synctest.Wait()
	return client
}

func (w readOnlyWorld) login(n int) (clients []net.Conn) {
	w.t.Helper()
	for range n {
		client := w.start(userStartup)
		receive(w.t, client, authSASL)
		clients = append(clients, client)
	}
	return clients
}

// wantPackets compares the number of packets that m1, s1, s2 and s3 have received.
func (w readOnlyWorld) wantPackets(when string, want ...int) {
	w.t.Helper()
	synctest.Wait()
	var got []int
	for _, address := range []string{"m1", "s1", "s2", "s3"} {
		m, _ := w.masters.Load(address)
		_, _, received := m.(*fakeMaster).counts()
		got = append(got, len(received))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%s the servers have received %v packets, want %v", when, got, want)
	}
}

func TestReadOnlyClientGetsLeastBusyStandbyOfItsZone(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		w.SetStandbys([]Standby{{Address: "s1", Preference: Remote}, {Address: "s2"}, {Address: "s3"}})
		clients := w.login(4)
		w.wantPackets("after four clients", 0, 0, 2, 2)
		clients[1].Close()
		clients[3].Close()
		synctest.Wait()
		w.login(2)
		w.wantPackets("after those of s3 were replaced", 0, 0, 2, 4)
	})
}

func TestUnreachableStandbyIsAvoidedUntilItResponds(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		w.SetStandbys([]Standby{{Address: "s1"}, {Address: "s2", Preference: Remote}})
		w.down.Store("s1")
		w.login(2)
		w.wantPackets("while s1 is down", 0, 0, 2, 0)
		w.down.Store("")
		time.Sleep(time.Second)
		w.login(1)
		w.wantPackets("after its return", 0, 1, 2, 0)
	})
}

func TestStandbyWithoutNewClientsKeepsItsSessions(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		w.SetStandbys([]Standby{{Address: "s1"}})
		client := w.login(1)[0]
		w.SetStandbys([]Standby{{Address: "s1", Preference: Never}, {Address: "s2", Preference: Remote}})
		w.login(3)
		w.wantPackets("after it has stopped streaming", 0, 1, 3, 0)
		send(t, client, "query")
		receive(t, client, "query")
	})
}

func TestOnlyRemovedStandbyLosesItsSessions(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		w.SetStandbys([]Standby{{Address: "s1"}, {Address: "s2"}})
		clients := w.login(2)
		w.Fence()
		w.SetStandbys([]Standby{{Address: "s2"}})
		if _, err := clients[0].Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the client of the promoted standby read %v, want EOF", err)
		}

		send(t, clients[1], "query")
		wantNothingYet(t, "without a master the other client", clients[1])
		w.routeTo("s1")
		receive(t, clients[1], "query")
	})
}

func TestReadOnlyClientGetsMasterOnlyWithFallback(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		if got, _ := io.ReadAll(w.start(userStartup)); !strings.Contains(string(got), reasonNoStandby) {
			t.Errorf("without a standby the client read %q, want %q", got, reasonNoStandby)
		}
		w.opts.FallBackToMaster = true
		client := w.login(1)[0]
		w.wantPackets("with the fallback", 1, 0, 0, 0)
		w.Fence()
		if _, err := client.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("after a fence the client read %v, want EOF", err)
		}
	})
}

func TestCancelRequestReachesEveryStandbyWithSessions(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		w.SetStandbys([]Standby{{Address: "s1"}, {Address: "s2"}, {Address: "s3"}})
		w.login(2)
		io.ReadAll(w.start(startup(cancelRequest, "12345678")))
		w.wantPackets("after two logins and a cancel request", 0, 2, 2, 0)
	})
}

func TestDirectTLSIsForwardedToStandby(t *testing.T) {
	withStandbys(t, func(w readOnlyWorld) {
		w.SetStandbys([]Standby{{Address: "s1"}})
		receive(t, w.start("\x16\x03\x01\x00\x10a record of TLS."), tlsAlert)
	})
}
