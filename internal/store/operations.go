package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// operationTTL is how long an operation outlives a submitter that was killed, unless the store is slow. With
// Consul it may be 20 s.
const operationTTL = 5 * time.Second

// operationRenewInterval is how often the submitter renews the lease, and checks the executor.
const operationRenewInterval = operationTTL / 5

var (
	// ErrInProgress reports that another operation of the same kind exists.
	ErrInProgress = errors.New("in progress; try again when it has finished")
	// ErrOldLeader reports that the leading sentinel runs 0.17, which ignores all operations.
	ErrOldLeader = errors.New("it is of stolon 0.17, which doesn't support this; " +
		"stop it, so that a sentinel of this version leads (within 20 s)")
	// ErrNoSentinel reports that no sentinel is running.
	ErrNoSentinel = errors.New("no sentinel runs; start one")
)

// OperationClient submits and reads the operations of a cluster.
type OperationClient struct {
	client *Client
}

// Operations returns the client for operations.
func (c *Client) Operations() OperationClient { return OperationClient{client: c} }

// Requests is the part of the store that keepers follow: the operations and the pause.
type Requests struct {
	Operations cluster.Operations
	// Pause is the zero value if there is none. It may be that of another cluster.
	Pause cluster.Pause
	// Revision is that of the store when it held them.
	Revision int64
}

// Requests reads the operations and the pause linearizably.
func (o OperationClient) Requests(ctx context.Context) (Requests, error) {
	snap, err := o.client.backend.List(ctx, o.client.keys.ExtKey(ExtOperations))
	if err != nil {
		return Requests{}, err
	}
	return o.decodeRequests(snap), nil
}

// WatchRequests yields the operations and the pause whenever they change, until ctx ends. The second value reports a
// reset of the watch, after which the revision may be lower than before.
func (o OperationClient) WatchRequests(ctx context.Context) iter.Seq2[Requests, bool] {
	return func(yield func(Requests, bool) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		var mirror kv.Mirror
		for change := range o.client.backend.Watch(ctx, o.client.keys.ExtKey(ExtOperations)) {
			mirror.Apply(change)
			if !yield(o.decodeRequests(mirror.Snapshot()), change.Reset) {
				return
			}
		}
	}
}

func (o OperationClient) decodeRequests(snapshot kv.Snapshot) Requests {
	// Without the cluster data, the Records would lack the pause.
	st := o.client.decode(snapshot)
	pause, _ := decodeJSON[cluster.Pause](st.pair(o.client.keys.ExtKey(ExtPause)).Value) // an undecodable one is none
	return Requests{Operations: st.Operations, Pause: pause, Revision: snapshot.Revision}
}

// Progress is what the store holds about one operation.
type Progress struct {
	// Result is that of the leading sentinel or the target keeper; nil while the operation is pending.
	Result *cluster.Result
	// Phase is that of a switchover in progress; "" otherwise.
	Phase cluster.SwitchoverPhase
	// Keepers has the reports of the keepers that execute the operation, by UID.
	Keepers map[string]cluster.KeeperInfo
}

// Execute submits op, calls done whenever its progress may have changed, and withdraws op before it returns. It
// returns nil once done reports true, an error of Submit, or an *UnknownOutcomeError.
func (o OperationClient) Execute(ctx context.Context, op cluster.Operation, done func(Progress) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// The watch starts first, so that it sees the first phase of a switchover.
	changes := o.client.backend.Watch(ctx, o.progressPrefix(op))
	submission, err := o.submit(ctx, op, cancel)
	if err != nil {
		return err
	}

	finished := o.follow(changes, op, done)
	cause := context.Cause(ctx)
	err = submission.Withdraw()
	if finished {
		return nil // the operation expires even if it could not be withdrawn
	}
	return &UnknownOutcomeError{Cause: cause, Withdrawn: err == nil}
}

// Observe is Execute for an operation that was submitted earlier, and may have been withdrawn. It returns the cause
// of ctx if that ends before done reports true.
func (o OperationClient) Observe(ctx context.Context, op cluster.Operation, done func(Progress) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if o.follow(o.client.backend.Watch(ctx, o.progressPrefix(op)), op, done) {
		return nil
	}
	return context.Cause(ctx)
}

// progressPrefix returns the prefix of the keys that the executors of op write.
func (o OperationClient) progressPrefix(op cluster.Operation) string {
	if op.Kind.Traits().Executor == cluster.LeadingSentinel {
		return o.client.keys.ExtKey("")
	}
	return o.client.keys.KeeperKey(op.Target.KeeperUID)
}

// follow calls done after each change, and reports whether it returned true before the watch ended.
func (o OperationClient) follow(changes <-chan kv.Change, op cluster.Operation, done func(Progress) bool) bool {
	var mirror kv.Mirror
	for change := range changes {
		mirror.Apply(change)
		if done(o.client.decode(mirror.Snapshot()).progress(op)) {
			return true
		}
	}
	return false
}

func (st *State) progress(op cluster.Operation) Progress {
	progress := Progress{Keepers: st.Keepers}
	if result, ok := st.Keepers[op.Target.KeeperUID].Results.Of(op); ok {
		progress.Result = &result
	}
	if result, ok := st.Results.Of(op); ok {
		progress.Result = &result
	}
	if st.Switchover != nil && st.Switchover.ID == op.ID {
		progress.Phase = st.Switchover.Phase
	}
	return progress
}

// A Submission keeps an operation in the store by renewing its lease.
type Submission struct {
	withdraw func() error
}

// Withdraw deletes the operation, if it still exists. If that fails, it expires within seconds.
func (s *Submission) Withdraw() error { return s.withdraw() }

// Submit stores op, and keeps it until ctx ends, the store is unreachable for seconds, or CheckExecutor fails. The
// caller must call Withdraw in any case. Submit returns the errors of CheckExecutor, and ErrInProgress.
func (o OperationClient) Submit(ctx context.Context, op cluster.Operation) (*Submission, error) {
	return o.submit(ctx, op, func(error) {})
}

// submit is Submit. It calls abandoned with the reason if it stops keeping the operation before ctx ends.
func (o OperationClient) submit(ctx context.Context, op cluster.Operation, abandoned func(error)) (*Submission, error) {
	if err := o.CheckExecutor(ctx, op.Kind); err != nil {
		return nil, err
	}
	lease, ttl, err := o.grant(ctx)
	if err != nil {
		return nil, err
	}

	keepCtx, stop := context.WithCancelCause(ctx)
	var keeping sync.WaitGroup
	keeping.Go(func() { keepLease(keepCtx, lease, ttl, stop) })
	withdraw := func() error {
		stop(nil)
		keeping.Wait()
		return lease.Revoke(context.WithoutCancel(ctx))
	}

	if err := o.create(ctx, op, lease); err != nil {
		withdrawn := withdraw() == nil
		switch {
		case errors.Is(err, ErrConflict):
			return nil, fmt.Errorf("another %s is %w", op.Kind.Traits().Name, ErrInProgress)
		case isUnanswered(err):
			return nil, &UnknownOutcomeError{Cause: err, Withdrawn: withdrawn}
		}
		return nil, err
	}

	keeping.Go(func() {
		for mono.Sleep(keepCtx, operationRenewInterval) {
			if err := o.CheckExecutor(keepCtx, op.Kind); errors.Is(err, ErrOldLeader) || errors.Is(err, ErrNoSentinel) {
				stop(err)
			}
		}
		if cause := context.Cause(keepCtx); ctx.Err() == nil && !errors.Is(cause, context.Canceled) {
			abandoned(cause)
		}
	})
	return &Submission{withdraw: withdraw}, nil
}

// grant returns the lease of an operation and its TTL, which is at least twice the duration of a call.
func (o OperationClient) grant(ctx context.Context) (kv.Lease, time.Duration, error) {
	sent := time.Now()
	lease, err := o.client.backend.Grant(ctx, operationTTL)
	ttl := max(operationTTL, 2*time.Since(sent))
	if err == nil && ttl > operationTTL {
		lease, err = o.client.backend.Grant(ctx, ttl) // the first one expires unused
	}
	return lease, ttl, err
}

// create writes op, or returns ErrConflict if there is another operation of its kind.
func (o OperationClient) create(ctx context.Context, op cluster.Operation, lease kv.Lease) error {
	put := kv.Op{Key: o.client.keys.OperationKey(op.Kind), Value: Encode(op), Lease: lease}
	_, err := o.client.backend.Commit(ctx, []kv.Condition{{Key: put.Key}}, []kv.Op{put})
	if !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}

	stored, readErr := o.client.backend.Get(ctx, put.Key)
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	if stored != nil && bytes.Equal(stored.Value, put.Value) { // it contains the operation's unique ID
		return nil
	}

	// The leader deletes an operation in the write that records its result.
	state, readErr := o.client.LeaderStateRecord().Get(ctx)
	switch {
	case state.Value.Results[op.Kind].ID == op.ID:
		return nil
	case readErr == nil && stored != nil:
		return ErrConflict
	default:
		return errors.Join(err, readErr)
	}
}

// keepLease renews the lease until ctx ends, and calls lost when it must have expired. The renewals wait for no other
// call, not even for each other (doc/protocol.md C9).
func keepLease(ctx context.Context, lease kv.Lease, ttl time.Duration, lost func(error)) {
	var renewals sync.WaitGroup
	defer renewals.Wait()

	var renewed atomic.Pointer[time.Time]
	renewed.Store(new(time.Now()))
	for mono.Sleep(ctx, operationRenewInterval) {
		renewals.Go(func() {
			switch err := lease.Renew(ctx); {
			case err == nil:
				renewed.Store(new(time.Now()))
			case errors.Is(err, ErrLeaseLost), time.Since(*renewed.Load()) > ttl:
				lost(fmt.Errorf("the store was unreachable: %w", err))
			}
		})
	}
}

// CheckExecutor returns the error of CheckLeader if operations of that kind need a leader, and nil otherwise.
func (o OperationClient) CheckExecutor(ctx context.Context, kind cluster.OperationKind) error {
	traits := kind.Traits()
	if !traits.NeedsLeader {
		return nil
	}
	err := o.CheckLeader(ctx)
	if errors.Is(err, ErrOldLeader) && traits.Alternative != "" {
		return fmt.Errorf("%w, or use %q", err, traits.Alternative)
	}
	return err
}

// CheckLeader returns ErrOldLeader, with the sentinel's UID, if a sentinel of 0.17 leads, and ErrNoSentinel if no
// sentinel leads and none is running that could.
func (o OperationClient) CheckLeader(ctx context.Context) error {
	uid, err := o.client.LeaderUID(ctx)
	if err != nil {
		return err
	}
	if uid == "" {
		// A sentinel that shuts down gracefully deletes its info.
		infos, err := o.client.backend.List(ctx, o.client.keys.SentinelKey(""))
		if err == nil && len(infos.Pairs) == 0 {
			return ErrNoSentinel
		}
		return err
	}

	info, err := jsonRecord[*cluster.SentinelInfo](o.client, o.client.keys.SentinelKey(uid)).Get(ctx)
	if err != nil {
		return err
	}
	if info.Value != nil && info.Value.InfoUID == "" { // 0.17 publishes no infoUID
		return fmt.Errorf("sentinel %s leads: %w", cluster.Printable(uid), ErrOldLeader)
	}
	return nil
}
