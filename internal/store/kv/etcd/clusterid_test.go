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
	stalled  atomic.Bool // it doesn't answer a request for its status
	writes   atomic.Int64

	mu      sync.Mutex
	cluster uint64
	value   string
}

// set moves the member to another cluster.
func (m *member) set(cluster uint64, value string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cluster, m.value = cluster, value
}

func startMember(t *testing.T, cluster uint64, value string) *member {
	t.Helper()
	silenceGRPC() // before a gRPC server runs, because the setting is global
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

func (m *member) Status(ctx context.Context, _ *etcdserverpb.StatusRequest) (*etcdserverpb.StatusResponse, error) {
	if m.stalled.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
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

// An etcd that was reinstalled at the address of a member is empty. Trusting it would fence all clients.
func TestEndpointOfAnotherClusterIsIgnored(t *testing.T) {
	ours := []*member{startMember(t, 1, "v"), startMember(t, 1, "v")}
	foreign := startMember(t, 2, "")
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
	first := func(timeout time.Duration, members ...*member) (*Backend, string) {
		b := openMembers(t, timeout, members...)
		return b, get(b)
	}
	if _, got := first(5*time.Second, foreign, ours[0], ours[1]); got != "v" {
		t.Errorf("where it is the first endpoint: %s, want v", got)
	}
	b, got := first(time.Second, ours[0], ours[1], foreign)
	if got != "v" {
		t.Errorf("where it is the last endpoint: %s, want v", got)
	}
	ours[0].down.Store(true)
	ours[1].down.Store(true)
	// The error is that of the last endpoint before the timeout. On a busy machine that may be one of the others.
	names := foreign.endpoint + " belongs to another etcd cluster"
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

// The known cluster has had no leader or no requests for long, but most endpoints still belong to it.
func TestVotePrecedesReplacementOfIdleCluster(t *testing.T) {
	ours := []*member{startMember(t, 1, "v"), startMember(t, 1, "v")}
	foreign := startMember(t, 2, "")
	b := openMembers(t, time.Minute, foreign, ours[0], ours[1])
	b.identity = identity{cluster: 1, lastResponse: time.Now().Add(-replacementTimeout), voted: time.Now()}
	if pair, err := b.Get(t.Context(), "k"); err != nil || pair == nil {
		t.Errorf("Get = %v, %v, want what the known cluster holds", pair, err)
	}
	ours[0].down.Store(true)
	ours[1].down.Store(true)
	b.identity.mu.Lock()
	b.identity.lastResponse = time.Now().Add(-replacementTimeout)
	b.identity.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if pair, err := b.Get(ctx, "k"); err == nil {
		t.Errorf("Get = %v while the known cluster has no leader, want an error", pair)
	}
}

// A vote that has timed out has decided nothing, so the other cluster is not accepted.
func TestIncompleteVoteAcceptsNoCluster(t *testing.T) {
	ours := []*member{startMember(t, 1, "v"), startMember(t, 1, "v")}
	for _, m := range ours {
		m.stalled.Store(true)
	}
	for _, known := range []uint64{0, 1} {
		b := openMembers(t, time.Second, startMember(t, 2, ""), ours[0], ours[1])
		b.identity = identity{cluster: known, lastResponse: time.Now().Add(-replacementTimeout), voted: time.Now()}
		err := b.checkCluster(t.Context(), 0, &etcdserverpb.ResponseHeader{ClusterId: 2})
		if err == nil || b.identity.cluster != known {
			t.Errorf("checkCluster = %v with cluster %d, want an error and cluster %d", err, b.identity.cluster, known)
		}
	}
}

// After a restore, the new cluster is accepted once most endpoints belong to it, or the old one has not responded for
// long.
func TestRestoredClusterIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := identity{cluster: 1, lastResponse: time.Now()}
		time.Sleep(replacementTimeout - 1)
		if i.accepts(2) {
			t.Error("another cluster is believed while the known one may answer")
		}
		time.Sleep(time.Nanosecond)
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

// The restored cluster has applied a write whose response was rejected. That write makes the condition of the next
// attempt false, which must not be reported as a conflict.
func TestRepeatedWriteToRestoredClusterHasUnknownOutcome(t *testing.T) {
	restored := startMember(t, 2, "")
	b := openMembers(t, 10*time.Second, restored, restored)
	b.identity = identity{cluster: 1, lastResponse: time.Now(), voted: time.Now().Add(-minVoteInterval)}
	_, err := b.Commit(t.Context(), []kv.Condition{{Key: "k"}}, []kv.Op{{Key: "k", Value: []byte("v")}})
	if !errors.Is(err, kv.ErrOutcomeUnknown) {
		t.Errorf("Commit: %v after %d attempts, want %v", err, restored.writes.Load(), kv.ErrOutcomeUnknown)
	}
}
