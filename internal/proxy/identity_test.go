package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/proxy/relay"
	"stolon/internal/store"
)

// The first responses of a server.
const (
	cleartextRequest = "R\x00\x00\x00\x08\x00\x00\x00\x03"
	md5Request       = "R\x00\x00\x00\x0c\x00\x00\x00\x05salt"
	authenticationOK = "R\x00\x00\x00\x08\x00\x00\x00\x00"
)

// A postgres returns a server's response to a startup packet.
type postgres func(startup string) string

func serverOf(db string) postgres {
	return func(startup string) string {
		if strings.Contains(startup, conf.IdentityDatabase(db)+"\x00") {
			return cleartextRequest
		}
		return md5Request
	}
}

func always(response string) postgres { return func(string) string { return response } }

func (pg postgres) serve(conn net.Conn) {
	if startup, err := pgwire.ReadPacket(conn); err == nil {
		_, _ = io.WriteString(conn, pg(string(startup)))
	}
}

// replaceServers makes pg answer all further connections, instead of an echo server.
func (w *world) replaceServers(pg postgres) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.postgres = pg
}

// servers are what may answer at the address of db1.
func servers() map[string]postgres {
	return map[string]postgres{
		"master":           serverOf("db1"),
		"another db":       serverOf("db2"),
		"trust":            always(authenticationOK),
		"ldap":             always(cleartextRequest),
		"no entry":         always(string(pgwire.FatalError(pgwire.InvalidAuthorization, "no entry"))),
		"too many clients": always(string(pgwire.FatalError(pgwire.TooManyConnections, "too many"))),
		"not PostgreSQL":   always("HTTP/1.1 400 Bad Request\r\n"),
		"no response":      always(""),
	}
}

func TestOnlyTheMasterIsIdentifiedWithoutItsKeeper(t *testing.T) {
	for name, pg := range servers() {
		t.Run(name, func(t *testing.T) {
			runWithGrants(t, func(w *world, _ *client) {
				w.keepers.freeze("db1")
				w.replaceServers(pg)
				conn, err := w.proxy.dialer.DialForClient(context.Background(), m1)
				if err == nil {
					conn.Close()
				}
				if got, want := err == nil, name == "master"; got != want {
					w.t.Errorf("DialForClient() = %v, want success: %t", err, want)
				}
			})
		})
	}
}

func TestServerIsNotProbedIfItsKeeperConfirmsIt(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		w.mu.Lock()
		w.dialed = nil // the first periodic probe may have been sent already
		w.mu.Unlock()

		w.wantForwardedTo(m1)
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.dialed) != 1 {
			w.t.Errorf("dialed %v for one client", w.dialed)
		}
	})
}

// After a stall, the client that has waited longest is always about to give up. A verification that depended on that
// client's deadline would never finish while clients arrive faster than the server answers.
func TestMasterIsIdentifiedAfterAStallWhileClientsKeepArriving(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		const stall = 2 * relay.DialTimeout
		resumesAt := w.now() + stall
		w.keepers.freeze("db1")
		w.replaceServers(func(startup string) string {
			time.Sleep(max(resumesAt-w.now(), 100*time.Millisecond))
			return serverOf("db1")(startup)
		})

		var clients sync.WaitGroup
		var failedInStall, failedLater atomic.Int64
		for ; w.now() < 3*stall; time.Sleep(50 * time.Millisecond) {
			failed := &failedInStall
			if w.now() > resumesAt {
				failed = &failedLater
			}
			clients.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), relay.DialTimeout)
				defer cancel()
				if conn, err := w.proxy.dialer.DialForClient(ctx, m1); err != nil {
					failed.Add(1)
				} else {
					conn.Close()
				}
			})
		}
		clients.Wait()

		if failedInStall.Load() == 0 || failedLater.Load() > 0 {
			w.t.Errorf("%d dials from the stall and %d later ones have failed, want some and none",
				failedInStall.Load(), failedLater.Load())
		}
		w.advance(time.Second) // until no server sleeps
	})
}

// Another server may take the address after a verification has begun, so a later client can't share its result.
func TestClientDoesNotShareAVerificationThatHasBegun(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		w.keepers.freeze("db1")
		w.replaceServers(func(startup string) string {
			time.Sleep(time.Second)
			return serverOf("db1")(startup)
		})
		dial := func() error {
			conn, err := w.proxy.dialer.DialForClient(context.Background(), m1)
			if err == nil {
				conn.Close()
			}
			return err
		}
		first := make(chan error)
		go func() { first <- dial() }()
		w.advance(confirmTimeout + time.Millisecond)

		w.replaceServers(serverOf("db2"))
		if err := dial(); !errors.Is(err, postgresql.ErrOtherServer) {
			w.t.Errorf("the later dial = %v, want %v", err, postgresql.ErrOtherServer)
		}
		if err := <-first; err != nil {
			w.t.Errorf("the earlier dial = %v, want success", err)
		}
	})
}

// suspect writes a suspicion against db1.
func (w *world) suspect() {
	w.t.Helper()
	w.suspectFor("")
}

// suspectFor is like suspect, but the suspicion has a cause.
func (w *world) suspectFor(cause cluster.SuspicionCause) {
	w.t.Helper()
	s := cluster.Suspicion{ClusterUID: "cluster1", DB: "db1", Count: 1, Cause: cause}
	if _, err := w.admin.AdvanceSuspicion(context.Background(), "keeper_of_db2", s, 0); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) wantSuspected(want bool) {
	w.t.Helper()
	pair, err := w.admin.Raw().Get(context.Background(), w.admin.Raw().ExtKey(store.ExtSuspicions+"keeper_of_db2"))
	if err != nil || (pair != nil) != want {
		w.t.Errorf("at %s: suspected: %t, error %v; want %t", w.now(), pair != nil, err, want)
	}
}

func TestProxyWithoutClientsRefutesIfTheMasterAnswers(t *testing.T) {
	for name, pg := range servers() {
		for _, route := range []string{"db1", ""} {
			t.Run(name+", routed to "+route, func(t *testing.T) {
				run(t, func(w *world) {
					w.replaceServers(pg)
					w.put(data(1, routedTo(route)))
					w.suspect()
					w.advance(time.Second)
					w.wantSuspected(name != "master" && name != "too many clients")
				})
			})
		}
	}
}

func TestDistantMasterIsDefended(t *testing.T) {
	run(t, func(w *world) {
		w.replaceServers(func(startup string) string {
			time.Sleep(2 * time.Second)
			return serverOf("db1")(startup)
		})
		w.put(data(1))
		w.suspect()
		w.advance(2*time.Second + refutationInterval)
		w.wantSuspected(false)
		w.advance(2 * time.Second) // until the other probes have ended
	})
}

func TestMasterWithoutUsersIsRecognizedByItsKeeper(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		w.replaceServers(always(cleartextRequest))
		w.suspect()
		w.advance(time.Second)
		w.wantSuspected(false)
	})
}

func TestOnlyDataAfterASuspicionRefutesIt(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.refuse(true)
		w.advance(time.Millisecond)
		w.suspect()
		w.advance(5 * time.Second)
		w.wantSuspected(true)

		if _, err := c.Write([]byte("x")); err != nil {
			w.t.Fatal(err)
		}
		w.advance(2 * trafficPollInterval)
		w.wantSuspected(false)
	})
}

// A slow client still reads the result of a query after the master has died.
func TestBufferedDataDoesNotRefuteASuspicion(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c, far := net.Pipe()
		defer c.Close()
		w.listener.conns <- far
		transfer := func(do func([]byte) (int, error), n int) {
			if _, err := do(make([]byte, n)); err != nil {
				w.t.Fatal(err)
			}
			w.advance(2 * trafficPollInterval)
		}
		transfer(c.Read, len(m1))
		transfer(c.Write, 1) // its echo waits in the proxy
		transfer(c.Write, 1) // and this one before the proxy

		w.refuse(true)
		w.suspect()
		w.advance(2 * trafficPollInterval)
		transfer(c.Read, 1)
		transfer(c.Read, 1)
		w.wantSuspected(true)
	})
}

// echoProbeTimeout is the default failInterval. The first probe may reach the echo server, which never answers it.
const echoProbeTimeout = 20 * time.Second

func TestProbesOfTheMasterArePublished(t *testing.T) {
	want := map[string]cluster.ProbeResult{
		"master": cluster.ProbeAdmitted, "too many clients": cluster.ProbeAdmitted, "ldap": cluster.ProbeRejected,
	}
	for name, pg := range servers() {
		t.Run(name, func(t *testing.T) {
			runWithGrants(t, func(w *world, _ *client) {
				w.replaceServers(pg)
				w.advance(echoProbeTimeout + 20*time.Second)
				got, want := w.info().Probe, cmp.Or(want[name], cluster.ProbeFailed)
				if got.DB != "db1" || got.Result != want || got.Age > 10*time.Second {
					w.t.Errorf("probe = %+v, want a recent one of db1 that is %s", got, want)
				}
			})
		})
	}
}

func TestFailedPeriodicProbeIsLoggedWithoutFlooding(t *testing.T) {
	run(t, func(w *world) {
		w.replaceServers(serverOf("db1"))
		w.put(data(1, withPeers))
		w.advance(time.Minute)
		w.replaceServers(serverOf("db2"))
		w.advance(30 * time.Second)

		logged := w.log.FilterField(zap.Error(postgresql.ErrOtherServer))
		if logged.Len() != 1 {
			w.t.Errorf("the error was logged %d times, want once: %v", logged.Len(), logged.All())
		}
	})
}

func TestSlowLoginIsAdmitted(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		const delay = 2 * probeDialTimeout
		w.replaceServers(func(startup string) string {
			time.Sleep(delay)
			return serverOf("db1")(startup)
		})
		w.advance(echoProbeTimeout + 4*delay)
		if got := w.info().Probe; got.Result != cluster.ProbeAdmitted {
			w.t.Errorf("probe = %+v, want %s", got, cluster.ProbeAdmitted)
		}

		w.replaceServers(serverOf("db1"))
		w.advance(delay) // until no server sleeps
	})
}

func TestFrozenMasterDoesNotDelayTheProbeOfItsSuccessor(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		const frozen = time.Minute
		w.replaceServers(func(string) string {
			time.Sleep(frozen)
			return ""
		})
		w.advance(6 * time.Second) // a probe waits for the master

		w.replaceServers(serverOf("db2"))
		w.put(data(2, withPeers, routedTo("db2")))
		w.advance(11 * time.Second) // for the next probe, and the check that publishes it
		if got := w.info().Probe; got.DB != "db2" || got.Result != cluster.ProbeAdmitted {
			w.t.Errorf("probe = %+v, want one that db2 has admitted", got)
		}
		w.advance(frozen) // until no server sleeps
	})
}

func TestElectionCausesNoProbeOfTheSuccessor(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		w.replaceServers(serverOf("db2"))
		w.advance(echoProbeTimeout + 20*time.Second)
		w.suspect()
		w.advance(time.Second) // the next periodic probe is due in 4 s
		w.put(data(2, withPeers, routedTo(""), func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Phase, cd.Cluster.Status.Master = cluster.Normal, "db2"
		}))
		w.advance(time.Second)

		var probes atomic.Int64
		w.replaceServers(func(startup string) string {
			probes.Add(1)
			return serverOf("db2")(startup)
		})
		if err := w.admin.RefuteSuspicions(context.Background(), "keeper_of_db2"); err != nil {
			w.t.Fatal(err)
		}
		w.advance(time.Second)
		if n := probes.Load(); n != 0 {
			w.t.Errorf("%d connections to the successor when the suspicion ended, want none", n)
		}

		w.advance(5 * time.Second)
		if probes.Load() == 0 {
			w.t.Error("the successor is not probed after proxyCheckInterval")
		}
	})
}

func TestProxyTellsTheKeepersWhetherItServes(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		want := func(serving bool, situation string) {
			w.advance(echoProbeTimeout + 20*time.Second)
			if got := w.keepers.lastRequest().Serving; got != serving {
				w.t.Errorf("%s: Serving = %t, want %t", situation, got, serving)
			}
		}
		w.replaceServers(serverOf("db1"))
		w.setHook(down)
		want(true, "without the store")

		w.keepers.freeze("db2")
		want(false, "without a lease")

		w.keepers.freeze()
		want(true, "with all grants")

		w.replaceServers(servers()["no entry"])
		want(false, "while the master rejects its probes")
	})
}

// The first master is started twice, and would log a fatal error for each probe during a start.
func TestInitializingMasterIsNotProbed(t *testing.T) {
	run(t, func(w *world) {
		cd := data(1, withPeers)
		cd.Cluster.Status.Phase = cluster.Initializing
		cd.Proxy.Spec.MasterDBUID = ""
		cd.Master().Spec.InitMode = cluster.InitNew
		delete(cd.DBs, "db2")
		w.put(cd)
		w.advance(20 * time.Second)

		if got := w.info().Probe; got.DB != "" {
			w.t.Errorf("probe = %+v, want none", got)
		}
	})
}
