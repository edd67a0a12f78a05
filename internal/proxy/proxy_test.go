package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

func TestCheckSucceedsWithoutClusterData(t *testing.T) {
	run(t, func(w *world) {
		w.wantListening(true)
		w.wantPublished(-1)
		w.wantForwardedTo("")
		w.advanceTo(time.Hour)
		w.wantListening(true)
		w.wantLogged("proxy uid", "no clusterdata available, closing connections to master", "Starting proxying")
	})
}

func TestNewRouteIsAppliedImmediately(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, notEnabled))
		w.wantPublished(1)
		if now := w.now(); now != 0 {
			t.Errorf("it took %s of waiting, want none", now)
		}
		w.wantForwardedTo("") // the rejection takes a second
		then := w.now()
		w.put(data(2))
		w.wantPublished(2)
		w.wantForwardedTo(m1)
		if now := w.now(); now != then {
			t.Errorf("it took %s of waiting, want none", now-then)
		}
		w.wantLogged("proxy uid",
			"no clusterdata available, closing connections to master", "Starting proxying",
			"master address", "not proxying to master address since we aren't in the enabled proxies list",
			"proxying to master address")
		info := w.info()
		want := cluster.ProxyInfo{
			InfoUID:      info.InfoUID,
			UID:          uid,
			Generation:   2,
			ProxyTimeout: 15 * time.Second,
			Protocol:     cluster.CurrentProtocol,
			Drains:       true,
			Lease:        15 * time.Second,
			Epoch:        info.Epoch,
			LeaseMode:    cluster.LeaseNoPeerPort,
			Withheld:     info.Withheld,
			Published:    info.Published,
		}
		if fmt.Sprint(*info) != fmt.Sprint(want) || info.InfoUID == "" {
			t.Errorf("ProxyInfo = %+v, want %+v", *info, want)
		}
	})
}

// The check that releases the held clients still reports them as held. An operator must not see that
// outdated count for long.
func TestHeldCountIsRepublishedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.HoldTimeout = time.Minute })
		w.startProxy()
		w.put(data(1, routedTo("")))
		near, far := net.Pipe()
		w.listener.conns <- far
		if _, err := near.Write([]byte("\x00\x00\x00\x10\x00\x03\x00\x00user\x00a\x00\x00")); err != nil {
			t.Fatal(err)
		}
		go io.Copy(io.Discard, near)
		w.advanceTo(2 * time.Second)
		w.put(data(2))
		if got := w.info(); got.Generation != 2 || got.Waiting != 1 {
			t.Errorf("published %+v, want one client that waits", got)
		}
		w.advance(1100 * time.Millisecond)
		if got := w.info(); got.Waiting != 0 {
			t.Errorf("a second later %d clients are still reported as held", got.Waiting)
		}
		w.stopProxy()
	})
}

func TestIdleProxyPublishesAndLogsNothing(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.logged()
		for i := 1; i <= 100; i++ {
			old := w.info().InfoUID
			w.advanceTo(time.Duration(i) * 5 * time.Second)
			if w.info().InfoUID == old {
				t.Fatalf("no new infoUID at %s", w.now())
			}
		}
		w.wantAlive(c, true)
		w.wantLogged()
	})
}

// A continuous stream of changes must not postpone the publication: "stolonctl status" shows it
// (protocol.md F1).
func TestStatusChangesArePublishedAtALimitedRate(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		w.advanceTo(time.Second)
		last, published := w.info().InfoUID, 0
		for w.now() < 11*time.Second {
			w.proxy.router.statusChanged.Notify()
			w.advance(10 * time.Millisecond)
			if now := w.info().InfoUID; now != last {
				last = now
				published++
			}
		}
		if published < 90 || published > 110 {
			t.Errorf("published %d times in 10s, want it each %s", published, minStatusInterval)
		}
	})
}

func TestRouteIsFencedBeforePublishing(t *testing.T) {
	otherPort := func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.Port = "5433" }
	tests := []struct {
		name      string
		value     string
		want      int64 // published
		forwarded string
	}{
		{"no master", string(store.Encode(data(2, routedTo("")))), 2, ""},
		{"another master", string(store.Encode(data(2, routedTo("db2")))), 2, m2},
		{"another address", string(store.Encode(data(1, otherPort))), 1, "10.0.0.1:5433"},
		{"null", "null", 1, ""}, // nothing is published: the old one stays
	}
	for _, tt := range tests {
		for _, watched := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, watched %t", tt.name, watched), func(t *testing.T) {
				run(t, func(w *world) {
					w.put(data(1))
					c := w.wantForwardedTo(m1)
					w.setHook(func(ctx context.Context, r memory.Request) error {
						switch {
						case r.Kind == memory.Event && !watched:
							return frozen(ctx, r)
						case r.Kind == memory.Commit && r.Stage == memory.Before:
							var info cluster.ProxyInfo
							json.Unmarshal(r.Ops[0].Value, &info)
							time.Sleep(time.Millisecond) // the client's goroutine has run
							if c.alive() && (watched || info.Generation == 2) {
								t.Errorf("generation %d is published before the fence", info.Generation)
							}
						}
						return nil
					})
					w.putValue(tt.value)
					if watched {
						w.wantAlive(c, false)
					}
					w.advance(6 * time.Second)
					w.wantAlive(c, false)
					w.wantPublished(tt.want)
					w.wantListening(true)
					w.wantForwardedTo(tt.forwarded)
				})
			})
		}
	}
}

func TestUnrelatedChangesKeepConnections(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.put(data(2, func(cd *cluster.ClusterData) {
			cd.Proxy.Spec.EnabledProxies = []string{"bbbbbbbb", uid}
			cd.DBs["db1"].Status.XLogPos = 4711
		}))
		w.wantPublished(2)
		w.wantAlive(c, true)
	})
}

func TestNothingFlowsPastTheDeadline(t *testing.T) {
	for name, outage := range map[string]memory.Hook{"down": down, "frozen": frozen} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.put(data(1))
				w.advanceTo(11 * time.Second) // the last check was sent at 10s
				c := w.wantForwardedTo(m1)
				w.logged()
				w.setHook(outage)
				w.advanceTo(25*time.Second - 1)
				w.wantAlive(c, true)
				w.wantListening(true)
				w.advanceTo(25 * time.Second)
				w.wantAlive(c, false)
				w.advanceTo(40 * time.Second) // at most twice proxyTimeout (PRX-3)
				w.wantListening(false)
				w.wantLogged("check function error", "check timeout timer fired", "Stopping listening")
				w.advanceTo(5 * time.Minute)
				w.wantLogged("check function error", "check function error") // repeated after one and three minutes
				w.setHook(nil)
				w.advance(10 * time.Second) // PRX-4
				w.wantForwardedTo(m1)
				w.wantLogged("proxying to master address", "Starting proxying", "check function succeeds again")
				const why = "had not reached the store for 15s, and served clients again 4m"
				if e := w.info().Events; len(e) != 1 || e[0].What != event.ProxyTimedOut || !strings.Contains(e[0].Why, why) {
					t.Errorf("published events %+v, want one ProxyTimedOut", e)
				}
			})
		})
	}
}

func TestWithoutStopListeningOnlyTheListenerStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.StopListening = false })
		w.startProxy()
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.setHook(down)
		w.advanceTo(time.Minute)
		w.wantAlive(c, false)
		w.wantListening(true)
		w.wantForwardedTo("")
		w.setHook(nil)
		w.advance(5 * time.Second)
		w.wantForwardedTo(m1)
		w.stopProxy()
	})
}

func TestShortOutageKeepsConnections(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		for i := range 20 {
			w.setHook(down)
			w.advance(9 * time.Second)
			w.setHook(nil)
			w.advance(2 * time.Second)
			w.wantAlive(c, true)
			if t.Failed() {
				t.Fatalf("in outage %d", i)
			}
		}
		w.wantListening(true)
	})
}

func TestProxyWaitsForStoreAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.put(data(1))
		w.setHook(down)
		w.startProxy()
		w.advanceTo(50 * time.Second)
		w.wantListening(false)
		w.wantLogged("proxy uid", "check function error")
		w.setHook(nil)
		w.advance(2 * time.Second)
		w.wantForwardedTo(m1)
		w.stopProxy()
	})
}

// The deadline counts from the request, not from the response (protocol.md P1).
func TestSlowResponseDoesNotExtendDeadline(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.setHook(func(ctx context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.After {
				time.Sleep(2 * time.Second)
				w.setHook(down)
			}
			return nil
		})
		// Sent at 5s, answered at 7s.
		w.advanceTo(20*time.Second - 1)
		w.wantAlive(c, true)
		w.advanceTo(20 * time.Second)
		w.wantAlive(c, false)
	})
}

func TestLostResponseFailsTheCheck(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.After {
				return errDown
			}
			return nil
		})
		w.advanceTo(15 * time.Second)
		w.wantAlive(c, false)
	})
}

// The sentinel may rely on a write whose response was lost.
func TestLostResponseCanShortenDeadline(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, timeouts(5*time.Second, time.Minute)))
		w.put(data(2, timeouts(5*time.Second, 15*time.Second)))
		c := w.wantForwardedTo(m1)
		if got := w.info().ProxyTimeout; got != time.Minute {
			t.Errorf("first published timeout after the change is %s, want the longer, 1m0s", got)
		}
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.After {
				w.setHook(down)
				return errDown
			}
			return nil
		})
		w.advanceTo(6 * time.Second) // published 15s at 5s
		if got := w.info().ProxyTimeout; got != 15*time.Second {
			t.Errorf("second published timeout after the change is %s, want 15s", got)
		}
		w.advanceTo(20 * time.Second)
		w.wantAlive(c, false)
	})
}

func TestUnusableClusterDataChangesNoRoute(t *testing.T) {
	broken := func(edit func(*cluster.ClusterData)) string {
		cd := data(2)
		edit(cd)
		return string(store.Encode(cd))
	}
	for name, value := range map[string]string{
		"garbage":           "{",
		"another format":    `{"FormatVersion":2}`,
		"an invalid spec":   broken(timeouts(5*time.Second, time.Second)),
		"an unknown master": broken(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db3" }),
		"another master":    broken(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db2" }),
		"no dbs":            broken(func(cd *cluster.ClusterData) { cd.DBs = nil }),
		"no proxy object":   broken(func(cd *cluster.ClusterData) { cd.Proxy = nil }),
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.put(data(1))
				c := w.wantForwardedTo(m1)
				before := w.info().InfoUID
				w.putValue(value)
				w.advance(time.Minute)
				w.wantAlive(c, true)
				w.wantForwardedTo(m1)
				w.wantPublished(1)
				if w.info().InfoUID == before {
					t.Error("no new ProxyInfo, so a sentinel would assume that this proxy has fenced")
				}
				if n := w.log.FilterMessage("cluster data can't be used, forwarding clients as before").Len(); n != 1 {
					t.Errorf("logged %d times that the data can't be used, want once", n)
				}
				w.put(data(3, routedTo("")))
				w.wantAlive(c, false)
			})
		})
	}
}

// The route is removed just before the proxy's transaction, and the watch doesn't deliver that
// (protocol.md P1).
func TestCheckIsAtomic(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		changed := false
		w.setHook(func(ctx context.Context, r memory.Request) error {
			switch {
			case r.Kind == memory.Event:
				return frozen(ctx, r)
			case r.Kind == memory.Commit && r.Stage == memory.Before && !changed:
				changed = true
				put := kv.Op{Key: w.admin.Raw().ClusterDataKey(), Value: store.Encode(data(2, routedTo("")))}
				_, err := w.admin.Raw().Commit(context.Background(), nil, []kv.Op{put})
				return err
			}
			return nil
		})
		w.advanceTo(5 * time.Second)
		w.wantPublished(2)
		w.wantAlive(c, false)
		w.wantForwardedTo("")
	})
}

// The leader writes again soon after it has routed clients. With a slow store, that is during the first check.
func TestWriteWithSameTermsDoesNotVoidCheck(t *testing.T) {
	run(t, func(w *world) {
		const latency = 100 * time.Millisecond
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind != memory.Commit || r.Stage == memory.Before {
				return nil
			}
			defer time.Sleep(latency)
			put := kv.Op{Key: w.admin.Raw().ClusterDataKey(), Value: store.Encode(data(1))}
			_, err := w.admin.Raw().Commit(context.Background(), nil, []kv.Op{put})
			return err
		})
		w.put(data(1))
		w.advance(latency)
		w.wantForwardedTo(m1)
		w.setHook(nil)
	})
}

// The watch can revoke permission, but never extends it (protocol.md C6).
func TestWatchDoesNotExtendDeadline(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Event {
				return nil
			}
			return errDown
		})
		for i := range 14 {
			w.advanceTo(time.Duration(i+1) * time.Second)
			w.put(data(int64(i + 2)))
			w.wantAlive(c, true)
		}
		w.advanceTo(15 * time.Second)
		w.wantAlive(c, false)
		w.put(data(100, routedTo("db2")))
		w.wantPublished(1)
		w.wantListening(false)
	})
}

// A late event with an older revision changes nothing (protocol.md P5).
func TestOutdatedEventIsDropped(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, routedTo("")))
		old, err := w.admin.Raw().Get(context.Background(), w.admin.Raw().ClusterDataKey())
		if err != nil {
			t.Fatal(err)
		}
		w.put(data(2))
		c := w.wantForwardedTo(m1)
		w.backend.injected <- kv.Change{Reset: true, Puts: []kv.Pair{*old}, Revision: old.Revision}
		w.wantAlive(c, true)
		w.wantPublished(2)
		w.advanceTo(time.Minute)
		w.wantAlive(c, true)
	})
}

func TestRestoredStoreIsFollowedAfterTheDeadline(t *testing.T) {
	run(t, func(w *world) {
		for generation := range int64(6) {
			w.put(data(generation))
		}
		c := w.wantForwardedTo(m1)
		w.advanceTo(time.Second)
		backup := memory.New()
		w.admin = store.NewClient(backup.Client("admin", nil), "stolon/cluster", "c")
		w.put(data(3))
		w.backend.replace(backup.Client("proxy", w.request))
		w.advanceTo(15*time.Second - 1)
		w.wantAlive(c, true)
		w.wantPublished(-1)
		w.advanceTo(17 * time.Second)
		w.wantAlive(c, false)
		w.wantPublished(3)
		w.wantForwardedTo(m1)
	})
}

func TestLostLeaseIsGrantedAgain(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.advanceTo(time.Second)
		w.server.ExpireAll()
		w.wantPublished(-1)
		w.advanceTo(5 * time.Second)
		w.wantPublished(1)
		w.wantAlive(c, true)
	})
}

// The key of a proxy whose checks fail expires, but not before its deadline (protocol.md P6).
func TestKeyOutlivesTheDeadline(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		w.setHook(down)
		w.advanceTo(29 * time.Second)
		w.wantPublished(1)
		w.advanceTo(31 * time.Second)
		w.wantPublished(-1)
	})
}

// The process is suspended between the renewal and the transaction. The key expires 30s after the renewal,
// and a sentinel of 0.17 ignores a proxy without a key.
func TestDeadlinePrecedesLeaseExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.backend.Backend.(*memory.Client).SetTimeout(time.Minute)
		w.put(data(1))
		resumed := time.Now().Add(25 * time.Second)
		w.setHook(func(_ context.Context, r memory.Request) error {
			switch {
			case r.Kind == memory.Grant && r.Stage == memory.After:
				time.Sleep(time.Until(resumed))
			case r.Kind == memory.Renew:
				return errDown // no second check
			}
			return nil
		})
		w.startProxy()
		w.advanceTo(25 * time.Second)
		w.wantPublished(1)
		if got, most := w.proxy.relay.Deadline(), mono.Time(30*time.Second); got >= most {
			t.Errorf("deadline %s, want it before the key expires at %s", got, most)
		}
		w.stopProxy()
	})
}

func TestUnusableClusterDataAtStartEnablesNoRoute(t *testing.T) {
	run(t, func(w *world) {
		w.putValue("{")
		w.advanceTo(50 * time.Second)
		w.wantListening(false)
		w.wantLogged("proxy uid", "no clusterdata available, closing connections to master", "Starting proxying",
			"cluster data can't be used, closing connections to master",
			"check function error", "check timeout timer fired", "Stopping listening",
			"cluster data can't be used, closing connections to master")
		w.put(data(2))
		w.wantForwardedTo(m1)
	})
}

func TestDeletedClusterDataFencesImmediately(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		remove := kv.Op{Key: w.admin.Raw().ClusterDataKey(), Delete: true}
		if _, err := w.admin.Raw().Commit(context.Background(), nil, []kv.Op{remove}); err != nil {
			t.Fatal(err)
		}
		w.wantAlive(c, false)
		w.wantListening(true)
	})
}

func TestShutdownFencesBeforeWithdrawing(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.setHook(func(_ context.Context, r memory.Request) error {
			time.Sleep(time.Millisecond)
			withdraws := r.Kind == memory.Revoke || r.Kind == memory.Commit
			if withdraws && (c.alive() || w.isListening()) {
				t.Errorf("%v before everything is closed", r.Kind)
			}
			return nil
		})
		w.stop()
		<-w.ended
		w.wantAlive(c, false)
		w.wantPublished(-1)
		pair, err := w.admin.Raw().Get(context.Background(), w.admin.Raw().ExtKey(store.ExtWithdrawn+uid))
		if err != nil || pair == nil {
			t.Errorf("no withdrawal record: %v, %v", pair, err)
		}
	})
}

func TestIntervalAndTimeoutFollowTheSpec(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, timeouts(time.Second, 4*time.Second)))
		w.advanceTo(5 * time.Second) // the first check still published 15s, the second 4s
		c := w.wantForwardedTo(m1)
		old := w.info()
		w.advanceTo(6 * time.Second)
		if info := w.info(); info.InfoUID == old.InfoUID || info.ProxyTimeout != 4*time.Second {
			t.Errorf("ProxyInfo %+v after %+v, want a new one each second, for 4s", info, old)
		}
		w.setHook(down)
		w.advanceTo(10 * time.Second)
		w.wantAlive(c, false)
	})
}

// A master that refuses new connections but still sends data is alive. The sentinel has half a second to
// learn that, so the published evidence must stay fresh.
func TestRefusingMasterThatSendsDataIsReportedAlive(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		w.mu.Lock()
		w.refusing = true
		w.mu.Unlock()
		w.connect()
		if info := w.info(); info.Refused != "db1" {
			t.Fatalf("ProxyInfo = %+v after a refusal, want db1 as refused", *info)
		}
		published, at := w.info().InfoUID, w.now()
		for range 2000 {
			if _, err := c.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			w.advance(10 * time.Millisecond)
			info := w.info()
			if info.InfoUID != published {
				published, at = info.InfoUID, w.now()
			}
			if age := w.now() - at; age > 2*minStatusInterval || info.MasterSeen > 2*minStatusInterval {
				t.Fatalf("at %s: published %s ago that the master was seen %s before", w.now(), age, info.MasterSeen)
			}
		}
	})
}

func TestZeroIntervalIsNoBusyLoop(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1, timeouts(0, time.Second)))
		checks := 0
		w.setHook(func(_ context.Context, r memory.Request) error {
			if checks++; checks > 10000 {
				w.setHook(frozen)
			}
			return nil
		})
		w.advanceTo(2 * time.Second)
		if checks > 1000 {
			t.Errorf("%d store requests within 2s", checks)
		}
	})
}

func TestMetrics(t *testing.T) {
	run(t, func(w *world) {
		value := func(name string) float64 {
			families, err := w.registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range families {
				if f.GetName() == name {
					m := f.GetMetric()[0]
					return m.GetGauge().GetValue() + m.GetCounter().GetValue()
				}
			}
			t.Errorf("no metric %s", name)
			return -1
		}
		want := func(connections, accepted, fenced, age float64) {
			t.Helper()
			got := [...]float64{
				value("stolon_proxy_connections"), value("stolon_proxy_connections_accepted_total"),
				value("stolon_proxy_connections_cut_total"), value("stolon_proxy_last_check_success_age_seconds"),
			}
			if forwards := value("stolon_proxy_forwarding"); forwards != map[bool]float64{true: 1}[connections > 0] {
				t.Errorf("at %s: stolon_proxy_forwarding is %v", w.now(), forwards)
			}
			if got != [...]float64{connections, accepted, fenced, age} {
				t.Errorf("at %s: open, accepted, fenced and age are %v, want %v %v %v %v",
					w.now(), got, connections, accepted, fenced, age)
			}
		}
		w.put(data(1))
		w.wantForwardedTo(m1)
		w.wantForwardedTo(m1)
		w.advanceTo(3 * time.Second)
		want(2, 2, 0, 3)
		w.put(data(2, routedTo("")))
		want(0, 2, 2, 0)
	})
}

func TestNewNamesTheInvalidOption(t *testing.T) {
	if _, err := New(Options{}); err == nil || !strings.Contains(err.Error(), "UID") {
		t.Errorf("New(Options{}) = %v, want an error that names the UID", err)
	}
	o := Options{UID: uid, Store: &store.Client{}, Clock: mono.Now, NewUID: func() string { return "" }, Log: zap.NewNop()}
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "StoreTimeout") {
		t.Errorf("New() = %v, want an error that names StoreTimeout", err)
	}
}
