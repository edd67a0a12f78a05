package legacy

import (
	"bytes"
	"context"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// sentinel models the sentinel of 0.17. It elects without waiting for the proxies, prefers the
// standby that is furthest behind, writes without checking that it still leads, and drops every
// field that it doesn't know.
type sentinel struct {
	daemon

	mu     sync.Mutex
	leader *leader // nil unless it is the leader
}

func (s *sentinel) run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() {
		s.loop(ctx, func(ctx context.Context) time.Duration {
			s.campaign(ctx)
			return 10 * time.Second
		})
	})
	s.loop(ctx, s.check)
	wg.Wait()
	return nil
}

func (s *sentinel) setLeader(l *leader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = l
}

// campaign returns when the session is lost.
func (s *sentinel) campaign(ctx context.Context) {
	const ttl = 20 * time.Second

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.setLeader(nil)
	candidacy, err := s.backend.Campaign(ctx, s.store.Raw().ElectionKey(), s.p.UID, ttl)
	if err != nil {
		return
	}

	elected := candidacy.Elected()
	renewal := time.NewTicker(5 * time.Second)
	defer renewal.Stop()
	for expiry := time.Now().Add(ttl); time.Now().Before(expiry); {
		select {
		case <-elected:
			elected = nil
			s.p.World.Trace.Printf("%s (0.17) is the leader", s.p.ID)
			s.setLeader(newLeader(s.p.NewUID))
		case <-renewal.C:
			if candidacy.Lease().Renew(ctx) == nil {
				expiry = time.Now().Add(ttl)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (s *sentinel) check(ctx context.Context) time.Duration {
	cd, revision, err := s.store.ClusterData(ctx)
	if err != nil || cd == nil {
		return defaultInterval
	}
	interval := cd.Cluster.Spec.Settings().SleepInterval.Duration
	if s.publish(ctx, s.store.Raw().SentinelKey(s.p.UID), cluster.SentinelInfo{UID: s.p.UID}, 2*interval) != nil {
		return interval
	}
	state, err := s.store.State(ctx)
	if err != nil {
		return interval
	}

	s.mu.Lock()
	leader := s.leader
	s.mu.Unlock()
	if leader == nil || cd.Cluster.Status.Phase != cluster.Normal || cd.Master() == nil {
		return interval
	}

	next := cd.Clone()
	next.Cluster.Spec.SyncLogicalSlots, next.Cluster.Spec.FastFailover = nil, nil
	leader.updateHealth(next, state.Keepers)
	leader.decide(next, state.Proxies)
	for uid, db := range next.DBs {
		if before := cd.DBs[uid]; before != nil && !bytes.Equal(store.Encode(before.Spec), store.Encode(db.Spec)) {
			db.Generation++
		}
	}
	next.ChangeTime = time.Now()

	_, err = s.store.PutClusterData(ctx, next, revision)
	s.debug(err)
	leader.trackConvergence(next)
	return interval
}
