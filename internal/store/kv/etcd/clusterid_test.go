package etcd

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// member is an etcd that holds one value under every key, or none.
type member struct {
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedMaintenanceServer
	endpoint string
	down     atomic.Bool // it has no leader
	cluster  uint64
	value    string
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
	return &etcdserverpb.ResponseHeader{ClusterId: m.cluster, Revision: 7}
}

func (m *member) Range(_ context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	if m.down.Load() {
		return nil, status.Error(codes.Unavailable, "etcdserver: no leader")
	}
	resp := &etcdserverpb.RangeResponse{Header: m.header()}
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
	b := openMembers(t, time.Second, ours[0], ours[1], foreign)
	b.clusterID.Store(1) // as after a response of ours; on a busy machine the first may be another endpoint's
	ours[0].down.Store(true)
	ours[1].down.Store(true)
	// The error is that of the last endpoint before the timeout. On a busy machine that may be one of the others.
	names := foreign.endpoint + " belongs to another etcd cluster"
	var got string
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

func TestFirstResponseDeterminesTheCluster(t *testing.T) {
	b := openMembers(t, time.Second, startMember(t, 1, ""), startMember(t, 2, ""))
	for _, id := range []uint64{1, 2, 1, 2} {
		err := b.checkCluster(0, &etcdserverpb.ResponseHeader{ClusterId: id})
		if (err == nil) != (id == 1) {
			t.Errorf("checkCluster() of cluster %d = %v, want an error only for cluster 2", id, err)
		}
	}
}
