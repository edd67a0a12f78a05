package etcd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

const (
	// watchProbeInterval is how long the connection of a watch may be idle before a progress request tests it. A frozen
	// member doesn't close its connections.
	watchProbeInterval = 3 * time.Second
	// rejoinInterval is how often a watch tries a member whose stream has failed.
	rejoinInterval = time.Second
)

var (
	errMemberIsBack  = errors.New("a member can be watched again")
	errStreamsFailed = errors.New("no member can be watched")
)

// Watch implements kv.Backend by a list and, through each endpoint, a stream from the following revision. An event is
// passed on when the first stream delivers it, so a silent member delays none once the streams are open.
//
// A stream that has failed (a dead connection, a member without a leader, a compacted revision) is never resumed,
// because the store may have been restored to an earlier revision. The watch starts again with a list when no stream is
// left, or when the member is back.
func (b *Backend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	return b.work.Watch(ctx, kv.WatchRetryInterval, func(ctx context.Context, out chan kv.Change) {
		for err := errMemberIsBack; errors.Is(err, errMemberIsBack); {
			err = b.watchOnce(ctx, prefix, out)
		}
	})
}

// A watch merges the streams that follow one list.
type watch struct {
	b      *Backend
	prefix string
	listed *etcdserverpb.ResponseHeader

	mu      sync.Mutex
	out     chan kv.Change
	last    int64 // the revision that was sent to out
	streams int   // the number of streams that have not failed
}

// watchOnce watches until ctx ends or the watch must start again.
func (b *Backend) watchOnce(ctx context.Context, prefix string, out chan kv.Change) error {
	resp, err := b.list(ctx, prefix)
	if err != nil {
		return err
	}
	snap := toSnapshot(resp)
	kv.SendMerged(out, kv.Change{Reset: true, Puts: snap.Pairs, Revision: snap.Revision})

	w := &watch{b: b, prefix: prefix, listed: resp.Header, out: out, last: snap.Revision, streams: len(b.clients)}
	group, ctx := errgroup.WithContext(ctx)
	for member := range b.clients {
		group.Go(func() error { return w.follow(ctx, member) })
	}
	return group.Wait()
}

// follow passes on the events of one member. It returns why the watch must start again.
func (w *watch) follow(ctx context.Context, member int) error {
	_ = w.stream(ctx, member, w.listed.Revision+1, w.publish) // the requests report what is wrong with the store

	w.mu.Lock()
	w.streams--
	left := w.streams
	w.mu.Unlock()
	if left == 0 {
		return errStreamsFailed
	}

	for {
		mono.Sleep(ctx, rejoinInterval)
		err := w.stream(ctx, member, 0, func([]*mvccpb.Event) error { return errMemberIsBack })
		if errors.Is(err, errMemberIsBack) || ctx.Err() != nil {
			return err
		}
	}
}

// publish sends the events that no other stream has delivered yet. Each stream is complete from the list on, so the
// merged events have no gap.
func (w *watch) publish(events []*mvccpb.Event) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if events = eventsAfter(events, w.last); len(events) > 0 {
		w.last = events[len(events)-1].Kv.ModRevision
		kv.SendMerged(w.out, toChange(events))
	}
	return nil
}

// stream watches a member from a revision, or from the member's present revision if from is 0. It calls handle for each
// response, until handle or the stream fails.
func (w *watch) stream(ctx context.Context, member int, from int64, handle func([]*mvccpb.Event) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream
	stream, token, err := w.openStream(ctx, member, from)
	if err != nil {
		return err
	}
	responses, errs := receiveResponses(ctx, stream)
	defer func() {
		cancel()
		for range responses { // until its goroutine has ended
		}
	}()

	idle := time.NewTicker(watchProbeInterval)
	defer idle.Stop()
	probe := streamProbe{stream: stream, conn: &w.b.conns[member], received: w.b.conns[member].received()}
	for err == nil {
		select {
		case resp, ok := <-responses:
			if !ok {
				return <-errs
			}
			probe.unanswered = false
			if resp.Canceled {
				// The token may have expired. If no request uses this member, nothing else would renew the token.
				w.b.login.forgetToken(member, token)
			}
			if err = w.checkResponse(member, resp); err == nil {
				err = handle(resp.Events)
			}
		case <-idle.C:
			err = probe.check()
		}
	}
	return err
}

// openStream creates a watcher on the member, and also returns the token that it has used.
func (w *watch) openStream(
	ctx context.Context, member int, from int64,
) (_ etcdserverpb.Watch_WatchClient, token string, _ error) {
	loginCtx, cancel := context.WithTimeout(ctx, w.b.timeout)
	defer cancel()
	token, err := w.b.login.token(loginCtx, member, w.b.clients[member])
	if err != nil {
		return nil, "", err
	}

	client := etcdserverpb.NewWatchClient(w.b.clients[member].ActiveConnection())
	stream, err := client.Watch(withToken(clientv3.WithRequireLeader(ctx), token), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return nil, "", err
	}
	return stream, token, stream.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
		CreateRequest: &etcdserverpb.WatchCreateRequest{
			Key:           []byte(w.prefix),
			RangeEnd:      []byte(clientv3.GetPrefixRangeEnd(w.prefix)),
			StartRevision: from,
		},
	}})
}

// checkResponse returns an error if the stream of a response doesn't continue the list.
func (w *watch) checkResponse(member int, resp *etcdserverpb.WatchResponse) error {
	// Other members may lag behind the one that has answered the list.
	answeredList := resp.Header.GetMemberId() == w.listed.MemberId
	switch revision := resp.Header.GetRevision(); {
	case resp.Canceled:
		return fmt.Errorf("watch cancelled (compacted at %d): %s", resp.CompactRevision, resp.CancelReason)
	case resp.Header.GetClusterId() != w.listed.ClusterId:
		return errors.New("the member belongs to another etcd cluster")
	case answeredList && revision < w.listed.Revision:
		return fmt.Errorf("the store went back from revision %d to %d", w.listed.Revision, revision)
	}
	return w.b.checkCluster(member, resp.Header)
}

// A streamProbe detects that the connection of a stream is dead.
type streamProbe struct {
	stream     etcdserverpb.Watch_WatchClient
	conn       *trackedConn
	received   traffic // at the last check
	unanswered bool    // a progress request is pending
}

// check is called once per watchProbeInterval.
func (p *streamProbe) check() error {
	before := p.received
	p.received = p.conn.received()
	switch {
	case p.received != before: // the member is alive; if it loses its leader, it ends its watches
		p.unanswered = false
		return nil
	case p.unanswered:
		return errors.New("the watch has timed out")
	}
	p.unanswered = true
	return p.stream.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{
		ProgressRequest: &etcdserverpb.WatchProgressRequest{},
	}})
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

// eventsAfter returns the events after the revision. Some versions of etcd deliver even those before the start.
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
