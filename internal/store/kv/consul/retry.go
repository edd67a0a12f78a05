package consul

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// request makes a request within the request timeout, and repeats it while it is unanswered or fails transiently, for
// example without a connection or a leader (kv.Hedge).
//
// lost reports that an attempt got no response, so that it may have been applied too.
func request[T any](
	ctx context.Context, b *Backend, access kv.Access, what string, do func(context.Context) (T, error),
) (T, bool, error) {
	value, lost, err := kv.Hedge(ctx, &b.hedger, access, func(ctx context.Context, a kv.Attempt) (T, error) {
		if a.Repeated {
			b.http.CloseIdleConnections() // they may be dead too
		}
		return do(ctx)
	})
	if unanswered, ok := errors.AsType[*kv.UnansweredError](err); ok {
		return value, lost, b.timeoutError(what, unanswered)
	}
	if err != nil {
		return value, lost, fmt.Errorf("consul: %s: %w", what, withAdvice(err))
	}
	return value, lost, nil
}

// classify is the Classify function of a kv.Hedger.
func classify(err error) kv.Failure {
	switch {
	case errors.As(err, new(*refusal)):
		return kv.Refused
	case !isRetryable(err):
		return kv.Permanent
	case neverApplied(err):
		return kv.NotApplied
	}
	return kv.MaybeApplied
}

// isRetryable reports whether another attempt may succeed.
func isRetryable(err error) bool {
	var status *statusError
	switch {
	case errors.As(err, &status):
		// Consul reports a missing leader and an invalid TTL with the same status.
		transient := status.code >= 500 || status.code == http.StatusTooManyRequests
		return transient && !strings.Contains(status.text, shortTTL)
	case errors.Is(err, errLockDelay):
		return true
	case errors.As(err, new(*tokenError)):
		return false
	case errors.As(err, new(*tls.CertificateVerificationError)), tlsAlert(err):
		return false
	}
	return true // no connection, or one that broke
}

// neverApplied reports whether the request has certainly had no effect.
func neverApplied(err error) bool {
	if status, ok := errors.AsType[*statusError](err); ok {
		return status.code == http.StatusTooManyRequests || strings.Contains(status.text, "No cluster leader")
	}
	var op *net.OpError
	return errors.Is(err, errLockDelay) || (errors.As(err, &op) && op.Op == "dial")
}

// tlsAlert reports whether the server has aborted the handshake, as it does if the client's certificate is missing or
// invalid.
func tlsAlert(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// withAdvice adds what the operator should check to an error.
func withAdvice(err error) error {
	var status *statusError
	switch {
	case errors.As(err, &status) && status.code == http.StatusForbidden:
		return fmt.Errorf("%s; the token is given by --store-token-file or %s",
			strings.TrimSpace(status.text), api.HTTPTokenEnvName)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("the certificate of Consul is not trusted; check --store-ca-file: %w", err)
	case tlsAlert(err):
		return fmt.Errorf("the client's certificate was rejected; check --store-cert-file and --store-key: %w", err)
	}
	return err
}

// timeoutError returns the error of a request that got no answer. It unwraps to
// context.DeadlineExceeded.
func (b *Backend) timeoutError(what string, unanswered *kv.UnansweredError) error {
	text := ""
	if unanswered.Cause != nil {
		text = ": " + shortReason(unanswered.Cause)
	}

	const format = "consul %s does not answer within %s%s; check --store-endpoints and that Consul has a leader (%s)"
	return &kv.TimeoutError{Text: fmt.Sprintf(format, b.endpoint, unanswered.After, text, what)}
}

// shortReason returns the cause without the URL of the request.
func shortReason(cause error) string {
	if op, ok := errors.AsType[*net.OpError](cause); ok {
		return op.Error()
	}
	if status, ok := errors.AsType[*statusError](cause); ok {
		return status.Error()
	}
	return cause.Error()
}
