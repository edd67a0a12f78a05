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

const (
	retryWatch = 200 * time.Millisecond // between two watches, when one broke
	// probeAfter is how long a watch, and all else that goes by its connection, may
	// be silent before etcd is asked whether it is still there. A stopped member
	// doesn't close its connections.
	probeAfter = 3 * time.Second
)

// Watch implements kv.Backend. It is a list and then etcd's stream from the
// revision after it. Whenever the stream breaks, whatever the cause (a dead
// connection, a member without leader, a compacted revision, a store that was
// restored), it begins again with a list, so it can't silently miss anything;
// clientv3's own watcher would resume a stream where a restored store has
// nothing yet.
func (b *Backend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	return b.work.Watch(ctx, retryWatch, func(ctx context.Context, out chan kv.Change) { _ = b.watchOnce(ctx, prefix, out) })
}

// watchOnce watches until ctx ends or something breaks.
func (b *Backend) watchOnce(ctx context.Context, prefix string, out chan kv.Change) error {
	snap, err := b.List(ctx, prefix)
	if err != nil {
		return err
	}
	i := b.current.Load() // the one that answered
	asking, cancel := context.WithTimeout(ctx, b.timeout)
	token, err := b.login.token(asking, i, b.clients[i])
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

// streamChanges sends to out what changes on the member after snap. It also returns
// when there is nothing to report and requests have moved to another member.
func (b *Backend) streamChanges(ctx context.Context, member int64, prefix string, snap kv.Snapshot, out chan kv.Change) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel() // ends the stream
	stream, err := etcdserverpb.NewWatchClient(b.clients[member].ActiveConnection()).Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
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
	kv.SendMerged(out, kv.Change{Reset: true, Puts: snap.KVs, Revision: snap.Revision})

	last := snap.Revision
	responses, broken := receiveResponses(ctx, stream)
	defer func() {
		cancel()
		for range responses { // until the receiver has gone
		}
	}()
	asked, heard := false, b.conns[member].received()
	for {
		timer := time.NewTimer(probeAfter)
		select {
		case resp, ok := <-responses:
			timer.Stop()
			if !ok {
				return <-broken
			}
			asked = false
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
			before := heard
			heard = b.conns[member].received()
			switch {
			case b.current.Load() != member:
				return errors.New("requests have left the watch's member")
			case heard != before:
				// Others talk by this connection: the member lives, and one that
				// loses its leader ends its watches itself.
				asked = false
				continue
			case asked:
				return errors.New("the watch went silent")
			}
			asked = true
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

// receiveResponses passes the stream's responses on to a channel, which is closed when
// the stream ends; the error is in the other one then.
func receiveResponses(ctx context.Context, stream etcdserverpb.Watch_WatchClient) (<-chan *etcdserverpb.WatchResponse, <-chan error) {
	responses, broken := make(chan *etcdserverpb.WatchResponse), make(chan error, 1)
	go func() {
		defer close(responses)
		for {
			resp, err := stream.Recv()
			if err != nil {
				broken <- err
				return
			}
			select {
			case responses <- resp:
			case <-ctx.Done():
				broken <- ctx.Err()
				return
			}
		}
	}()
	return responses, broken
}

// eventsAfter returns the events later than the revision. A watch asks for no others,
// but some versions of etcd deliver them all the same.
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
			next.Puts = []kv.Pair{toKV(e.Kv)}
		}
		ch = ch.Merge(next)
	}
	return ch
}
