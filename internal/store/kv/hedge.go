package kv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// HedgeDelay is how long a request may be unanswered before it is sent again, unless the store is known to be slow.
	HedgeDelay = 200 * time.Millisecond
	// RetryInterval is the delay before a request that has failed on all endpoints is sent again.
	RetryInterval = 100 * time.Millisecond
	// WatchRetryInterval is the delay before a failed watch of etcd or Consul is established again.
	WatchRetryInterval = 200 * time.Millisecond

	// maxOpenAttempts limits the attempts of one request that wait for a response: the first one and the latest.
	maxOpenAttempts = 4
	// silenceDivisor slows down the attempts during an outage: the interval between two attempts is at least this
	// fraction of the outage's length.
	silenceDivisor = 8
)

// Access says whether a request goes through the store's log. Requests that do may be much slower than the others.
type Access int

// The kinds of access.
const (
	Read Access = iota
	Write
)

// A Failure is the class of an attempt's error.
type Failure int

// The classes of errors.
const (
	Permanent    Failure = iota // another attempt would fail too
	Refused                     // a condition of a write did not hold, possibly because another attempt was applied
	NotApplied                  // transient, and the request had no effect
	MaybeApplied                // transient, and the request may have had its effect
)

// A Throttled error tells a Hedger how long the server wants it to wait.
type Throttled interface {
	error
	RetryAfter() time.Duration
}

type urgentKey struct{}

// WithUrgency returns a context whose requests are repeated after HedgeDelay even if the store has been slow. It is
// for rare requests that another process awaits only briefly.
func WithUrgency(ctx context.Context) context.Context {
	return context.WithValue(ctx, urgentKey{}, true)
}

// A Hedger sends the requests of one backend so that a silent member or a dead connection delays no request by more
// than HedgeDelay. Without it, a working master would be replaced because its keeper uses an unreachable member of the
// store.
//
// A Hedger repeats an unanswered request on the next endpoint, so a write may be applied twice (protocol.md C7). If the
// store has been slow, the first repetition comes later, unless the request is urgent, as a refutation is (protocol.md
// D3). A Hedger is safe for concurrent use, and must not be copied.
type Hedger struct {
	Endpoints int           // at least 1
	Timeout   time.Duration // of a request with all its attempts
	Classify  func(error) Failure
	// Overtaken, if not nil, is called when a later attempt has succeeded while the first is unanswered.
	Overtaken func()

	mu        sync.Mutex
	preferred int // the first endpoint of the next request; see recordAnswer and giveUp
	pace      [Write + 1]pace
}

// pace is what a Hedger has observed of one kind of access.
type pace struct {
	latency time.Duration // of the last attempt that was answered
	silence time.Duration // how long requests have waited without an answer since then
}

// An Attempt is one transmission of a request.
type Attempt struct {
	Endpoint int
	Repeated bool // the request has been sent before
}

// UnansweredError reports that no attempt has succeeded in time. Backends turn it into a TimeoutError.
type UnansweredError struct {
	After time.Duration // rounded, and never 0
	Cause error         // the last transient error; nil if there was only silence
}

func (e *UnansweredError) Error() string { return fmt.Sprintf("no answer within %s", e.After) }
func (e *UnansweredError) Unwrap() error { return context.DeadlineExceeded }

// Hedge makes a request. It calls send for the endpoint that answered last, and for the next one whenever an attempt
// fails transiently or none has been answered for HedgeDelay. Earlier attempts stay open, so a slow store has the whole
// timeout, and send is called concurrently. The repetitions continue, because a member that has forwarded a request to
// a dead leader doesn't forward it to the new one.
//
// It returns the first answer, context.Canceled or an *UnansweredError. lost reports that an attempt without an answer
// may have been applied, or may yet be (protocol.md C7).
func Hedge[T any](
	ctx context.Context, h *Hedger, access Access, send func(context.Context, Attempt) (T, error),
) (value T, lost bool, err error) {
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()

	r := hedgedRequest[T]{hedger: h, access: access, send: send, group: &group, start: time.Now()}
	deadline, _ := ctx.Deadline()
	r.maxDelay = max(HedgeDelay, time.Until(deadline)/2)
	r.urgent = ctx.Value(urgentKey{}) != nil
	r.results = make(chan attemptResult[T])
	r.first = h.preferredEndpoint()
	value, err = r.run(ctx)
	return value, r.lost || len(r.open) > 0, err
}

// hedgedRequest is the state of one call of Hedge.
type hedgedRequest[T any] struct {
	hedger  *Hedger
	access  Access
	send    func(context.Context, Attempt) (T, error)
	group   *sync.WaitGroup
	results chan attemptResult[T]
	start   time.Time
	// maxDelay leaves time for a second attempt, also if the caller's deadline is earlier than the Timeout.
	maxDelay time.Duration
	urgent   bool // see WithUrgency

	first    int            // the endpoint of the first attempt; the others follow in turn
	sent     int            // number of attempts
	open     []*openAttempt // oldest first
	failures int            // number of transient errors
	cause    error          // the last transient error that isn't a timeout
	refusal  error          // the refusal is returned once the open attempts have had time to answer
	lost     bool
}

type openAttempt struct {
	Attempt
	sent   time.Time
	cancel context.CancelFunc
}

type attemptResult[T any] struct {
	attempt *openAttempt
	value   T
	err     error
}

func (r *hedgedRequest[T]) run(ctx context.Context) (value T, _ error) {
	if ctx.Err() != nil {
		return value, ctx.Err()
	}
	r.startAttempt(ctx)
	timer := time.NewTimer(r.delay())
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return value, r.giveUp(ctx)
		case <-timer.C:
			if r.refusal != nil {
				return value, r.refusal
			}
			r.startAttempt(ctx)
			timer.Reset(r.delay())
		case result := <-r.results:
			if done, err := r.receive(result, timer); done {
				return result.value, err
			}
		}
	}
}

func (r *hedgedRequest[T]) startAttempt(ctx context.Context) {
	if len(r.open) == maxOpenAttempts {
		r.open[1].cancel()
		r.remove(r.open[1])
		r.lost = true
	}

	ctx, cancel := context.WithCancel(ctx)
	endpoint := (r.first + r.sent) % r.hedger.Endpoints
	a := &openAttempt{Endpoint: endpoint, Repeated: r.sent > 0, sent: time.Now(), cancel: cancel}
	r.open = append(r.open, a)
	r.sent++
	r.group.Go(func() {
		defer cancel()
		value, err := r.send(ctx, a.Attempt)
		if ctx.Err() != nil {
			return
		}
		select {
		case r.results <- attemptResult[T]{a, value, err}:
		case <-ctx.Done():
		}
	})
}

func (r *hedgedRequest[T]) remove(a *openAttempt) {
	r.open = slices.DeleteFunc(r.open, func(other *openAttempt) bool { return other == a })
}

// receive processes the result of an attempt. Unless the request is done, it sets the timer to its next step.
func (r *hedgedRequest[T]) receive(result attemptResult[T], timer *time.Timer) (done bool, _ error) {
	r.remove(result.attempt)
	if result.err == nil {
		r.recordAnswer(result.attempt)
		return true, nil
	}

	switch failure := r.hedger.Classify(result.err); failure {
	case Permanent:
		return true, result.err
	case Refused:
		// The attempt that has caused the refusal may be about to report its success.
		r.recordAnswer(result.attempt)
		r.refusal = result.err
		timer.Reset(r.delay())
	default:
		r.lost = r.lost || failure == MaybeApplied
		if !errors.Is(result.err, context.DeadlineExceeded) {
			r.cause = result.err
		}
		timer.Reset(r.retryDelay(result.err))
	}
	return r.refusal != nil && len(r.open) == 0, r.refusal
}

// retryDelay counts a transient error, and returns how long to wait before the next attempt.
func (r *hedgedRequest[T]) retryDelay(err error) time.Duration {
	r.failures++
	if throttled, ok := errors.AsType[Throttled](err); ok {
		return max(RetryInterval, min(throttled.RetryAfter(), r.hedger.Timeout/4))
	}
	switch {
	case r.failures%r.hedger.Endpoints != 0:
		return 0
	case len(r.open) > 0:
		return r.delay()
	}
	return RetryInterval
}

// delay returns how long to wait for an answer before the next attempt. It grows with the store's latency and with the
// length of an outage, so that the attempts don't multiply the load of a store that is merely slow. But
// once the first attempt is overdue, the request reaches all other endpoints without that growth: only one may work.
func (r *hedgedRequest[T]) delay() time.Duration {
	h := r.hedger
	if firstIsOverdue := r.sent > 1; (r.urgent || firstIsOverdue) && r.sent < h.Endpoints {
		return HedgeDelay
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.pace[r.access]
	return min(max(HedgeDelay, 2*p.latency, (p.silence+time.Since(r.start))/silenceDivisor), r.maxDelay)
}

func (r *hedgedRequest[T]) recordAnswer(a *openAttempt) {
	h := r.hedger
	h.mu.Lock()
	h.preferred = a.Endpoint
	h.pace[r.access] = pace{latency: time.Since(a.sent)}
	h.mu.Unlock()

	if firstIsOpen := len(r.open) > 0 && !r.open[0].Repeated; firstIsOpen && h.Overtaken != nil {
		h.Overtaken()
	}
}

// giveUp returns the error of a request whose context has ended.
func (r *hedgedRequest[T]) giveUp(ctx context.Context) error {
	switch {
	case r.refusal != nil:
		return r.refusal
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Canceled
	}

	h, elapsed := r.hedger, time.Since(r.start)
	h.mu.Lock()
	defer h.mu.Unlock()
	// If all endpoints have timed out only once, the endpoint that answered last stays the preferred one. After further
	// timeouts the preference moves on: in a slow store only the first attempt has time for an answer, so each endpoint
	// must get its turn.
	singleTimeoutOfAll := r.sent >= h.Endpoints && h.pace[r.access].silence == 0
	if !singleTimeoutOfAll && h.preferred == r.first {
		h.preferred = (r.first + 1) % h.Endpoints
	}
	h.pace[r.access].silence += elapsed
	const precision = 100 * time.Millisecond
	return &UnansweredError{After: max(elapsed.Round(precision), precision), Cause: r.cause}
}

func (h *Hedger) preferredEndpoint() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.preferred
}
