package etcd

import (
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// checkCluster returns an error if a response is from another etcd cluster than the first one was. An endpoint may come
// to belong to another cluster: an etcd that was reinstalled and runs alone, or one that was left out of a migration.
// Its data must be ignored. A single endpoint can't alternate between two clusters, so it is not checked.
func (b *Backend) checkCluster(endpoint int, answer *etcdserverpb.ResponseHeader) error {
	id := answer.GetClusterId()
	if len(b.clients) < 2 || id == 0 {
		return nil
	}

	b.clusterID.CompareAndSwap(0, id)
	if known := b.clusterID.Load(); id != known {
		return fmt.Errorf("%s belongs to another etcd cluster (%x) than the one that answered first (%x): correct "+
			"--store-endpoints, or restart this process if the store was replaced", b.endpoints[endpoint], id, known)
	}
	return nil
}

// headerOf returns the header of a response about keys or leases, and nil for any other. Those about members are needed
// to diagnose such an endpoint.
func headerOf(method string, reply any) *etcdserverpb.ResponseHeader {
	r, ok := reply.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	})
	aboutData := strings.HasPrefix(method, "/etcdserverpb.KV/") || strings.HasPrefix(method, "/etcdserverpb.Lease/")
	if !ok || !aboutData {
		return nil
	}
	return r.GetHeader()
}
