package sentinel

import (
	"context"
	"errors"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// dialTimeout limits a connection attempt. A closed port refuses at once.
const dialTimeout = 200 * time.Millisecond

// runProbe does what a decision has asked for, and stores the result in the memory for the next
// decision. A ping is a write of the leader, with the same conditions as others (doc/protocol.md
// S1).
func (s *Sentinel) runProbe(ctx context.Context, ask *plan.Probe, revision int64) {
	if ask == nil {
		return
	}
	if ask.Keeper != "" {
		if err := s.ping(ctx, *ask, revision); err != nil {
			if !errors.Is(err, store.ErrConflict) {
				s.logStoreError("ping a keeper", err)
			}
			s.passAt = s.opts.Clock() + s.pinging.nextPause()
			return
		}
		s.pinging.succeeded()
	}
	if ask.Dial != "" {
		s.checkStore(ctx)
		s.dialMaster(ctx, ask.Dial)
	}
	s.passAt = s.opts.Clock()
}

func (s *Sentinel) ping(ctx context.Context, ask plan.Probe, revision int64) error {
	ping := *ask.Ping
	ping.Nonce = s.opts.NewUID()
	sent := s.opts.Clock()
	err := s.write(ctx, func(ctx context.Context) error {
		_, err := s.opts.Store.Commit(ctx,
			[]store.Condition{{Key: s.opts.Store.ClusterDataKey(), Revision: revision}, s.candidacy.Leading()},
			[]store.Op{{Key: s.opts.Store.ExtKey(cluster.ExtPings + ask.Keeper), Value: store.Encode(ping), Lease: s.candidacy.Lease()}})
		return err
	})
	if err != nil {
		return err
	}
	s.mem = plan.PingWritten(s.mem, ask, s.opts.Clock())
	s.noteCallTime(sent)
	return nil
}

// checkStore checks at each connection attempt of a probe whether the store answers. Otherwise an
// outage that lasts exactly as long as the keeper's time to answer would go unnoticed.
func (s *Sentinel) checkStore(ctx context.Context) {
	sent := s.opts.Clock()
	err := s.reads.Do(ctx, s.interval(), func(ctx context.Context) error {
		_, err := s.opts.Store.Get(ctx, s.opts.Store.ClusterDataKey())
		return err
	})
	if err != nil {
		s.logStoreError("look whether the store answers", err)
	}
	s.noteCallTime(sent)
}

// dialMaster connects to the address and records in the memory whether the connection was
// refused.
func (s *Sentinel) dialMaster(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := s.opts.Dial(ctx, address)
	if err == nil {
		conn.Close()
	}
	refused := errors.Is(err, syscall.ECONNREFUSED)
	if !refused {
		s.log.Info("the suspected master may live", zap.String("address", address), zap.NamedError("dial", err))
	}
	s.mem = plan.Dialled(s.mem, refused, s.opts.Clock())
}

// noteCallTime records the duration of a store call that was sent at the given time.
func (s *Sentinel) noteCallTime(sent time.Duration) time.Duration {
	now := s.opts.Clock()
	s.mem = plan.StoreCallTook(s.mem, now-sent, now)
	return now - sent
}
