package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// peerInspectionTimeout is how long the peers have to answer, and to stop receiving from the old
	// master.
	peerInspectionTimeout = time.Second
	// peerStallTimeout is how long a peer may send nothing while the standby waits for WAL.
	peerStallTimeout    = 2 * time.Second
	catchUpPollInterval = 10 * time.Millisecond
	// wakeInterval is how often the standby is signaled to start a WAL receiver.
	wakeInterval = 250 * time.Millisecond
)

var (
	errOtherHistory = errors.New("its WAL is not a continuation of the WAL here")
	errStalled      = fmt.Errorf("it sent no WAL for %s", peerStallTimeout)
)

// catchUpClient is the part of Client that a catch-up uses.
type catchUpClient interface {
	Sample(ctx context.Context) (postgresql.Sample, error)
	InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error)
	IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error)
}

// catchUpPeer is another standby of the cluster.
type catchUpPeer struct {
	db       *cluster.DB
	source   postgresql.Source // with the superuser's login
	position wal.LSN           // the end of its WAL, or 0 if that is unknown
}

// electedStandby fetches the WAL that other standbys have received beyond its own, before it is promoted
// (protocol.md K17). Otherwise those standbys could not follow the new master, and would need a rewind or a base
// backup.
//
// The elected standby has every acknowledged commit already. So every wait here is bounded, and a failure only costs a
// standby.
type electedStandby struct {
	sql     catchUpClient
	process recoveryWaker
	address string // the host and port by which peers follow it
	clock   mono.Clock
	log     *zap.Logger
	// streamFrom configures the instance to stream from the peer.
	streamFrom func(ctx context.Context, peer *cluster.DB) error
	// fetched is called with a description of each fetch.
	fetched func(what string)
}

// catchUp fetches WAL from the peers until the standby has all that they have. position is a position that the standby
// has reached already; if no peer is past it, the instance is not touched. The caller limits the time.
func (s electedStandby) catchUp(ctx context.Context, position wal.LSN, peers []catchUpPeer) {
	for _, peer := range s.inspectAll(ctx, peers) {
		if peer.position <= position {
			return
		}
		if err := s.fetch(ctx, peer); err != nil {
			s.log.Warn("cannot fetch WAL from a standby that is ahead, it may need a rewind or a base backup",
				zap.String("keeper", peer.db.Spec.KeeperUID), zap.Stringer("lsn", peer.position), zap.Error(err))
			continue
		}
		position = peer.position
	}
}

// inspectAll returns the peers with their positions, the most advanced first.
func (s electedStandby) inspectAll(ctx context.Context, peers []catchUpPeer) []catchUpPeer {
	ctx, cancel := context.WithTimeout(ctx, peerInspectionTimeout)
	defer cancel()

	out := slices.Clone(peers)
	var group sync.WaitGroup
	for n, peer := range peers {
		group.Go(func() {
			position, err := s.finalPosition(ctx, peer)
			if err != nil {
				s.log.Warn("the final position of a standby is unknown, it may need a rewind or a base backup",
					zap.String("keeper", peer.db.Spec.KeeperUID), zap.Error(err))
			}
			out[n].position = position
		})
	}
	group.Wait()

	slices.SortStableFunc(out, func(a, b catchUpPeer) int { return cmp.Compare(b.position, a.position) })
	return out
}

// finalPosition waits until the peer can get no WAL that the standby lacks, and returns the end of
// its WAL. With an error it returns the last position that it has seen, or 0.
func (s electedStandby) finalPosition(ctx context.Context, peer catchUpPeer) (wal.LSN, error) {
	var position wal.LSN
	var why error
	for {
		state, err := s.sql.InspectPeer(ctx, peer.source)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return 0, err
		case err != nil && ctx.Err() != nil:
			return position, cmp.Or(why, err)
		case err != nil:
			why = err // the peer may be starting, or about to admit this host
		case state.Primary:
			return 0, errors.New("it is a primary")
		case state.Recovering:
			position = state.Position
			why = errors.New("it still replays the WAL that it had when it was started")
		case state.Upstream != "" && state.Upstream != s.address:
			position = state.Position
			why = fmt.Errorf("it still streams from %s", state.Upstream)
		default:
			return state.Position, nil
		}
		mono.Sleep(ctx, catchUpPollInterval)
	}
}

// fetch streams from the peer until the standby has reached its position.
func (s electedStandby) fetch(ctx context.Context, peer catchUpPeer) error {
	own, err := s.sql.Sample(ctx)
	for err == nil && own.Recovering { // the end of the standby's WAL is unknown until it has replayed it
		mono.Sleep(ctx, catchUpPollInterval)
		own, err = s.sql.Sample(ctx)
	}
	if err != nil {
		return err
	}
	if own.Position >= peer.position {
		return nil
	}

	if err := s.checkHistory(ctx, peer.source, own); err != nil {
		return err
	}
	s.log.Info("fetching WAL from a standby that is ahead", zap.String("keeper", peer.db.Spec.KeeperUID),
		zap.Stringer("from", own.Position), zap.Stringer("to", peer.position))
	if err := s.streamFrom(ctx, peer.db); err != nil {
		return err
	}
	if err := s.awaitPosition(ctx, own.Position, peer.position); err != nil {
		return err
	}
	bytes := uint64(peer.position - own.Position)
	s.fetched(fmt.Sprintf("%d bytes from %s, up to %s", bytes, peer.db.Spec.KeeperUID, peer.position))
	return nil
}

// checkHistory returns nil if the peer's WAL continues the standby's. Streaming starts at the
// beginning of a segment, so WAL of another history would overwrite acknowledged commits.
func (s electedStandby) checkHistory(ctx context.Context, peer postgresql.Source, own postgresql.Sample) error {
	ctx, cancel := context.WithTimeout(ctx, peerStallTimeout)
	defer cancel()
	isPrefix, err := s.sql.IsPrefixOf(ctx, peer, own)
	if err != nil {
		return err
	}
	if !isPrefix {
		return errOtherHistory
	}
	return nil
}

// awaitPosition waits until the standby has flushed the WAL up to target. Time in which the standby replays is no
// stall, because the promotion would wait for the replay too.
func (s electedStandby) awaitPosition(ctx context.Context, position, target wal.LSN) error {
	var advancedAt mono.Time
	reconnectAt := s.clock().Add(wakeInterval)

	// The timeout is checked between the queries, because canceling a query would close the keeper's session.
	poll := func(timeoutCtx context.Context) error {
		for {
			mono.Sleep(ctx, catchUpPollInterval)
			own, err := s.sql.Sample(ctx)
			if err != nil || own.Position >= target {
				return err
			}

			now := s.clock()
			if own.Position > position || !own.AwaitsWAL {
				position = max(position, own.Position)
				advancedAt = now
			}
			if timeoutCtx.Err() != nil {
				return cmp.Or(ctx.Err(), errStalled)
			}
			if !own.ReceiverUp && now > reconnectAt {
				reconnectAt = now.Add(wakeInterval)
				if err := s.process.WakeRecovery(ctx); err != nil {
					return err
				}
			}
		}
	}
	return s.clock.WhileAdvancing(ctx, peerStallTimeout, func() mono.Time { return advancedAt }, poll)
}
