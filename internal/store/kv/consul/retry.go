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

	"stolon/internal/mono"
	"stolon/internal/store/kv"

	"github.com/hashicorp/consul/api"
)

// retryPause lies between two attempts of a request.
const retryPause = 100 * time.Millisecond

// requestWithRetries does one request within the request timeout. It tries again when
// an attempt failed for a reason that may have gone by then: no connection, or no
// leader. Each attempt gets half of the time that is left, and at least a tenth of the
// whole, as a connection that died unnoticed answers nothing and the next attempt opens
// a new one.
//
// lost reports whether an earlier attempt ended without an answer, so that it may have
// been carried out as well.
func (b *Backend) requestWithRetries(ctx context.Context, what string, do func(context.Context) error) (lost bool, err error) {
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
			b.interruptWaiting()
			b.http.CloseIdleConnections() // they may lead nowhere either
		}
		if last == nil || !errors.Is(err, context.DeadlineExceeded) {
			last = err // the end of the time is less telling than what came before
		}
		lost = lost || !neverDone(err)
		mono.Sleep(ctx, retryPause)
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
		// Consul tells a missing leader and a wrong request by the same status.
		return (status.code >= 500 || status.code == http.StatusTooManyRequests) && !strings.Contains(status.text, shortTTL)
	case errors.Is(err, errLockDelay):
		return true
	case errors.As(err, new(*refusal)), errors.As(err, new(*tokenError)), errors.As(err, new(*tls.CertificateVerificationError)), tlsAlert(err):
		return false
	}
	return true // no connection, or one that broke
}

// neverDone reports whether the request surely had no effect.
func neverDone(err error) bool {
	var status *statusError
	if errors.As(err, &status) {
		return status.code == http.StatusTooManyRequests || strings.Contains(status.text, "No cluster leader")
	}
	var op *net.OpError
	return errors.Is(err, errLockDelay) || errors.As(err, &op) && op.Op == "dial"
}

// tlsAlert reports whether the other side ended the handshake, as it does with
// a client that has no certificate or the wrong one.
func tlsAlert(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// withAdvice adds to the error what the operator should look at.
func withAdvice(err error) error {
	var status *statusError
	switch {
	case errors.As(err, &status) && status.code == http.StatusForbidden:
		return fmt.Errorf("%s; the token is given by --store-token-file or %s", strings.TrimSpace(status.text), api.HTTPTokenEnvName)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("the certificate of Consul is not trusted; check --store-ca-file: %w", err)
	case tlsAlert(err):
		return fmt.Errorf("Consul refuses the client's certificate; check --store-cert-file and --store-key: %w", err) // a name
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
	return &kv.NoAnswerError{Text: fmt.Sprintf("consul %s does not answer within %s%s; check --store-endpoints and that Consul has a leader (%s)",
		b.endpoint, max(after.Round(100*time.Millisecond), 100*time.Millisecond), text, what)}
}

// shortReason returns the helpful part of the cause, without the URL of the request.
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
