package consul

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// requestWithRetries makes a request within the request timeout, and repeats it after a transient error such as a
// missing connection or leader. Each attempt gets half of the remaining time, and at least a tenth of the timeout,
// because a dead connection never responds and the next attempt opens a new one.
//
// lost reports that an earlier attempt got no response, so that it may have been applied too.
func (b *Backend) requestWithRetries(
	ctx context.Context,
	what string,
	do func(context.Context) error,
) (lost bool, err error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()

	var last error
	for {
		if errors.Is(ctx.Err(), context.Canceled) {
			return lost, fmt.Errorf("consul: %s: %w", what, context.Canceled)
		}
		end, _ := ctx.Deadline()
		attempt, cancel := context.WithTimeout(ctx, max(time.Until(end)/2, b.timeout/10))
		err := do(attempt)
		cancel()
		if err == nil {
			return lost, nil
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return lost, fmt.Errorf("consul: %s: %w", what, context.Canceled)
		}
		if !isRetryable(err) {
			return lost, fmt.Errorf("consul: %s: %w", what, withAdvice(err))
		}

		if !errors.As(err, new(*statusError)) {
			b.blockingQueries.Interrupt()
			b.http.CloseIdleConnections() // they may be dead too
		}
		if last == nil || !errors.Is(err, context.DeadlineExceeded) {
			last = err // a timeout is less informative than an earlier error
		}
		lost = lost || !neverApplied(err)
		mono.Sleep(ctx, kv.RetryInterval)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return lost, b.timeoutError(what, time.Since(start), last)
		}
	}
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
	case errors.As(err, new(*refusal)), errors.As(err, new(*tokenError)):
		return false
	case errors.As(err, new(*tls.CertificateVerificationError)), tlsAlert(err):
		return false
	}
	return true // no connection, or one that broke
}

// neverApplied reports whether the request has certainly had no effect.
func neverApplied(err error) bool {
	var status *statusError
	if errors.As(err, &status) {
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
func (b *Backend) timeoutError(what string, after time.Duration, cause error) error {
	text := ""
	if !errors.Is(cause, context.DeadlineExceeded) {
		text = ": " + shortReason(cause)
	}

	const format = "consul %s does not answer within %s%s; check --store-endpoints and that Consul has a leader (%s)"
	after = kv.RoundElapsed(after)
	return &kv.TimeoutError{Text: fmt.Sprintf(format, b.endpoint, after, text, what)}
}

// shortReason returns the cause without the URL of the request.
func shortReason(cause error) string {
	var op *net.OpError
	if errors.As(cause, &op) {
		return op.Error()
	}
	var status *statusError
	if errors.As(cause, &status) {
		return status.Error()
	}
	return cause.Error()
}
