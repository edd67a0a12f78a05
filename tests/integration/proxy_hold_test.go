//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"stolon/internal/mono"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// Clients that connect during a change of master wait for the new one. None gets an error, whether the
// old master was switched over or has crashed.
func TestClientsAreHeldDuringFailover(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testing.T, *harness.Cluster, *harness.Keeper){
		"failkeeper": func(_ *testing.T, c *harness.Cluster, k *harness.Keeper) {
			mark := c.Proxies[0].Mark()
			c.Ctl("failkeeper", "--force", k.UID)
			// A client that connects before the fence is routed to the old master, and is disconnected.
			c.Proxies[0].AwaitLog(waitTimeout, mark, "no db object available, closing connections to master")
		},
		"crash": func(t *testing.T, _ *harness.Cluster, k *harness.Keeper) {
			k.KillBoth()
			// A client that a dying postmaster has accepted is already forwarded, and sees the connection close.
			harness.Await(t, 5*time.Second, "the old master refuses connections", func() (string, bool) {
				_, err := k.SQL().Try(time.Second, "select 1")
				return fmt.Sprint(err), errors.Is(err, syscall.ECONNREFUSED)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
			c.AwaitHealthy(30*time.Second, 2)
			master, standbys := c.Roles()
			c.AwaitRoute(10*time.Second, master)
			c.AwaitCaughtUp(20*time.Second, master, standbys...)

			fail(t, c, master)
			results := make(chan error)
			const clients = 20
			for range clients {
				go func() {
					_, err := c.Proxies[0].SQL().Try(28*time.Second, "create temporary table t ()")
					results <- err
				}()
			}
			for range clients {
				if err := <-results; err != nil {
					t.Errorf("a client got an error: %v", err)
				}
			}
			c.AwaitRoute(20*time.Second, standbys[0])
		})
	}
}

// The keeper restarts a killed PostgreSQL. Meanwhile the instance refuses connections, then reports
// that it is starting up, then admits only stolon's roles. Clients notice only a delay.
func TestClientsAreHeldDuringRestart(t *testing.T) {
	t.Parallel()
	ca := certs.New(t, t.TempDir(), "authority")
	cert, key := ca.Sign("server")
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "failInterval": "2m", // however long it takes
		"pgParameters": harness.Parameters(map[string]string{"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key}),
	})})
	c.AwaitHealthy(2*waitTimeout, 2)
	c.AwaitSynchronous(waitTimeout)
	master, _ := c.Roles()
	c.AwaitRoute(waitTimeout, master)
	proxy := c.Proxies[0]
	su := proxy.SQL()
	su.Query("create role app login password 'app'")
	su.Load("create table t as select generate_series(1, 800000) n") // to be replayed
	app := su.As("app", "app")
	kinds := map[string]harness.Server{"plain": app, "TLS": app.TLS(), "superuser": su, "superuser, TLS": su.TLS()}
	for _, s := range kinds {
		s.AwaitQuery(waitTimeout, "select 1", "1")
	}

	mark := proxy.Mark()
	pid := master.Postmaster()
	master.KillPostgres()
	// A client that a dying postmaster has begun to answer sees the connection close.
	harness.Await(t, 5*time.Second, "the postmaster has ended", func() (string, bool) {
		now := master.Postmaster()
		return fmt.Sprint(now), now != pid
	})
	over := make(chan struct{})
	var clients sync.WaitGroup
	var connects atomic.Int64
	for name, s := range kinds {
		for range 5 {
			clients.Go(func() {
				for {
					if err := s.Connect(28 * time.Second); err != nil {
						t.Errorf("%s: %v", name, err)
						return
					}
					connects.Add(1)
					select {
					case <-over:
						return
					default:
					}
				}
			})
		}
	}
	proxy.AwaitLog(waitTimeout, mark, "the master accepts no connections, clients wait")
	proxy.AwaitLog(2*waitTimeout, mark, "the master accepts connections again")
	app.TLS().AwaitQuery(waitTimeout, "select 1", "1")
	close(over)
	clients.Wait()
	t.Logf("%d connects", connects.Load())
	if next, _ := c.Roles(); next != master {
		t.Errorf("the master is %s, want %s to be restarted", next.UID, master.UID)
	}
}

// On an overloaded machine the master's keeper doesn't confirm the server in time, and a probe takes longer than the
// interval between two new clients. The clients that have accumulated during a stall must not keep all later ones out.
func TestClientsAreAdmittedAfterAStallOfASlowMaster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "2m"}),
	})
	master, proxy := c.Keepers[0], c.Proxies[0]
	proxy.SQL().AwaitQuery(waitTimeout, "select 1", "1")

	master.Process.Freeze()
	defer master.Resume()
	file := filepath.Join(master.PGDir(), "postgresql.conf") // pgParameters can't set this parameter
	parameters, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	servers.WriteFile(t, file, string(parameters)+"pre_auth_delay = 1\n")
	master.SQL().Query("select pg_reload_conf()")
	proxy.SQL().AwaitQuery(waitTimeout, "show pre_auth_delay", "1s")

	postmaster := master.Postmaster()
	if err := syscall.Kill(postmaster, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var admitted, failed atomic.Int64
	clients.Go(func() {
		for mono.Sleep(ctx, 250*time.Millisecond) {
			clients.Go(func() {
				if proxy.SQL().Connect(10*time.Second) == nil {
					admitted.Add(1)
				} else {
					failed.Add(1)
				}
			})
		}
	})
	harness.Await(t, waitTimeout, "the stall has outlasted a client", func() (string, bool) {
		return "no client has failed", failed.Load() > 0
	})

	if err := syscall.Kill(postmaster, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, waitTimeout, "clients are admitted while more arrive", func() (string, bool) {
		return fmt.Sprint(admitted.Load(), " clients"), admitted.Load() >= 40
	})
}

// After --hold-timeout a client gets a PostgreSQL error message.
func TestHoldTimeoutReturnsError(t *testing.T) {
	t.Parallel()
	c, p, data := routingProxy(t, "--hold-timeout=2s")
	none := data.Clone()
	none.Proxy.Generation, none.Proxy.Spec.MasterDBUID = 2, ""
	client := connect(t, p, "db1")
	putData(t, c, none)
	client.awaitDisconnect(2 * time.Second)
	for _, s := range []harness.Server{p.SQL(), p.SQL().TLS()} {
		then := time.Now()
		_, err := s.Try(10*time.Second, "select 1")
		took := time.Since(then)
		if err == nil || took < 2*time.Second || took > 9*time.Second {
			t.Errorf("connecting without a master: %v after %s, want an error after 2s", err, took)
		}
	}
	_, err := p.SQL().Try(10*time.Second, "select 1")
	if err == nil || !strings.Contains(err.Error(), "no master at present (waited 2s, --hold-timeout)") {
		t.Errorf("connecting without a master: %v, want the reason", err)
	}
}
