package etcd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"stolon/internal/store/kv"
)

// watchProbeInterval is how long the connection of a watch may be idle before a progress request tests it. A frozen
// member doesn't close its connections.
const watchProbeInterval = 3 * time.Second

// Watch implements kv.Backend by a list and a stream from the following revision. Whenever the stream fails (a dead
// connection, a member without a leader, a compacted revision, a restored store), it starts again with a list, so it
// misses nothing. clientv3's watcher would resume at a revision that a restored store has not reached.
func (b *Backend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	watch := func(ctx context.Context, out chan kv.Change) { _ = b.watchOnce(ctx, prefix, out) }
	return b.work.Watch(ctx, kv.WatchRetryInterval, watch)
}

// watchOnce watches until ctx ends or the watch fails.
func (b *Backend) watchOnce(ctx context.Context, prefix string, out chan kv.Change) error {
	snap, err := b.List(ctx, prefix)
	if err != nil {
		return err
	}
	i := b.current.Load() // the one that answered
	tokenCtx, cancel := context.WithTimeout(ctx, b.timeout)
	token, err := b.login.token(tokenCtx, i, b.clients[i])
	cancel()
	if err != nil {
		return err
	}
	err = b.streamChanges(withToken(ctx, token), i, prefix, snap, out)
	if ctx.Err() == nil {
		b.moveToNextEndpoint(i)
	}
	return err
}

// streamChanges sends snap and the later changes on the member to out. It also returns if the watch is idle and
// requests have moved to another member.
func (b *Backend) streamChanges(
	ctx context.Context,
	member int64,
	prefix string,
	snap kv.Snapshot,
	out chan kv.Change,
) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel() // ends the stream

	client := etcdserverpb.NewWatchClient(b.clients[member].ActiveConnection())
	stream, err := client.Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	err = stream.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
		CreateRequest: &etcdserverpb.WatchCreateRequest{
			Key:           []byte(prefix),
			RangeEnd:      []byte(clientv3.GetPrefixRangeEnd(prefix)),
			StartRevision: snap.Revision + 1,
		},
	}})
	if err != nil {
		return err
	}
	kv.SendMerged(out, kv.Change{Reset: true, Puts: snap.Pairs, Revision: snap.Revision})

	last := snap.Revision
	responses, errs := receiveResponses(ctx, stream)
	defer func() {
		cancel()
		for range responses { // until its goroutine has ended
		}
	}()

	probed, received := false, b.conns[member].received()
	for {
		timer := time.NewTimer(watchProbeInterval)
		select {
		case resp, ok := <-responses:
			timer.Stop()
			if !ok {
				return <-errs
			}
			probed = false
			if err := b.checkCluster(ctx, member, resp.Header); err != nil {
				return err
			}
			events := eventsAfter(resp.Events, last)
			switch {
			case resp.Canceled:
				return fmt.Errorf("watch cancelled (compacted at %d): %s", resp.CompactRevision, resp.CancelReason)
			case resp.Header.Revision < last:
				return fmt.Errorf("the store went back from revision %d to %d", last, resp.Header.Revision)
			case len(events) > 0:
				last = events[len(events)-1].Kv.ModRevision
				kv.SendMerged(out, toChange(events))
			}
		case <-timer.C:
			before := received
			received = b.conns[member].received()
			switch {
			case b.current.Load() != member:
				return errors.New("requests have moved to another member")
			case received != before:
				// Other requests use this connection, so the member is alive. If it loses its leader, it ends its watches.
				probed = false
				continue
			case probed:
				return errors.New("the watch has timed out")
			}
			probed = true
			err := stream.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{
				ProgressRequest: &etcdserverpb.WatchProgressRequest{},
			}})
			if err != nil {
				return err
			}
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		}
	}
}

// receiveResponses forwards the stream's responses to the first channel. When the stream ends, it closes that and sends
// the error to the second.
func receiveResponses(
	ctx context.Context,
	stream etcdserverpb.Watch_WatchClient,
) (<-chan *etcdserverpb.WatchResponse, <-chan error) {
	responses, errs := make(chan *etcdserverpb.WatchResponse), make(chan error, 1)
	go func() {
		defer close(responses)
		for {
			resp, err := stream.Recv()
			if err != nil {
				errs <- err
				return
			}
			select {
			case responses <- resp:
			case <-ctx.Done():
				errs <- ctx.Err()
				return
			}
		}
	}()
	return responses, errs
}

// eventsAfter returns the events after the revision. Some versions of etcd deliver earlier ones too.
func eventsAfter(events []*mvccpb.Event, revision int64) []*mvccpb.Event {
	return slices.DeleteFunc(events, func(e *mvccpb.Event) bool { return e.Kv.ModRevision <= revision })
}

// toChange returns one change for the events of one or more whole revisions.
func toChange(events []*mvccpb.Event) kv.Change {
	var ch kv.Change
	for _, e := range events {
		next := kv.Change{Revision: e.Kv.ModRevision}
		if e.Type == mvccpb.Event_DELETE {
			next.Deletes = []string{string(e.Kv.Key)}
		} else {
			next.Puts = []kv.Pair{toPair(e.Kv)}
		}
		ch = ch.Merge(next)
	}
	return ch
}
