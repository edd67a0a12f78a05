package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"stolon/internal/mono"
	"stolon/internal/store/kv"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// longestAttempt is how long an endpoint may take while there are others
	// to ask: a stopped member must not cost a session its TTL.
	longestAttempt = time.Second
	// retryPause lies between two rounds through the endpoints.
	retryPause = 100 * time.Millisecond
)

// requestWithRetries does one request within the request timeout. It begins with the
// endpoint in use, and goes on to the next one when an attempt failed for a reason that
// another endpoint may not have. In the first round each endpoint gets a short time
// only, in later ones half of what is left: while the others elect a leader they refuse
// at once, and a stopped member that is asked again must not use up the time in which
// they could answer.
//
// lost reports whether an earlier attempt ended without an answer, so that it may have
// been carried out as well.
func (b *Backend) requestWithRetries(ctx context.Context, what string, do func(context.Context, *clientv3.Client) error) (lost bool, err error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return false, fmt.Errorf("etcd: %s: %w", what, err)
	}
	var last error
	refusals := 0 // of certificates, in a row
	for n := 0; ; n++ {
		i := b.current.Load()
		err := b.requestOnce(ctx, n, i, do)
		if err == nil {
			return lost, nil
		}
		if !isRetryable(err) {
			return lost, fmt.Errorf("etcd: %s: %w", what, withAdvice(err))
		}
		if wrong := tlsAdvice(err); wrong == "" {
			refusals = 0
		} else if refusals++; refusals == len(b.clients) { // so say all
			return lost, fmt.Errorf("etcd %s: %s: check %s%s", strings.Join(b.endpoints, ","), what, wrong, dialReason(err))
		}
		if ctx.Err() == nil || last == nil {
			last = err // the end of the time is less telling than what came before
		}
		lost = lost || !neverSent(err)
		if ctx.Err() == nil {
			b.moveToNextEndpoint(i)
			if (n+1)%len(b.clients) == 0 {
				mono.Sleep(ctx, retryPause)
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

// requestOnce sends the request to one endpoint. When nothing at all comes back it
// closes the connection, which moves the watches on it too and makes the next request
// open a new one: the old connection may lead nowhere, while the endpoint, perhaps one
// address for several members, is fine.
func (b *Backend) requestOnce(ctx context.Context, n int, member int64, do func(context.Context, *clientv3.Client) error) error {
	began, heard, shortest := time.Now(), b.conns[member].received(), b.timeout/10
	hangUp := func() {
		if time.Since(began) >= shortest {
			b.conns[member].closeIfSilent(heard)
		}
	}
	if end, ok := ctx.Deadline(); ok && len(b.clients) == 1 {
		// There is no other endpoint to ask, so this one has all the time as long as it lives.
		defer time.AfterFunc(max(time.Until(end)/2, shortest), hangUp).Stop()
	}
	if len(b.clients) > 1 {
		limit := min(longestAttempt, b.timeout/time.Duration(len(b.clients)))
		if end, ok := ctx.Deadline(); ok && n >= len(b.clients) {
			limit = max(time.Until(end)/2, retryPause)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	err := b.login.requestWithToken(ctx, member, b.clients[member], do)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		hangUp()
	}
	return err
}

// moveToNextEndpoint makes the endpoint after i the one in use, unless another
// goroutine has done so.
func (b *Backend) moveToNextEndpoint(i int64) {
	b.current.CompareAndSwap(i, (i+1)%int64(len(b.clients)))
}

// isRetryable reports whether another attempt may succeed: there was no connection, no
// answer, no leader, or an overloaded server. Anything else is etcd's answer.
func isRetryable(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return true // of the attempt or of the call, which the caller looks at
	}
	switch code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.Internal:
		return true
	case codes.Unknown:
		// A connection that broke, unless it is a server's own words.
		return !errors.As(err, new(rpctypes.EtcdError))
	case codes.ResourceExhausted:
		return errors.Is(err, rpctypes.ErrTooManyRequests)
	}
	return false
}

// neverSent reports whether the request surely has not reached etcd.
func neverSent(err error) bool {
	if errors.As(err, new(*notSentError)) {
		return true
	}
	text := err.Error()
	return code(err) == codes.Unavailable &&
		(strings.Contains(text, "transport: Error while dialing") || strings.Contains(text, "transport: authentication handshake failed") ||
			strings.Contains(text, "error reading server preface"))
}

func code(err error) codes.Code {
	var e rpctypes.EtcdError
	if errors.As(err, &e) {
		return e.Code()
	}
	return status.Code(err)
}

// withAdvice adds to the error what the operator should look at. gRPC's own errors lose
// their codes.
func withAdvice(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrRequestTooLarge), code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max"):
		return errors.New("this is more than etcd takes in one request: 1.5 MiB, or what its --max-request-bytes says")
	case errors.Is(err, rpctypes.ErrNoSpace):
		return fmt.Errorf("%w: etcd takes no writes until it is compacted and defragmented and the alarm is off (etcdctl alarm disarm)", err)
	case errors.Is(err, rpctypes.ErrUserEmpty):
		return fmt.Errorf("%w: it lets in users only; give --store-username and --store-password-file", err)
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
	return &kv.NoAnswerError{
		Text: fmt.Sprintf("etcd %s does not answer within %s%s; check %s (%s)",
			strings.Join(b.endpoints, ","), max(after.Round(100*time.Millisecond), 100*time.Millisecond), dialReason(cause), adviceFor(cause), what),
	}
}

// adviceFor returns what the operator should check.
func adviceFor(cause error) string {
	if wrong := tlsAdvice(cause); wrong != "" {
		return wrong
	}
	return "--store-endpoints and that etcd has a quorum"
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

// dialReason returns the helpful part of the cause: what the dial reported.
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
