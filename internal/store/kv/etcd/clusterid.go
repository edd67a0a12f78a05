package etcd

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// replacementTimeout is how long the known cluster must not have responded before another one is accepted in its
	// place, as after the restore of a single member. A majority of the endpoints for the known one still overrides that.
	replacementTimeout = 30 * time.Second
	// minVoteInterval is the shortest time between two votes that no request waits for.
	minVoteInterval = 3 * time.Second
)

// identity is the etcd cluster to which the endpoints belong, by the ID in its responses. An endpoint may come to
// belong to another one: an etcd that was reinstalled and runs alone, or one that was left out of a migration. The data
// of such an endpoint must be ignored.
type identity struct {
	mu           sync.Mutex
	cluster      uint64    // 0 if it is not known yet
	lastResponse time.Time // when it last responded
	voted        time.Time
	noMajority   bool // a complete vote has found none
}

// checkCluster returns an error if a response is from another etcd cluster than that of the majority of the endpoints.
// With a single endpoint there is nothing to compare.
func (b *Backend) checkCluster(ctx context.Context, endpoint int, answer *etcdserverpb.ResponseHeader) error {
	id := answer.GetClusterId()
	if len(b.clients) < 2 || id == 0 {
		return nil
	}

	if b.identity.needsVote(id, len(b.clients)) && !b.vote(ctx) {
		return fmt.Errorf("too few endpoints answer to verify that %s belongs to their etcd cluster", b.endpoints[endpoint])
	}
	accepted := b.identity.accepts(id)
	if b.identity.beginVote(!accepted) { // in the background, so that an unresponsive endpoint delays no request
		b.work.Go(context.WithoutCancel(ctx), func(ctx context.Context) { b.vote(ctx) })
	}
	if !accepted {
		// The request has been applied, which matters if this cluster turns out to be the right one.
		return fmt.Errorf("%s belongs to another etcd cluster than the other endpoints", b.endpoints[endpoint])
	}
	return nil
}

// beginVote reports whether a vote is due because the cluster is unknown or disputed.
func (i *identity) beginVote(disputed bool) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	uncertain := i.cluster == 0 || disputed
	if !uncertain || time.Since(i.voted) < minVoteInterval {
		return false
	}
	i.voted = time.Now()
	return true
}

// needsVote reports whether a majority of the endpoints must have had the chance to object before the given cluster is
// accepted: because none is known yet, or because the known one has not responded for long. That one may merely have no
// leader, or have had no requests. One of two endpoints can't be outvoted.
func (i *identity) needsVote(id uint64, endpoints int) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case endpoints < 3:
		return false
	case i.cluster == 0:
		return !i.noMajority
	}
	return id != i.cluster && time.Since(i.lastResponse) >= replacementTimeout
}

// accepts reports whether a response of this cluster is valid. All are while the cluster is unknown.
func (i *identity) accepts(id uint64) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case i.cluster == 0:
		return true
	case id != i.cluster && time.Since(i.lastResponse) < replacementTimeout:
		return false
	}
	i.cluster, i.lastResponse = id, time.Now()
	return true
}

// vote asks all endpoints for their cluster ID, and adopts the one of the majority. It reports whether the vote is
// complete: there is a majority, or each endpoint has answered or failed. A silent endpoint fails once gRPC has given
// up connecting to it.
func (b *Backend) vote(ctx context.Context) (complete bool) {
	// ctx carries one member's token, so only its cancellation is used.
	voteCtx, cancel := context.WithTimeout(context.Background(), b.timeout)
	defer context.AfterFunc(ctx, cancel)()
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()

	answers := make(chan uint64, len(b.clients))
	for i, c := range b.clients {
		group.Go(func() { answers <- b.clusterOf(voteCtx, i, c) })
	}

	votes := map[uint64]int{}
	for range b.clients {
		id := <-answers
		if votes[id]++; id != 0 && 2*votes[id] > len(b.clients) {
			b.identity.mu.Lock()
			defer b.identity.mu.Unlock()
			b.identity.cluster, b.identity.lastResponse = id, time.Now()
			return true
		}
	}
	if deadline, _ := voteCtx.Deadline(); voteCtx.Err() != nil || !time.Now().Before(deadline) {
		return false
	}

	b.identity.mu.Lock()
	defer b.identity.mu.Unlock()
	b.identity.noMajority = true
	return true
}

// clusterOf returns the ID of an endpoint's cluster, or 0 if the request fails.
func (b *Backend) clusterOf(ctx context.Context, endpoint int, c *clientv3.Client) uint64 {
	token, err := b.login.token(ctx, endpoint, c)
	if err != nil {
		return 0
	}
	maintenance := etcdserverpb.NewMaintenanceClient(c.ActiveConnection())
	status, err := maintenance.Status(withToken(ctx, token), &etcdserverpb.StatusRequest{})
	if err != nil {
		return 0
	}
	return status.GetHeader().GetClusterId()
}

// headerOf returns the header of a response about keys or leases, and nil for any other. Those about users and members
// are needed to determine the cluster.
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
