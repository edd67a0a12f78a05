package sentinel

import (
	"context"
	"errors"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/sentinel/detector"
	"stolon/internal/store"
)

// dialTimeout limits a connection attempt to a suspected master. A closed port refuses at once.
const dialTimeout = 200 * time.Millisecond

// probe carries out the probe of a decision, which may be nil, and records the results for the next decision.
func (s *Sentinel) probe(ctx context.Context, probe *detector.ProbeRequest, dataRevision int64) {
	if probe == nil {
		return
	}

	if probe.Keeper != "" {
		if err := s.ping(ctx, *probe, dataRevision); err != nil {
			if !errors.Is(err, store.ErrConflict) {
				s.reporter.storeError("ping a keeper", err)
			}
			s.reconcileAt = s.opts.Clock().Add(s.pingBackoff.Next())
			return
		}
		s.pingBackoff.Reset()
	}

	if probe.Dial != "" {
		s.probeStore(ctx)
		s.dialMaster(ctx, probe.Dial)
	}
	s.reconcileAt = s.opts.Clock()
}

func (s *Sentinel) ping(ctx context.Context, probe detector.ProbeRequest, dataRevision int64) error {
	ping := *probe.Ping
	ping.Nonce = s.opts.NewUID()

	sent := s.opts.Clock()
	err := s.session.candidate.Ping(ctx, dataRevision, probe.Keeper, ping)
	if err != nil {
		return err
	}

	s.evidence.RecordPing(probe, s.opts.Clock())
	s.recordLatency(sent)
	return nil
}

// probeStore measures the store's latency. It precedes each connection attempt, because an outage that lasts exactly
// as long as the keeper's time to answer would otherwise go unnoticed.
func (s *Sentinel) probeStore(ctx context.Context) {
	_, err := s.call(ctx, func(ctx context.Context) error {
		_, err := s.opts.Store.DataRecord().Get(ctx)
		return err
	})
	if err != nil {
		s.reporter.storeError("probe the store", err)
	}
}

// dialMaster records whether a connection to the address is refused.
func (s *Sentinel) dialMaster(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	conn, err := s.opts.Dial(ctx, address)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	refused := errors.Is(err, syscall.ECONNREFUSED)
	if !refused {
		s.log.Info("the suspected master may be alive", zap.String("address", address), zap.NamedError("dial", err))
	}
	s.evidence.RecordDial(refused, s.opts.Clock())
}
