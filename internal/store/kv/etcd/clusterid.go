package etcd

import (
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// checkCluster returns an error if a response is from another etcd cluster than the first response was. An endpoint may
// come to belong to another cluster: an etcd that was reinstalled and runs alone, or one that was left out of a
// migration. The data of that endpoint must be ignored. A backend with a single endpoint can't alternate between two
// clusters, so it is not checked.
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

// headerOf returns the header of a response about keys or leases, and nil for any other response. Responses about
// members are not checked, because they are needed to diagnose an endpoint of another cluster.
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
