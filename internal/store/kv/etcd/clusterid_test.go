package etcd

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"stolon/internal/store/kv"
)

// member is an etcd that holds one value under every key, or none.
type member struct {
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedMaintenanceServer
	endpoint string
	down     atomic.Bool // it has no leader
	writes   atomic.Int64

	mu      sync.Mutex
	cluster uint64
	value   string
}

// set gives the member to another cluster.
func (m *member) set(cluster uint64, value string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cluster, m.value = cluster, value
}

func startMember(t *testing.T, cluster uint64, value string) *member {
	t.Helper()
	quiet() // before a server of gRPC runs, as it is said for the whole process
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := &member{cluster: cluster, value: value, endpoint: l.Addr().String()}
	s := grpc.NewServer()
	etcdserverpb.RegisterKVServer(s, m)
	etcdserverpb.RegisterMaintenanceServer(s, m)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = s.Serve(l)
	}()
	t.Cleanup(func() { s.Stop(); <-served })
	return m
}

func (m *member) header() *etcdserverpb.ResponseHeader {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &etcdserverpb.ResponseHeader{ClusterId: m.cluster, Revision: 7}
}

func (m *member) Status(context.Context, *etcdserverpb.StatusRequest) (*etcdserverpb.StatusResponse, error) {
	return &etcdserverpb.StatusResponse{Header: m.header()}, nil
}

func (m *member) Range(_ context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	if m.down.Load() {
		return nil, status.Error(codes.Unavailable, "etcdserver: no leader")
	}
	resp := &etcdserverpb.RangeResponse{Header: m.header()}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.value != "" {
		resp.Kvs = []*mvccpb.KeyValue{{Key: r.Key, Value: []byte(m.value), ModRevision: 7}}
	}
	return resp, nil
}

func openMembers(t *testing.T, timeout time.Duration, members ...*member) *Backend {
	t.Helper()
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.endpoint)
	}
	b, err := Open(Config{Endpoints: strings.Join(endpoints, ","), Timeout: timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// An etcd that was reinstalled, and runs by itself where a member was, is empty. To
// go by it would cut off all clients.
func TestAnEndpointOfAnotherClusterIsNotHeeded(t *testing.T) {
	ours := []*member{startMember(t, 1, "v"), startMember(t, 1, "v")}
	alien := startMember(t, 2, "")
	get := func(b *Backend) string {
		t.Helper()
		switch pair, err := b.Get(t.Context(), "k"); {
		case err != nil:
			return "error: " + err.Error()
		case pair == nil:
			return "nothing"
		default:
			return string(pair.Value)
		}
	}
	// first returns the first answer of a backend. On a busy machine the endpoints may not tell
	// within voteLimit which cluster they belong to; then another backend asks.
	first := func(timeout time.Duration, members ...*member) (*Backend, string) {
		t.Helper()
		for range 10 {
			b := openMembers(t, timeout, members...)
			got := get(b)
			b.identity.mu.Lock()
			known := b.identity.cluster != 0
			b.identity.mu.Unlock()
			if known {
				return b, got
			}
		}
		t.Fatal("the endpoints never told which cluster they belong to")
		return nil, ""
	}
	if _, got := first(5*time.Second, alien, ours[0], ours[1]); got != "v" {
		t.Errorf("where it is the first endpoint: %s, want v", got)
	}
	b, got := first(time.Second, ours[0], ours[1], alien)
	if got != "v" {
		t.Errorf("where it is the last endpoint: %s, want v", got)
	}
	ours[0].down.Store(true)
	ours[1].down.Store(true)
	// The error holds what the last endpoint said before the time was over. On a busy machine
	// that may have been one of the others.
	names := alien.endpoint + " belongs to another etcd cluster"
	for range 10 {
		if got = get(b); !strings.HasPrefix(got, "error: ") || strings.Contains(got, names) {
			break
		}
	}
	if !strings.HasPrefix(got, "error: ") || !strings.Contains(got, names) {
		t.Errorf("while the others have no leader: %s, want an error that names it", got)
	}
	ours[1].down.Store(false)
	if got := get(b); got != "v" {
		t.Errorf("afterwards: %s, want v", got)
	}
}

// When the known cluster has had no leader for long, or was not asked, most endpoints still
// say that they belong to it.
func TestASilentClusterIsAskedBeforeAnotherIsBelieved(t *testing.T) {
	ours := []*member{startMember(t, 1, "v"), startMember(t, 1, "v")}
	alien := startMember(t, 2, "")
	b := openMembers(t, time.Second, alien, ours[0], ours[1])
	b.identity.cluster, b.identity.heard, b.identity.voted = 1, time.Now().Add(-believeAfter), time.Now()
	if pair, err := b.Get(t.Context(), "k"); err != nil || pair == nil {
		t.Errorf("Get = %v, %v, want what the known cluster holds", pair, err)
	}
	ours[0].down.Store(true)
	ours[1].down.Store(true)
	b.identity.mu.Lock()
	b.identity.heard = time.Now().Add(-believeAfter)
	b.identity.mu.Unlock()
	if pair, err := b.Get(t.Context(), "k"); err == nil {
		t.Errorf("Get = %v while the known cluster has no leader, want an error", pair)
	}
}

// Another cluster counts once most endpoints belong to it, or nothing else was heard of
// for long: etcd was restored.
func TestARestoredClusterIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := identity{cluster: 1, heard: time.Now()}
		time.Sleep(believeAfter - 1)
		if i.accepts(2) {
			t.Error("another cluster is believed while the known one may answer")
		}
		time.Sleep(1)
		if !i.accepts(2) || i.accepts(1) {
			t.Error("another cluster is not believed though the known one is gone")
		}
	})
	members := []*member{startMember(t, 1, "old"), startMember(t, 1, "old"), startMember(t, 1, "old")}
	b := openMembers(t, 10*time.Second, members...)
	for _, want := range []string{"old", "new"} {
		for _, m := range members {
			m.set(map[string]uint64{"old": 1, "new": 2}[want], want)
		}
		b.identity.mu.Lock()
		b.identity.voted = time.Time{}
		b.identity.mu.Unlock()
		if pair, err := b.Get(t.Context(), "k"); err != nil || string(pair.Value) != want {
			t.Errorf("Get = %v, %v, want %s", pair, err, want)
		}
	}
}

func (m *member) Txn(context.Context, *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	// Each write is conditional on there being none yet.
	return &etcdserverpb.TxnResponse{Header: m.header(), Succeeded: m.writes.Add(1) == 1}, nil
}

// The restored cluster has taken the write whose answer was not believed: the next attempt
// finds its condition broken by that, which is no conflict with somebody else.
func TestAWriteToARestoredClusterIsNoConflictWithItself(t *testing.T) {
	restored := startMember(t, 2, "")
	b := openMembers(t, 10*time.Second, restored, restored)
	b.identity.cluster, b.identity.heard, b.identity.voted = 1, time.Now(), time.Now().Add(-votePause)
	_, err := b.Commit(t.Context(), []kv.Condition{{Key: "k"}}, []kv.Op{{Key: "k", Value: []byte("v")}})
	if !errors.Is(err, kv.ErrOutcome) {
		t.Errorf("Commit: %v after %d attempts, want %v", err, restored.writes.Load(), kv.ErrOutcome)
	}
}
