package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// maxAttemptTimeout limits an attempt while there are other endpoints to try, so that a frozen member doesn't make a
// session expire.
const maxAttemptTimeout = time.Second

// A request is one call of etcd's API through the client of an endpoint.
type request func(context.Context, *clientv3.Client) error

// requestWithRetries makes a request within the request timeout. It starts with the current endpoint, and moves to the
// next one after a retryable error. In the first round each endpoint gets a short timeout, and in later ones half of
// the remaining time. During an election the live members fail at once, and a frozen member must not use up the time in
// which they could respond.
//
// lost reports that an earlier attempt got no response, so that it may have been applied too.
func (b *Backend) requestWithRetries(ctx context.Context, what string, do request) (lost bool, err error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return false, fmt.Errorf("etcd: %s: %w", what, err)
	}

	var last error
	tlsFailures := 0 // consecutive
	for n := 0; ; n++ {
		i := b.current.Load()
		err := b.requestOnce(ctx, n, i, do)
		if err == nil {
			return lost, nil
		}
		if !isRetryable(err) {
			return lost, fmt.Errorf("etcd: %s: %w", what, withAdvice(err))
		}

		if advice := tlsAdvice(err); advice == "" {
			tlsFailures = 0
		} else if tlsFailures++; tlsFailures == len(b.clients) { // every endpoint has failed so
			return lost, fmt.Errorf("etcd %s: %s: check %s%s", strings.Join(b.endpoints, ","), what, advice, dialReason(err))
		}

		if ctx.Err() == nil || last == nil {
			last = err // a timeout is less informative than an earlier error
		}
		lost = lost || !neverSent(err)
		if ctx.Err() == nil {
			b.moveToNextEndpoint(i)
			if (n+1)%len(b.clients) == 0 {
				mono.Sleep(ctx, kv.RetryInterval)
			}
		}

		switch {
		case errors.Is(ctx.Err(), context.Canceled):
			return lost, fmt.Errorf("etcd: %s: %w", what, context.Canceled)
		case ctx.Err() != nil:
			b.moveToNextEndpoint(i)
			return lost, b.timeoutError(what, time.Since(start), last)
		}
	}
}

// requestOnce makes the nth attempt, on one endpoint. If nothing at all is received it closes the connection, so that
// the next request and the watches reconnect. The connection may be dead although the endpoint, which may be a load
// balancer, works.
func (b *Backend) requestOnce(ctx context.Context, n int, member int64, do request) error {
	start := time.Now()
	received := b.conns[member].received()
	minWait := b.timeout / 10
	closeIfSilent := func() {
		if time.Since(start) >= minWait {
			b.conns[member].closeIfSilent(received)
		}
	}

	if end, ok := ctx.Deadline(); ok && len(b.clients) == 1 {
		// There is no other endpoint, so this one gets all the time unless its connection is silent.
		defer time.AfterFunc(max(time.Until(end)/2, minWait), closeIfSilent).Stop()
	}
	if len(b.clients) > 1 {
		limit := min(maxAttemptTimeout, b.timeout/time.Duration(len(b.clients)))
		if end, ok := ctx.Deadline(); ok && n >= len(b.clients) {
			limit = max(time.Until(end)/2, kv.RetryInterval)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}

	err := b.login.requestWithToken(ctx, member, b.clients[member], do)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		closeIfSilent()
	}
	return err
}

// moveToNextEndpoint makes the endpoint after i the current one, unless another goroutine has done so.
func (b *Backend) moveToNextEndpoint(i int64) {
	b.current.CompareAndSwap(i, (i+1)%int64(len(b.clients)))
}

// isRetryable reports whether another attempt may succeed: there was no connection, no response or no leader, or the
// server is overloaded.
func isRetryable(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return true // the caller checks whether its own context has ended
	}
	switch code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.Internal:
		return true
	case codes.Unknown:
		// A broken connection, unless the error is etcd's.
		return !errors.As(err, new(rpctypes.EtcdError))
	case codes.ResourceExhausted:
		return errors.Is(err, rpctypes.ErrTooManyRequests)
	}
	return false
}

// neverSent reports whether the request has certainly not reached etcd.
func neverSent(err error) bool {
	if errors.As(err, new(*notSentError)) {
		return true
	}
	if code(err) != codes.Unavailable {
		return false
	}

	connectFailures := []string{
		"transport: Error while dialing", "transport: authentication handshake failed", "error reading server preface",
	}
	return slices.ContainsFunc(connectFailures, func(text string) bool { return strings.Contains(err.Error(), text) })
}

func code(err error) codes.Code {
	var e rpctypes.EtcdError
	if errors.As(err, &e) {
		return e.Code()
	}
	return status.Code(err)
}

// withAdvice adds what the operator should check to an error, and removes the codes of gRPC errors.
func withAdvice(err error) error {
	exceedsGRPCLimit := code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max")
	switch {
	case errors.Is(err, rpctypes.ErrRequestTooLarge), exceedsGRPCLimit:
		return errors.New("the request exceeds etcd's limit of 1.5 MiB, or its --max-request-bytes")
	case errors.Is(err, rpctypes.ErrNoSpace):
		return fmt.Errorf("%w: etcd rejects writes until it is compacted and defragmented "+
			"and the alarm is cleared (etcdctl alarm disarm)", err)
	case errors.Is(err, rpctypes.ErrUserEmpty):
		return fmt.Errorf("%w: etcd requires authentication; set --store-username and --store-password-file", err)
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return fmt.Errorf("%w: the user lacks a permission on the keys below --store-prefix (see doc/store.md)", err)
	case !errors.As(err, new(rpctypes.EtcdError)) && status.Code(err) != codes.Unknown:
		return errors.New(status.Convert(err).Message())
	}
	return err
}

// timeoutError returns the error of a request that got no answer. It unwraps to
// context.DeadlineExceeded.
func (b *Backend) timeoutError(what string, after time.Duration, cause error) error {
	after = kv.RoundElapsed(after)
	advice := cmp.Or(tlsAdvice(cause), "--store-endpoints and that etcd has a quorum")
	return &kv.TimeoutError{Text: fmt.Sprintf("etcd %s does not answer within %s%s; check %s (%s)",
		strings.Join(b.endpoints, ","), after, dialReason(cause), advice, what)}
}

// tlsAdvice returns what to check when TLS failed, and "" for any other error. gRPC
// passes TLS errors on as text only.
func tlsAdvice(err error) string {
	switch text := err.Error(); {
	case strings.Contains(text, "tls: failed to verify certificate"):
		return "--store-ca-file, and the host names of --store-endpoints: etcd's certificate is not trusted"
	case strings.Contains(text, "remote error: tls: "):
		return "--store-cert-file and --store-key: etcd refuses the client's certificate"
	}
	return ""
}

// dialReason returns ": " and the error of the connection attempt, or "" if cause has none.
func dialReason(cause error) string {
	text := status.Convert(cause).Message()
	var e rpctypes.EtcdError
	switch {
	case errors.As(cause, &e):
		text = e.Error()
	case errors.Is(cause, context.DeadlineExceeded), code(cause) == codes.DeadlineExceeded:
		if !strings.Contains(text, "latest balancer error") {
			return ""
		}
	}
	for _, noise := range []string{"latest balancer error: ", `connection error: desc = "`, "transport: "} {
		if _, rest, ok := strings.Cut(text, noise); ok {
			text = rest
		}
	}
	return ": " + strings.TrimSuffix(strings.TrimPrefix(text, "Error while dialing: "), `"`)
}
