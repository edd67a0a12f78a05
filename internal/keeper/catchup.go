package keeper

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

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// inspectTimeout is how long the peers have to answer, and to stop receiving from the old
	// master.
	inspectTimeout = time.Second
	// stallTimeout is how long a peer may send nothing while the standby waits for WAL.
	stallTimeout = 2 * time.Second
	// reconnectInterval is how often a standby without a WAL receiver is signaled to start one.
	reconnectInterval   = 250 * time.Millisecond
	catchUpPollInterval = 10 * time.Millisecond
)

var (
	errOtherHistory = errors.New("its WAL is not a continuation of the WAL here")
	errStalled      = fmt.Errorf("it sent no WAL for %s", stallTimeout)
)

// catchUpClient is the part of client.Client that a Standby uses. InspectPeer is called concurrently.
type catchUpClient interface {
	Sample(ctx context.Context) (postgresql.Sample, error)
	InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error)
	IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error)
}

// catchUpPostmaster is the part of postmaster.Postmaster that a Standby uses.
type catchUpPostmaster interface {
	WakeRecovery(ctx context.Context) error
}

// catchUpPeer is another standby of the cluster.
type catchUpPeer struct {
	Keeper string
	Source postgresql.Source // with the superuser's login
	// StreamFrom configures the instance to stream from this peer.
	StreamFrom func(ctx context.Context) error
}

// fetchedWAL is the WAL that the standby has received from one peer.
type fetchedWAL struct {
	Keeper   string
	From, To wal.LSN
}

// electedStandby is an elected standby that has not been promoted yet.
type electedStandby struct {
	Client     catchUpClient
	Postmaster catchUpPostmaster
	// Address is the host and port by which peers follow the standby.
	Address string
	Clock   mono.Clock
	Log     *zap.Logger
}

// CatchUp fetches WAL from the peers until the standby has all that they have. position is a
// position that the standby has reached already; if no peer is past it, the instance is not
// touched. CatchUp returns what it has fetched, and logs the peers from which it could not fetch. ctx must
// have a deadline.
func (s electedStandby) CatchUp(ctx context.Context, position wal.LSN, peers []catchUpPeer) []fetchedWAL {
	var fetched []fetchedWAL
	for _, peer := range s.inspectAll(ctx, peers) {
		if peer.position <= position {
			break
		}
		fetch, err := s.fetch(ctx, peer)
		if err != nil {
			s.Log.Warn("cannot fetch WAL from a standby that is ahead, it may need a rewind or a base backup",
				zap.String("keeper", peer.Keeper), zap.Stringer("lsn", peer.position), zap.Error(err))
			continue
		}
		if fetch.To > fetch.From {
			fetched = append(fetched, fetch)
		}
		position = fetch.To
	}
	return fetched
}

// inspectedPeer is a peer with the end of its WAL.
type inspectedPeer struct {
	catchUpPeer
	position wal.LSN // 0 if it is unknown
}

// inspectAll returns the peers with their positions, the most advanced first.
func (s electedStandby) inspectAll(ctx context.Context, peers []catchUpPeer) []inspectedPeer {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	out := make([]inspectedPeer, len(peers))
	var group sync.WaitGroup
	for n, peer := range peers {
		group.Go(func() {
			position, err := s.finalPosition(ctx, peer)
			if err != nil {
				s.Log.Warn("the final position of a standby is unknown, it may need a rewind or a base backup",
					zap.String("keeper", peer.Keeper), zap.Error(err))
			}
			out[n] = inspectedPeer{catchUpPeer: peer, position: position}
		})
	}
	group.Wait()

	slices.SortStableFunc(out, func(a, b inspectedPeer) int { return cmp.Compare(b.position, a.position) })
	return out
}

// finalPosition waits until the peer can get no WAL that the standby lacks, and returns the end of
// its WAL. With an error it returns the last position that it has seen, or 0.
func (s electedStandby) finalPosition(ctx context.Context, peer catchUpPeer) (wal.LSN, error) {
	var position wal.LSN
	var why error
	for {
		state, err := s.Client.InspectPeer(ctx, peer.Source)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return 0, err
		case err != nil && ctx.Err() != nil:
			return position, cmp.Or(why, err)
		case err != nil:
			why = err // it may be starting, or about to admit this host
		case state.Primary:
			return 0, errors.New("it is a primary")
		case state.Recovering:
			position = state.Position
			why = errors.New("it still replays the WAL that it had when it was started")
		case state.Upstream != "" && state.Upstream != s.Address:
			position = state.Position
			why = fmt.Errorf("it still streams from %s", state.Upstream)
		default:
			return state.Position, nil
		}
		mono.Sleep(ctx, catchUpPollInterval)
	}
}

// fetch streams from the peer until the standby has reached its position.
func (s electedStandby) fetch(ctx context.Context, peer inspectedPeer) (fetchedWAL, error) {
	own, err := s.Client.Sample(ctx)
	for err == nil && own.Recovering { // until then the end of its WAL is unknown
		mono.Sleep(ctx, catchUpPollInterval)
		own, err = s.Client.Sample(ctx)
	}
	if err != nil {
		return fetchedWAL{}, err
	}
	if own.Position >= peer.position {
		return fetchedWAL{Keeper: peer.Keeper, From: own.Position, To: own.Position}, nil
	}

	if err := s.checkHistory(ctx, peer.Source, own); err != nil {
		return fetchedWAL{}, err
	}
	s.Log.Info("fetching WAL from a standby that is ahead", zap.String("keeper", peer.Keeper),
		zap.Stringer("from", own.Position), zap.Stringer("to", peer.position))
	if err := peer.StreamFrom(ctx); err != nil {
		return fetchedWAL{}, err
	}
	if err := s.awaitPosition(ctx, own.Position, peer.position); err != nil {
		return fetchedWAL{}, err
	}
	return fetchedWAL{Keeper: peer.Keeper, From: own.Position, To: peer.position}, nil
}

// checkHistory returns nil if the peer's WAL continues the standby's. Streaming starts at the
// beginning of a segment, so WAL of another history would overwrite acknowledged commits.
func (s electedStandby) checkHistory(ctx context.Context, peer postgresql.Source, own postgresql.Sample) error {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	isPrefix, err := s.Client.IsPrefixOf(ctx, peer, own)
	if err != nil {
		return err
	}
	if !isPrefix {
		return errOtherHistory
	}
	return nil
}

// awaitPosition waits until the standby has flushed the WAL up to target. Time in which it replays
// is no stall, because the promotion would wait for the replay too.
func (s electedStandby) awaitPosition(ctx context.Context, position, target wal.LSN) error {
	progressAt := s.Clock()
	reconnectAt := progressAt.Add(reconnectInterval)
	for {
		mono.Sleep(ctx, catchUpPollInterval)
		own, err := s.Client.Sample(ctx)
		if err != nil {
			return err
		}
		if own.Position >= target {
			return nil
		}

		now := s.Clock()
		if own.Position > position || !own.AwaitsWAL {
			position = max(position, own.Position)
			progressAt = now
		}
		if now.Sub(progressAt) > stallTimeout {
			return errStalled
		}
		if !own.ReceiverUp && now > reconnectAt {
			reconnectAt = now.Add(reconnectInterval)
			if err := s.Postmaster.WakeRecovery(ctx); err != nil {
				return err
			}
		}
	}
}
