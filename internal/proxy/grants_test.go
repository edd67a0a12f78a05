package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// keepers are the peer ports of the keepers of db1 and db2. They grant every request.
type keepers struct {
	mu       sync.Mutex
	frozen   map[string]bool // by fingerprint, which is the UID of the DB
	requests []cluster.GrantRequest

	position  wal.LSN // of the master
	sampledAt time.Time
}

// withPeers gives the keepers peer ports.
func withPeers(cd *cluster.ClusterData) {
	for uid, db := range cd.DBs {
		db.Spec.KeeperUID = "keeper_of_" + uid
		port := cluster.Peer{Address: net.JoinHostPort(db.Status.ListenAddress, "5490"), Fingerprint: uid}
		cd.Keepers[db.Spec.KeeperUID] = &cluster.Keeper{UID: db.Spec.KeeperUID, Status: cluster.KeeperStatus{Peer: port}}
	}
}

// freeze makes exactly the keepers of these DBs silent.
func (k *keepers) freeze(dbs ...string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.frozen = map[string]bool{}
	for _, db := range dbs {
		k.frozen[db] = true
	}
}

func (k *keepers) lastRequest() cluster.GrantRequest {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.requests[len(k.requests)-1]
}

func (k *keepers) dial(_ context.Context, to cluster.Peer) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		for decoder := json.NewDecoder(far); ; {
			var request cluster.GrantRequest
			if decoder.Decode(&request) != nil {
				return
			}
			if response, answers := k.respond(to.Fingerprint, request); answers {
				_ = json.NewEncoder(far).Encode(response)
			}
		}
	}()
	return near, nil
}

func (k *keepers) respond(db string, request cluster.GrantRequest) (response cluster.GrantResponse, answers bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if request.Proxy != "" {
		k.requests = append(k.requests, request)
	}
	response = cluster.GrantResponse{Granted: true, RunsMaster: request.Master == db}
	if response.RunsMaster {
		response.Position = k.position
		response.PositionAge = time.Since(k.sampledAt)
	}
	return response, !k.frozen[db]
}

// runWithGrants runs f with a client of a proxy that has published a short lease.
func runWithGrants(t *testing.T, f func(w *world, c *client)) {
	t.Helper()
	run(t, func(w *world) {
		w.put(data(1, withPeers))
		c := w.wantForwardedTo(m1)
		w.advanceTo(time.Second)
		w.wantLease(cluster.LeaseShort, cluster.LeaseDuration)
		f(w, c)
	})
}

func (w *world) wantLease(mode cluster.LeaseMode, length time.Duration, withheld ...string) {
	w.t.Helper()
	got := w.info()
	if got.LeaseMode != mode || got.Lease != length || !slices.Equal(got.Withheld, withheld) {
		w.t.Errorf("at %s: published lease %s of %s, withheld by %v; want %s of %s, withheld by %v",
			w.now(), got.LeaseMode, got.Lease, got.Withheld, mode, length, withheld)
	}
}

// wantLeaseFor advances the time by d, and expects a lease all the while.
func (w *world) wantLeaseFor(d time.Duration) {
	w.t.Helper()
	for end := w.now() + d; w.now() < end; w.advance(100 * time.Millisecond) {
		if !w.proxy.relay.HasLease() {
			w.t.Fatalf("at %s: no lease", w.now())
		}
	}
}

// countWrites returns the number of the proxy's writes during d.
func (w *world) countWrites(d time.Duration) int64 {
	w.t.Helper()
	before := w.server.Revision()
	w.wantLeaseFor(d)
	return w.server.Revision() - before
}

func TestGrantsServeClientsThroughAStoreOutage(t *testing.T) {
	for name, outage := range map[string]memory.Hook{"down": down, "frozen": frozen} {
		t.Run(name, func(t *testing.T) {
			runWithGrants(t, func(w *world, c *client) {
				w.setHook(outage)
				w.wantLeaseFor(5 * time.Minute)
				w.wantPublished(-1)
				w.wantForwardedTo(m1)
				if waiting := w.health.Waiting(); waiting != "" {
					t.Errorf("the proxy is not ready: %s", waiting)
				}

				w.put(data(2, withPeers, notEnabled)) // the sentinel has found it silent
				w.setHook(nil)
				w.wantLeaseFor(time.Minute)
				w.wantPublished(2)
				w.put(data(3, withPeers))
				w.wantLeaseFor(time.Minute)
				w.wantAlive(c, true)
			})
		})
	}
}

func TestChecksAreEarlyOnlyWhileGrantsAreMissing(t *testing.T) {
	runWithGrants(t, func(w *world, c *client) {
		if got := w.countWrites(50 * time.Second); got != 10 {
			t.Errorf("%d writes in 50s with grants, want 10", got)
		}

		w.keepers.freeze("db1", "db2")
		if got := w.countWrites(50 * time.Second); got < 45 || got > 50 {
			t.Errorf("%d writes in 50s without grants, want one each second", got)
		}
		w.wantLease(cluster.LeaseShort, cluster.LeaseDuration, "keeper_of_db1", "keeper_of_db2")

		w.wantLeaseFor(15 * time.Second)
		w.wantLease(cluster.LeaseNotGranted, 15*time.Second, "keeper_of_db1", "keeper_of_db2")
		if got := w.countWrites(50 * time.Second); got != 10 {
			t.Errorf("%d writes in 50s after the fallback, want 10", got)
		}

		w.keepers.freeze()
		w.wantLeaseFor(2 * time.Second)
		w.wantLease(cluster.LeaseShort, cluster.LeaseDuration)
		w.wantAlive(c, true)
	})
}

func TestWithoutRenewalDataIsHeldUntilProxyTimeout(t *testing.T) {
	runWithGrants(t, func(w *world, c *client) {
		w.keepers.freeze("db2")
		w.setHook(down)
		w.advance(3 * time.Second)
		if w.proxy.relay.HasLease() {
			t.Error("the lease was renewed by one keeper of two")
		}
		w.advance(10 * time.Second)
		w.keepers.freeze()
		w.advance(time.Second)
		w.wantLeaseFor(time.Minute)
		w.wantAlive(c, true)

		w.keepers.freeze("db2")
		w.advance(15 * time.Second)
		w.wantAlive(c, false)
		w.wantListening(false)

		w.keepers.freeze()
		w.advance(time.Second)
		w.wantForwardedTo(m1)
	})
}

func TestNewGenerationRejectsNoClient(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		w.setHook(func(context.Context, memory.Request) error {
			time.Sleep(50 * time.Millisecond)
			return nil
		})
		w.put(data(2))
		for w.proxy.relay.HasLease() {
			if w.advance(10 * time.Millisecond); w.now() > time.Second {
				w.t.Fatal("the new generation has not ended the lease")
			}
		}
		w.wantForwardedTo(m1)
	})
}

func TestGrantsEnableNoRoute(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, withPeers, notEnabled))
		w.advance(10 * time.Second)
		w.wantForwardedTo("")
	})
}

func TestProxyThatIsNoLongerEnabledGetsNoTimeFromChecks(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.put(data(2, notEnabled))
		w.wantPublished(2)
		w.advanceTo(14 * time.Second)
		if w.proxy.relay.HasLease() {
			t.Error("it has a lease")
		}
		w.wantAlive(c, true)
		w.advanceTo(15 * time.Second)
		w.wantAlive(c, false)
		w.wantListening(true)
	})
}

func TestFenceAndShutdownPublishALaterEpoch(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		granted := w.keepers.lastRequest()
		if !slices.Equal(granted.DBs, []string{"db1", "db2"}) || granted.Epoch != w.info().Epoch {
			t.Errorf("request %+v, want both DBs and the published epoch %d", granted, w.info().Epoch)
		}
		w.put(data(2, withPeers, routedTo("")))
		if got := w.info().Epoch; got <= granted.Epoch {
			t.Errorf("epoch %d after the fence, want more than %d", got, granted.Epoch)
		}

		w.put(data(3, withPeers))
		var last uint64
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Revoke && r.Stage == memory.Before {
				last = w.info().Epoch
			}
			return nil
		})
		w.stop()
		<-w.ended
		if granted := w.keepers.lastRequest().Epoch; last <= granted {
			t.Errorf("epoch %d at the shutdown, want more than %d", last, granted)
		}
	})
}

func TestNameIsResolvedDuringAStoreOutage(t *testing.T) {
	run(t, func(w *world) {
		w.setDNS("pg1", "10.0.0.1")
		w.put(data(1, withPeers, named))
		c := w.wantForwardedTo(m1)
		w.setHook(frozen)
		w.advance(time.Minute)
		w.setDNS("pg1", "10.0.0.2")
		w.advance(10 * time.Second)
		w.wantAlive(c, false)
		w.wantForwardedTo(m2)
	})
}

// Grants must not keep a proxy from following a restored store.
func TestRestoredStoreSuspendsGrants(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		for generation := range int64(6) {
			w.put(data(generation+2, withPeers))
		}
		backup := memory.New()
		w.admin = store.NewClient(backup.Client("admin", nil), "stolon/cluster", "c")
		w.put(data(3, withPeers))
		w.backend.replace(backup.Client("proxy", w.request))
		w.advance(15 * time.Second)
		w.wantPublished(3)
		w.wantForwardedTo(m1)
	})
}

// The sentinel would wait 3.5s for a proxy that forwards for 15s (protocol.md L1).
func TestLateWriteDoesNotShortenThePublishedLease(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		var mu sync.Mutex
		var late memory.Request
		w.setHook(func(_ context.Context, r memory.Request) error {
			mu.Lock()
			defer mu.Unlock()
			if r.Kind == memory.Commit && late.Ops == nil {
				late = r
			}
			return nil
		})
		w.keepers.freeze("db2")
		w.advance(65 * time.Second)
		w.wantLease(cluster.LeaseNotGranted, 15*time.Second, "keeper_of_db2")

		if _, err := w.admin.Raw().Commit(context.Background(), nil, late.Ops); !errors.Is(err, store.ErrLeaseLost) {
			t.Errorf("the late write returned %v, want ErrLeaseLost", err)
		}
	})
}

// The first check that lengthens the lease gives none, so the status must not show the proxy as forwarding.
func TestCheckThatGivesNoLeaseIsProvisional(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		var provisional atomic.Int32
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Stage == memory.Before && len(r.Ops) > 0 && strings.Contains(string(r.Ops[0].Value), "provisional") {
				provisional.Add(1)
			}
			return nil
		})
		w.put(data(2, withPeers, func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" }))
		w.advance(65 * time.Second)
		w.put(data(3, withPeers))
		w.wantForwardedTo(m1)

		if got := provisional.Load(); got != 1 || w.info().Provisional {
			t.Errorf("%d provisional infos, and the last is %+v; want 1, and then a final one", got, w.info())
		}
	})
}

func TestChangeThatDoesNotConcernTheProxyCausesNoCheck(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		before := w.info().InfoUID
		w.put(data(1, withPeers, func(cd *cluster.ClusterData) { cd.DBs["db2"].Generation++ }))
		w.wantLeaseFor(time.Second)
		if w.info().InfoUID != before {
			w.t.Error("the proxy has published its info again")
		}
	})
}
