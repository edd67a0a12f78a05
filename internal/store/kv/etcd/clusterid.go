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
	// believeAfter is for how long the cluster that is known must not have answered before
	// the next one that does is believed to have taken its place, as when a single member
	// was restored. Most endpoints must not say then that they still belong to the known one.
	believeAfter = 30 * time.Second
	// voteLimit bounds a vote of the endpoints, and votePause lies at least between two.
	voteLimit, votePause = time.Second, 3 * time.Second
)

// identity is the etcd cluster that the endpoints belong to, by the id in its answers. An
// endpoint can come to lead elsewhere: to an etcd that was reinstalled and runs by
// itself, or to one that was left out of a move. What that one holds must not be taken
// for the truth.
type identity struct {
	mu      sync.Mutex
	cluster uint64    // 0: it isn't known yet
	heard   time.Time // when it last answered
	voted   time.Time
}

// checkCluster returns an error if an answer came from another etcd cluster than that of
// most endpoints. With a single endpoint there is nothing to compare.
func (b *Backend) checkCluster(ctx context.Context, endpoint int64, answer *etcdserverpb.ResponseHeader) error {
	id := answer.GetClusterId()
	if len(b.clients) < 2 || id == 0 {
		return nil
	}
	if b.identity.mayBeReplaced(id) {
		b.vote(ctx)
	}
	accepted := b.identity.accepts(id)
	switch due, first := b.identity.beginVote(!accepted); {
	case first:
		b.vote(ctx)
		accepted = b.identity.accepts(id)
	case due: // an endpoint that doesn't answer holds up no other request
		b.work.Go(context.WithoutCancel(ctx), b.vote)
	}
	if accepted {
		return nil
	}
	// Should it be the right one after all, it has done what was asked.
	return fmt.Errorf("%s belongs to another etcd cluster than the other endpoints", b.endpoints[endpoint])
}

// beginVote reports whether the endpoints are to be asked which cluster they belong to,
// as it isn't known or disputed, and whether that is for the first time.
func (i *identity) beginVote(disputed bool) (due, first bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	first = i.voted.IsZero()
	if due = (i.cluster == 0 || disputed) && (first || time.Since(i.voted) >= votePause); due {
		i.voted = time.Now()
	}
	return due, first
}

// mayBeReplaced reports whether an answer of this cluster would be believed because the
// known one was not heard of for long. That may just have no leader, or not have been asked.
func (i *identity) mayBeReplaced(by uint64) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.cluster != 0 && by != i.cluster && time.Since(i.heard) >= believeAfter
}

// accepts reports whether an answer of this cluster counts. While it isn't known which
// one is the right one, all do.
func (i *identity) accepts(id uint64) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case i.cluster == 0:
		return true
	case id != i.cluster && time.Since(i.heard) < believeAfter:
		return false
	}
	i.cluster, i.heard = id, time.Now()
	return true
}

// vote asks all endpoints which cluster they belong to, and settles for the one that more
// than half of them name.
func (b *Backend) vote(ctx context.Context) {
	// Not under ctx itself, which has the token of one member.
	asking, cancel := context.WithTimeout(context.Background(), voteLimit)
	defer context.AfterFunc(ctx, cancel)()
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	answers := make(chan uint64, len(b.clients))
	for i, c := range b.clients {
		group.Go(func() { answers <- b.clusterOf(asking, int64(i), c) })
	}
	votes := map[uint64]int{}
	for range b.clients {
		id := <-answers
		if votes[id]++; id != 0 && 2*votes[id] > len(b.clients) {
			b.identity.mu.Lock()
			defer b.identity.mu.Unlock()
			b.identity.cluster, b.identity.heard = id, time.Now()
			return
		}
	}
}

// clusterOf returns the id of an endpoint's cluster, 0 if it doesn't tell.
func (b *Backend) clusterOf(ctx context.Context, endpoint int64, c *clientv3.Client) uint64 {
	token, err := b.login.token(ctx, endpoint, c)
	if err != nil {
		return 0
	}
	status, err := etcdserverpb.NewMaintenanceClient(c.ActiveConnection()).Status(withToken(ctx, token), &etcdserverpb.StatusRequest{})
	if err != nil {
		return 0
	}
	return status.GetHeader().GetClusterId()
}

// headerOf returns the header of an answer about keys or leases, nil of any other: those
// about users and members are needed to find out which cluster it is.
func headerOf(method string, reply any) *etcdserverpb.ResponseHeader {
	r, ok := reply.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	})
	if !ok || !strings.HasPrefix(method, "/etcdserverpb.KV/") && !strings.HasPrefix(method, "/etcdserverpb.Lease/") {
		return nil
	}
	return r.GetHeader()
}
