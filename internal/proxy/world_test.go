package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
	"stolon/internal/health"
	"stolon/internal/mono"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

const (
	uid   = "aaaaaaaa"
	front = "0.0.0.0:25432"
	m1    = "10.0.0.1:5432"
	m2    = "10.0.0.2:5432"
)

// world is a proxy on virtual time, with an in-memory store and network.
type world struct {
	t      *testing.T
	start  time.Time
	server *memory.Server
	admin  *store.Client // not subject to faults
	log    *observer.ObservedLogs
	proxy  *Proxy
	stop   context.CancelFunc
	ended  chan struct{}

	backend  *replaceableStore
	keepers  keepers
	registry *prometheus.Registry
	health   *health.Health

	mu         sync.Mutex
	postgres   postgres    // nil for an echo server
	refusing   bool        // the masters refuse connections
	blackholed string      // dials of this address hang
	hook       memory.Hook // of the proxy's requests
	names      map[string][]string
	dnsHangs   bool
	listener   *fakeListener // open, or nil
	dialed     []string
}

// run runs f while a proxy is running.
func run(t *testing.T, f func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.startProxy()
		f(w)
		w.stopProxy()
	})
}

func newWorld(t *testing.T, edits ...func(*Options)) *world {
	t.Helper()
	w := &world{
		t:        t,
		start:    time.Now(),
		server:   memory.New(),
		ended:    make(chan struct{}),
		registry: prometheus.NewRegistry(),
		health:   health.New(),
	}
	w.admin = store.NewClient(w.server.Client("admin", nil), "stolon/cluster", "c")
	inner := w.server.Client("proxy", w.request)
	w.backend = &replaceableStore{Backend: inner, now: inner, injected: make(chan kv.Change)}
	core, log := observer.New(zap.DebugLevel)
	w.log = log
	n := 0
	o := Options{
		UID: uid, ListenAddress: "0.0.0.0", Port: "25432", StopListening: true,
		Listen: w.listen, Dial: w.dial, Resolve: w.resolve, DialPeer: w.keepers.dial,
		Store: store.NewClient(w.backend, "stolon/cluster", "c"),
		Clock: func() mono.Time { return mono.Time(w.now()) },
		NewUID: func() string {
			n++
			return fmt.Sprintf("%08x", n)
		},
		Log: zap.New(core), Metrics: w.registry, Health: w.health, StoreTimeout: 5 * time.Second,
	}
	for _, edit := range edits {
		edit(&o)
	}
	p, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	w.proxy = p
	return w
}

func (w *world) startProxy() {
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	go func() {
		defer close(w.ended)
		if err := w.proxy.Run(ctx); err != nil {
			w.t.Errorf("Run() = %v", err)
		}
	}()
	synctest.Wait()
}

func (w *world) stopProxy() {
	w.stop()
	<-w.ended
	w.proxy.opts.Store.Close()
	w.admin.Close()
	if w.isListening() {
		w.t.Error("listens after Run")
	}
}

func (w *world) now() time.Duration { return time.Since(w.start) }

func (w *world) advance(d time.Duration) { w.advanceTo(w.now() + d) }

// advanceTo advances the time to at, and waits until the proxy is idle.
func (w *world) advanceTo(at time.Duration) {
	w.t.Helper()
	if at < w.now() {
		w.t.Fatalf("it is %s, past %s", w.now(), at)
	}
	synctest.Sleep(at - w.now())
}

// replaceableStore is the proxy's store. Tests can replace it, and inject watch events.
type replaceableStore struct {
	kv.Backend
	injected chan kv.Change

	mu  sync.Mutex
	now kv.Backend // serves everything but the watch
}

func (b *replaceableStore) replace(by kv.Backend) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now = by
}

func (b *replaceableStore) current() kv.Backend {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.now
}

func (b *replaceableStore) Get(ctx context.Context, key string) (*kv.Pair, error) {
	return b.current().Get(ctx, key)
}

func (b *replaceableStore) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	return b.current().Grant(ctx, ttl)
}

func (b *replaceableStore) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	return b.current().Commit(ctx, conds, ops)
}

func (b *replaceableStore) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	if !strings.HasSuffix(prefix, "/clusterdata") {
		return b.Backend.Watch(ctx, prefix)
	}
	inner, out := b.Backend.Watch(ctx, prefix), make(chan kv.Change, 1)
	go func() {
		defer close(out)
		for {
			select {
			case ch, ok := <-inner:
				if !ok {
					return
				}
				kv.SendMerged(out, ch)
			case ch := <-b.injected:
				kv.SendMerged(out, ch)
			}
		}
	}()
	return out
}

// setHook makes h the hook of the proxy's requests.
func (w *world) setHook(h memory.Hook) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hook = h
}

func (w *world) request(ctx context.Context, r memory.Request) error {
	w.mu.Lock()
	h := w.hook
	w.mu.Unlock()
	if h == nil {
		return nil
	}
	return h(ctx, r)
}

var errDown = errors.New("down")

func down(context.Context, memory.Request) error { return errDown }

// frozen is a store that never responds.
func frozen(ctx context.Context, _ memory.Request) error {
	<-ctx.Done()
	return ctx.Err()
}

// fakeListener accepts in-memory connections.
type fakeListener struct {
	w      *world
	conns  chan net.Conn
	closed chan struct{}
}

func (w *world) listen(_ context.Context, address string) (net.Listener, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if address != front || w.listener != nil {
		w.t.Errorf("listen on %s with %v open", address, w.listener)
	}
	w.listener = &fakeListener{w: w, conns: make(chan net.Conn), closed: make(chan struct{})}
	return w.listener, nil
}

func (l *fakeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *fakeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l *fakeListener) Close() error {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	close(l.closed)
	l.w.listener = nil
	return nil
}

func (w *world) isListening() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.listener != nil
}

func (w *world) wantListening(want bool) {
	w.t.Helper()
	if got := w.isListening(); got != want {
		w.t.Errorf("at %s: listening = %t, want %t", w.now(), got, want)
	}
}

func (w *world) resolve(ctx context.Context, host string) ([]string, error) {
	w.mu.Lock()
	hangs, ips := w.dnsHangs, w.names[host]
	w.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if len(ips) == 0 {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

// refuse sets whether the masters refuse connections.
func (w *world) refuse(refusing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refusing = refusing
}

// blackhole makes dials of the address hang.
func (w *world) blackhole(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blackholed = address
}

// setDNS sets the addresses of a host.
func (w *world) setDNS(host string, ips ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names = map[string][]string{host: ips}
}

// dial connects to a master that sends its address and then echoes its input.
func (w *world) dial(ctx context.Context, address string) (net.Conn, error) {
	w.mu.Lock()
	w.dialed = append(w.dialed, address)
	refusing, blackholed, pg := w.refusing, w.blackholed, w.postgres
	w.mu.Unlock()
	if address == blackholed {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if refusing {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if pg != nil {
			pg.serve(far)
			return
		}
		if _, err := far.Write([]byte(address)); err == nil {
			io.Copy(far, far)
		}
	}()
	return near, nil
}

// client is a connection to the proxy.
type client struct {
	net.Conn
	server string        // the address of the master; "" for none
	ended  chan struct{} // closed when the connection ends
}

// connect opens a connection and finds out which master it reaches.
func (w *world) connect() *client {
	w.t.Helper()
	w.mu.Lock()
	l := w.listener
	w.mu.Unlock()
	if l == nil {
		w.t.Fatalf("at %s: the proxy doesn't listen", w.now())
	}
	near, far := net.Pipe()
	l.conns <- far
	c := &client{Conn: near, ended: make(chan struct{})}
	buf := make([]byte, 64)
	n, _ := near.Read(buf)
	c.server = string(buf[:n])
	go func() {
		defer close(c.ended)
		for {
			if _, err := near.Read(buf); err != nil {
				return
			}
		}
	}()
	return c
}

func (c *client) alive() bool {
	select {
	case <-c.ended:
		return false
	default:
		return true
	}
}

func (w *world) wantAlive(c *client, want bool) {
	w.t.Helper()
	synctest.Wait()
	if got := c.alive(); got != want {
		w.t.Errorf("at %s: connection alive = %t, want %t", w.now(), got, want)
	}
}

func (w *world) wantForwardedTo(want string) *client {
	w.t.Helper()
	c := w.connect()
	if c.server != want {
		w.t.Errorf("at %s: a client is forwarded to %q, want %q", w.now(), c.server, want)
	}
	return c
}

// data returns cluster data with db1 and db2, whose proxy spec has the generation and routes to db1.
func data(generation int64, edits ...func(*cluster.ClusterData)) *cluster.ClusterData {
	mode := cluster.InitNew
	cd := cluster.New("cluster1", &cluster.Spec{InitMode: &mode}, time.Time{})
	for db, address := range map[string]string{"db1": m1, "db2": m2} {
		host, port, _ := net.SplitHostPort(address)
		cd.DBs[db] = &cluster.DB{UID: db, Spec: &cluster.DBSpec{}, Status: cluster.DBStatus{ListenAddress: host, Port: port}}
	}
	cd.Proxy.Generation = generation
	cd.Proxy.Spec = cluster.ProxySpec{MasterDBUID: "db1", EnabledProxies: []string{uid}}
	for _, edit := range edits {
		edit(cd)
	}
	return clustertest.Complete(cd)
}

func routedTo(db string) func(*cluster.ClusterData) {
	return func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = db }
}

func notEnabled(cd *cluster.ClusterData) { cd.Proxy.Spec.EnabledProxies = []string{"bbbbbbbb"} }

func timeouts(interval, timeout time.Duration) func(*cluster.ClusterData) {
	return func(cd *cluster.ClusterData) {
		cd.Cluster.Spec.ProxyCheckInterval = &cluster.Duration{Duration: interval}
		cd.Cluster.Spec.ProxyTimeout = &cluster.Duration{Duration: timeout}
	}
}

// put writes the cluster data and waits until the proxy has reacted.
func (w *world) put(cd *cluster.ClusterData) {
	w.putValue(string(store.Encode(cd)))
}

func (w *world) putValue(value string) {
	w.t.Helper()
	put := kv.Op{Key: w.admin.Raw().ClusterDataKey(), Value: []byte(value)}
	_, err := w.admin.Raw().Commit(context.Background(), nil, []kv.Op{put})
	if err != nil {
		w.t.Fatal(err)
	}
	synctest.Wait()
}

func (w *world) info() *cluster.ProxyInfo {
	w.t.Helper()
	pair, err := w.admin.Raw().Get(context.Background(), w.admin.Raw().ProxyKey(uid))
	if err != nil {
		w.t.Fatal(err)
	}
	if pair == nil {
		return nil
	}
	var info cluster.ProxyInfo
	if err := json.Unmarshal(pair.Value, &info); err != nil {
		w.t.Fatal(err)
	}
	return &info
}

// wantPublished expects a published generation, or -1 for no ProxyInfo.
func (w *world) wantPublished(want int64) {
	w.t.Helper()
	got := int64(-1)
	if info := w.info(); info != nil {
		got = info.Generation
	}
	if got != want {
		w.t.Errorf("at %s: published generation = %d, want %d", w.now(), got, want)
	}
}

// logged returns the messages of info and above, and forgets them.
func (w *world) logged() []string {
	var all []string
	for _, e := range w.log.TakeAll() {
		if e.Level >= zapcore.InfoLevel {
			all = append(all, e.Message)
		}
	}
	return all
}

func (w *world) wantLogged(want ...string) {
	w.t.Helper()
	if got := w.logged(); !slices.Equal(got, want) {
		w.t.Errorf("at %s: logged\n\t%s\nwant\n\t%s", w.now(), strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}
