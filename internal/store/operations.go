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
	ErrOldLeader = errors.New("it runs stolon 0.17, which doesn't support this; " +
		"stop it, so that a sentinel of this version leads (within 20 s)")
	// ErrNoSentinel reports that no sentinel is running.
	ErrNoSentinel = errors.New("no sentinel runs; start one")
	// ErrNoProgress reports that the timeout of Execute has expired.
	ErrNoProgress = errors.New("no progress in time")
)

// Requests is the part of the store that keepers follow: the operations and the pause.
type Requests struct {
	Operations cluster.Operations
	// Pause is the zero value if there is none. It may be that of another cluster.
	Pause cluster.Pause
	// Revision is the revision of the store at which the requests were read.
	Revision int64
}

// Requests reads the operations and the pause linearizably.
func (c *Client) Requests(ctx context.Context) (Requests, error) {
	snap, err := c.backend.List(ctx, c.keys.ExtKey(ExtOperations))
	if err != nil {
		return Requests{}, err
	}
	return c.decodeRequests(snap), nil
}

// WatchRequests yields the operations and the pause whenever they change, until ctx ends. The second value reports a
// reset of the watch, after which the revision may be lower than before.
func (c *Client) WatchRequests(ctx context.Context) iter.Seq2[Requests, bool] {
	return func(yield func(Requests, bool) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		var mirror kv.Mirror
		for change := range c.backend.Watch(ctx, c.keys.ExtKey(ExtOperations)) {
			mirror.Apply(change)
			if !yield(c.decodeRequests(mirror.Snapshot()), change.Reset) {
				return
			}
		}
	}
}

func (c *Client) decodeRequests(snapshot kv.Snapshot) Requests {
	// Without the cluster data, the Records would lack the pause.
	st := c.decode(snapshot)
	pause, _ := decodeJSON[cluster.Pause](st.pair(c.keys.ExtKey(ExtPause)).Value) // an undecodable one is none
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

// Execute submits op, calls done whenever the operation's progress may have changed, and withdraws op before it
// returns. It returns nil once done reports true, an error of Submit, or an *UnknownOutcomeError.
//
// The timeout counts from the submission, and is longer in a slow store (protocol.md C9). In a switchover the timeout
// starts again with each phase, and is extended by op.Args.Timeout. The timeout doesn't apply to the master's shutdown,
// which the master's keeper limits by time without progress.
func (c *Client) Execute(
	ctx context.Context, op cluster.Operation, timeout time.Duration, done func(Progress) bool,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// The watch starts first, so that it sees the first phase of a switchover.
	changes := c.backend.Watch(ctx, c.progressPrefix(op))
	start := time.Now()
	withdraw, err := c.submit(ctx, op, cancel)
	if err != nil {
		return err
	}

	timeout += cluster.StoreDelay(time.Since(start)/2, cluster.ConvergenceCalls) // submit makes at least two calls
	timer := time.AfterFunc(timeout, func() { cancel(ErrNoProgress) })
	defer timer.Stop()
	var phase cluster.SwitchoverPhase
	finished := c.followOperation(changes, op, func(p Progress) bool {
		if p.Phase == cluster.Stopping {
			timer.Stop()
		} else if p.Phase != phase {
			timer.Reset(timeout + op.Args.Timeout)
		}
		phase = p.Phase
		return done(p)
	})
	cause := context.Cause(ctx)
	err = withdraw()
	if finished {
		return nil // the operation expires even if it could not be withdrawn
	}
	return &UnknownOutcomeError{Cause: cause, Withdrawn: err == nil}
}

// Observe is Execute for an operation that was submitted earlier, and may have been withdrawn. It returns the cause
// of ctx if that ends before done reports true.
func (c *Client) Observe(ctx context.Context, op cluster.Operation, done func(Progress) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if c.followOperation(c.backend.Watch(ctx, c.progressPrefix(op)), op, done) {
		return nil
	}
	return context.Cause(ctx)
}

// progressPrefix returns the prefix of the keys that the executors of op write.
func (c *Client) progressPrefix(op cluster.Operation) string {
	if op.Kind.IsForLeader() {
		return c.keys.ExtKey("")
	}
	return c.keys.KeeperKey(op.Target.KeeperUID)
}

// followOperation calls done after each change, and reports whether it returned true before the watch ended.
func (c *Client) followOperation(changes <-chan kv.Change, op cluster.Operation, done func(Progress) bool) bool {
	var mirror kv.Mirror
	for change := range changes {
		mirror.Apply(change)
		if done(c.decode(mirror.Snapshot()).progress(op)) {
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

// Submit stores op, and keeps it until ctx ends, the store is unreachable for seconds, or CheckExecutor fails. The
// caller must call withdraw in any case, which deletes the operation. If the deletion fails, the operation expires
// within seconds. Submit returns the errors of CheckExecutor, and ErrInProgress.
func (c *Client) Submit(ctx context.Context, op cluster.Operation) (withdraw func() error, err error) {
	return c.submit(ctx, op, func(error) {})
}

// submit implements Submit. It calls abandoned with the reason if it stops keeping the operation before ctx ends.
func (c *Client) submit(ctx context.Context, op cluster.Operation, abandoned func(error)) (func() error, error) {
	if err := c.CheckExecutor(ctx, op.Kind); err != nil {
		return nil, err
	}
	lease, ttl, err := c.grantOperationLease(ctx)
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

	if err := c.createOperation(ctx, op, lease); err != nil {
		withdrawn := withdraw() == nil
		switch {
		case errors.Is(err, ErrConflict):
			return nil, fmt.Errorf("another %s is %w", op.Kind, ErrInProgress)
		case isUnanswered(err):
			return nil, &UnknownOutcomeError{Cause: err, Withdrawn: withdrawn}
		}
		return nil, err
	}

	keeping.Go(func() {
		for mono.Sleep(keepCtx, operationRenewInterval) {
			if err := c.CheckExecutor(keepCtx, op.Kind); errors.Is(err, ErrOldLeader) || errors.Is(err, ErrNoSentinel) {
				stop(err)
			}
		}
		if cause := context.Cause(keepCtx); ctx.Err() == nil && !errors.Is(cause, context.Canceled) {
			abandoned(cause)
		}
	})
	return withdraw, nil
}

// grantOperationLease returns the lease of an operation and its TTL, which is at least twice the duration of a call.
func (c *Client) grantOperationLease(ctx context.Context) (kv.Lease, time.Duration, error) {
	sent := time.Now()
	lease, err := c.backend.Grant(ctx, operationTTL)
	ttl := max(operationTTL, 2*time.Since(sent))
	if err == nil && ttl > operationTTL {
		lease, err = c.backend.Grant(ctx, ttl) // the first one expires unused
	}
	return lease, ttl, err
}

// createOperation writes op, or returns ErrConflict if there is another operation of its kind.
func (c *Client) createOperation(ctx context.Context, op cluster.Operation, lease kv.Lease) error {
	put := kv.Op{Key: c.keys.OperationKey(op.Kind), Value: Encode(op), Lease: lease}
	writes := []kv.Op{put}
	if op.NeedsAuthorization() {
		writes = append(writes, kv.Op{Key: c.keys.ExtKey(ExtAuthorization), Value: put.Value, Lease: lease})
	}
	_, err := c.backend.Commit(ctx, []kv.Condition{{Key: put.Key}}, writes)
	if !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}

	stored, readErr := c.backend.Get(ctx, put.Key)
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	if stored != nil && bytes.Equal(stored.Value, put.Value) { // the value contains the operation's unique ID
		return nil
	}

	// The leader deletes an operation in the write that records its result.
	state, readErr := c.LeaderStateRecord().Get(ctx)
	switch {
	case state.Value.Results[op.Kind].ID == op.ID:
		return nil
	case readErr == nil && stored != nil:
		return ErrConflict
	default:
		return errors.Join(err, readErr)
	}
}

// keepLease renews the lease until ctx ends, and calls lost when the lease must have expired. The renewals wait for no
// other call, not even for each other (protocol.md C9).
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
func (c *Client) CheckExecutor(ctx context.Context, kind cluster.OperationKind) error {
	if !kind.IsForLeader() {
		return nil
	}
	err := c.CheckLeader(ctx)
	if errors.Is(err, ErrOldLeader) && kind == cluster.OpSwitchover {
		return fmt.Errorf(`%w, or use "stolonctl failkeeper"`, err)
	}
	return err
}

// CheckLeader returns ErrOldLeader, with the sentinel's UID, if a sentinel of 0.17 leads, and ErrNoSentinel if no
// sentinel leads and none is running that could.
func (c *Client) CheckLeader(ctx context.Context) error {
	uid, err := c.LeaderUID(ctx)
	if err != nil {
		return err
	}
	if uid == "" {
		// A sentinel that shuts down gracefully deletes its info.
		infos, err := c.backend.List(ctx, c.keys.SentinelKey(""))
		if err == nil && len(infos.Pairs) == 0 {
			return ErrNoSentinel
		}
		return err
	}

	info, err := jsonRecord[*cluster.SentinelInfo](c, c.keys.SentinelKey(uid)).Get(ctx)
	if err != nil {
		return err
	}
	if info.Value != nil && info.Value.InfoUID == "" { // 0.17 publishes no infoUID
		return fmt.Errorf("sentinel %s leads: %w", cluster.Printable(uid), ErrOldLeader)
	}
	return nil
}
