package etcd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// members returns endpoints of which the first hangs, and the others fail until their election has ended.
func members(n int, elected time.Duration) (*Backend, func(context.Context, *clientv3.Client) error) {
	b := &Backend{timeout: 5 * time.Second, conns: make([]trackedConn, n)}
	for range n {
		b.clients = append(b.clients, new(clientv3.Client))
	}
	start := time.Now()
	return b, func(ctx context.Context, c *clientv3.Client) error {
		switch {
		case c == b.clients[0]:
			<-ctx.Done()
			return ctx.Err()
		case time.Since(start) < elected:
			return status.Error(codes.Unavailable, "etcdserver: no leader")
		}
		return nil
	}
}

// The frozen former leader is tried again during the election. That must leave time for the others to respond.
func TestHungMemberLeavesTimeForOthers(t *testing.T) {
	for _, elected := range []time.Duration{0, 1500 * time.Millisecond, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			b, do := members(3, elected)
			start := time.Now()
			if _, err := b.requestWithRetries(t.Context(), "get a", do); err != nil {
				t.Errorf("elected after %s: %v", elected, err)
			}
			if took, most := time.Since(start), elected+2*time.Second; took > most {
				t.Errorf("elected after %s: the call took %s, more than %s", elected, took, most)
			}
		})
	}
}

// If no member responds, the call ends at its timeout, without a busy loop.
func TestRequestEndsAtTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, do := members(3, time.Hour)
		asked, start := 0, time.Now()
		_, err := b.requestWithRetries(t.Context(), "get a", func(ctx context.Context, c *clientv3.Client) error {
			asked++
			return do(ctx, c)
		})
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > b.timeout+time.Millisecond {
			t.Errorf("attempts = %v after %s, want the deadline after %s", err, time.Since(start), b.timeout)
		}
		if most := 60; asked > most {
			t.Errorf("asked %d times, more than %d", asked, most)
		}
	})
}

func TestErrorsHaveAdviceAndNoGRPCCodes(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want string
	}{
		{
			status.Error(codes.ResourceExhausted, "trying to send message larger than max (3000000 vs. 2097152)"),
			"exceeds etcd's limit",
		},
		{rpctypes.ErrRequestTooLarge, "--max-request-bytes"},
		{rpctypes.ErrNoSpace, "etcdctl alarm disarm"},
		{status.Error(codes.Unimplemented, "unknown service"), "unknown service"},
	} {
		if got := withAdvice(
			tt.err,
		).Error(); !strings.Contains(got, tt.want) || strings.Contains(got, "desc = ") ||
			strings.Contains(got, "code = ") {
			t.Errorf("withAdvice(%v) = %q, want %q without codes", tt.err, got, tt.want)
		}
	}
}
