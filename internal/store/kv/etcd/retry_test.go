package etcd

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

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
