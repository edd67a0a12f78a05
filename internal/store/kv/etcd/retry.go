package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"stolon/internal/store/kv"
)

// A call is one call of etcd's API through the client of an endpoint.
type call[T any] func(context.Context, *clientv3.Client) (T, error)

// request makes a request within the request timeout, through as many endpoints as it takes (kv.Hedge).
//
// lost reports that an attempt got no response, so that it may have been applied too.
func request[T any](ctx context.Context, b *Backend, access kv.Access, what string, do call[T]) (T, bool, error) {
	var tlsFailures atomic.Int64 // consecutive
	value, lost, err := kv.Hedge(ctx, &b.hedger, access, func(ctx context.Context, a kv.Attempt) (value T, err error) {
		// The connection may be dead although the endpoint, which may be a load balancer, works.
		end := b.conns[a.Endpoint].supervise(b.timeout)
		defer func() { end(err == nil) }()

		client := b.clients[a.Endpoint]
		err = b.login.requestWithToken(ctx, a.Endpoint, client, func(ctx context.Context) (err error) {
			value, err = do(ctx, client)
			return err
		})
		if tlsAdvice(err) == "" {
			tlsFailures.Store(0)
		} else if tlsFailures.Add(1) == int64(len(b.clients)) {
			return value, &tlsError{err}
		}
		return value, err
	})

	if unanswered, ok := errors.AsType[*kv.UnansweredError](err); ok {
		return value, lost, b.timeoutError(what, unanswered)
	}
	if _, ok := errors.AsType[*tlsError](err); ok {
		endpoints := strings.Join(b.endpoints, ",")
		return value, lost, fmt.Errorf("etcd %s: %s: check %s%s", endpoints, what, tlsAdvice(err), dialReason(err))
	}
	if err != nil {
		return value, lost, fmt.Errorf("etcd: %s: %w", what, withAdvice(err))
	}
	return value, lost, nil
}

// A tlsError reports that TLS has failed with every endpoint.
type tlsError struct{ error }

func (e *tlsError) Unwrap() error { return e.error }

// classify is the Classify function of a kv.Hedger.
func classify(err error) kv.Failure {
	switch {
	case errors.Is(err, kv.ErrConflict), errors.Is(err, rpctypes.ErrLeaseNotFound):
		return kv.Refused
	case endpointCannotServe(err):
		return kv.NotApplied
	case errors.As(err, new(*tlsError)), !isRetryable(err):
		return kv.Permanent
	case neverSent(err):
		return kv.NotApplied
	}
	return kv.MaybeApplied
}

// endpointCannotServe reports whether the endpoint has refused the request for a reason of its own, which the others
// need not share: it is a learner, lacks a capability, or is no etcd.
func endpointCannotServe(err error) bool {
	err = rpctypes.Error(err)
	isLearner := errors.Is(err, rpctypes.Error(rpctypes.ErrGRPCNotSupportedForLearner))
	return isLearner || errors.Is(err, rpctypes.ErrNotCapable) || code(err) == codes.Unimplemented
}

// isRetryable reports whether another attempt may succeed: there was no connection, no response or no leader, or the
// server is overloaded.
func isRetryable(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return true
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
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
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
		return fmt.Errorf("%w: the user lacks a permission on the keys below --store-prefix "+
			"(see doc/operations/store.md)", err)
	case !errors.As(err, new(rpctypes.EtcdError)) && status.Code(err) != codes.Unknown:
		return errors.New(status.Convert(err).Message())
	}
	return err
}

// timeoutError returns the error of a request that got no answer. It unwraps to
// context.DeadlineExceeded.
func (b *Backend) timeoutError(what string, unanswered *kv.UnansweredError) error {
	cause := cmp.Or(unanswered.Cause, context.DeadlineExceeded)
	advice := cmp.Or(tlsAdvice(cause), "--store-endpoints and that etcd has a quorum")
	// With TLS 1.3, etcd rejects a certificate after the client's handshake, and the next write may fail before the alert
	// is read. A server that stops looks the same, so unlike the alert this ends no request.
	if strings.HasPrefix(b.endpoints[0], "https:") && strings.HasSuffix(dialReason(cause), "write: broken pipe") {
		advice = "--store-cert-file and --store-key, " + advice
	}
	return &kv.TimeoutError{Text: fmt.Sprintf("etcd %s does not answer within %s%s; check %s (%s)",
		strings.Join(b.endpoints, ","), unanswered.After, dialReason(cause), advice, what)}
}

// tlsAdvice returns what to check when TLS failed, and "" for any other error. gRPC
// passes TLS errors on as text only.
func tlsAdvice(err error) string {
	if err == nil {
		return ""
	}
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
