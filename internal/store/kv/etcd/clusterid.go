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
	// voteTimeout limits a vote of the endpoints.
	voteTimeout = time.Second
	// minVoteInterval is the shortest time between two votes.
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
}

// checkCluster returns an error if a response is from another etcd cluster than that of the majority of the endpoints.
// With a single endpoint there is nothing to compare.
func (b *Backend) checkCluster(ctx context.Context, endpoint int64, answer *etcdserverpb.ResponseHeader) error {
	id := answer.GetClusterId()
	if len(b.clients) < 2 || id == 0 {
		return nil
	}

	if b.identity.mayBeReplaced(id) {
		b.vote(ctx)
		if ctx.Err() != nil { // the vote was interrupted before a majority could object
			return b.foreignClusterError(endpoint)
		}
	}
	accepted := b.identity.accepts(id)
	switch due, first := b.identity.beginVote(!accepted); {
	case first:
		b.vote(ctx)
		accepted = b.identity.accepts(id)
	case due: // in the background, so that an unresponsive endpoint delays no request
		b.work.Go(context.WithoutCancel(ctx), b.vote)
	}
	if accepted {
		return nil
	}
	// The request has been applied, which matters if this cluster turns out to be the right one.
	return b.foreignClusterError(endpoint)
}

func (b *Backend) foreignClusterError(endpoint int64) error {
	return fmt.Errorf("%s belongs to another etcd cluster than the other endpoints", b.endpoints[endpoint])
}

// beginVote reports whether a vote is due because the cluster is unknown or disputed, and whether it is the first.
func (i *identity) beginVote(disputed bool) (due, first bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	first = i.voted.IsZero()
	uncertain := i.cluster == 0 || disputed
	due = uncertain && (first || time.Since(i.voted) >= minVoteInterval)
	if due {
		i.voted = time.Now()
	}
	return due, first
}

// mayBeReplaced reports whether the given cluster would be accepted only because the known one has not responded for
// long. That one may merely have no leader, or have had no requests.
func (i *identity) mayBeReplaced(by uint64) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.cluster != 0 && by != i.cluster && time.Since(i.lastResponse) >= replacementTimeout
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

// vote asks all endpoints for their cluster ID, and adopts the one of the majority.
func (b *Backend) vote(ctx context.Context) {
	// ctx carries one member's token, so only its cancellation is used.
	voteCtx, cancel := context.WithTimeout(context.Background(), voteTimeout)
	defer context.AfterFunc(ctx, cancel)()
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()

	answers := make(chan uint64, len(b.clients))
	for i, c := range b.clients {
		group.Go(func() { answers <- b.clusterOf(voteCtx, int64(i), c) })
	}

	votes := map[uint64]int{}
	for range b.clients {
		id := <-answers
		if votes[id]++; id != 0 && 2*votes[id] > len(b.clients) {
			b.identity.mu.Lock()
			defer b.identity.mu.Unlock()
			b.identity.cluster, b.identity.lastResponse = id, time.Now()
			return
		}
	}
}

// clusterOf returns the ID of an endpoint's cluster, or 0 if the request fails.
func (b *Backend) clusterOf(ctx context.Context, endpoint int64, c *clientv3.Client) uint64 {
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
