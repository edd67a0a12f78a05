package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/grpclog"

	"stolon/internal/store/kv"
)

// DefaultEndpoints is the default of --store-endpoints, as in 0.17.
const DefaultEndpoints = "http://127.0.0.1:2379"

// Config configures a Backend.
type Config struct {
	Endpoints string        // comma separated host:port, http:// or https:// URLs; "" is DefaultEndpoints
	Timeout   time.Duration // of one request
	TLS       kv.TLS
	User      string // "" is none
	Password  kv.Password
}

// A Backend is a client of one etcd cluster. It has a separate connection to each endpoint. Requests use the one that
// answered last, and watches use all of them.
type Backend struct {
	endpoints []string
	https     bool // the endpoints use TLS
	tls       kv.TLS
	clients   []*clientv3.Client // by endpoint; they connect when first used
	conns     []trackedConn      // by endpoint
	hedger    kv.Hedger
	login     *login        // nil without a user
	clusterID atomic.Uint64 // of the first response; see checkCluster
	timeout   time.Duration
	work      kv.Background
}

var _ kv.Backend = (*Backend)(nil)

// silenceGRPC keeps gRPC from writing to stderr; everything that matters is returned as an error. The setting is
// global.
var silenceGRPC = sync.OnceFunc(func() {
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
})

// Open returns a client. It checks the configuration and reads the files, but
// doesn't wait for etcd to answer.
func Open(c Config) (*Backend, error) {
	silenceGRPC()
	endpoints, https, err := kv.ParseEndpoints(cmp.Or(c.Endpoints, DefaultEndpoints))
	if err != nil {
		return nil, err
	}
	if c.Timeout <= 0 {
		return nil, fmt.Errorf("--store-timeout must be positive, not %s", c.Timeout)
	}
	login, err := newLogin(c.User, c.Password, len(endpoints))
	if err != nil {
		return nil, err
	}

	b := &Backend{
		endpoints: endpoints, https: https, tls: c.TLS, login: login, timeout: c.Timeout,
		conns: make([]trackedConn, len(endpoints)),
	}
	b.hedger = kv.Hedger{Endpoints: len(endpoints), Timeout: c.Timeout, Classify: classify}
	for i, e := range endpoints {
		client, err := b.newClient(e, grpc.WithContextDialer(b.conns[i].dial), b.withClusterCheck(i))
		if err != nil {
			return nil, errors.Join(err, b.Close())
		}
		b.clients = append(b.clients, client)
	}
	return b, nil
}

// withClusterCheck returns the option that passes each response of an endpoint to checkCluster.
func (b *Backend) withClusterCheck(endpoint int) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		if err := invoke(ctx, method, req, reply, cc, opts...); err != nil {
			return err
		}
		return b.checkCluster(endpoint, headerOf(method, reply))
	})
}

// failFast is an interceptor with which a refused connection fails the call, instead of being waited for.
func failFast(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	return invoke(ctx, method, req, reply, cc, append(opts, grpc.WaitForReady(false))...)
}

// newClient returns a client of one URL. It connects when it is first used. It must not be used for another URL,
// because it verifies the server's certificate against the host of this one.
func (b *Backend) newClient(url string, options ...grpc.DialOption) (*clientv3.Client, error) {
	tlsConfig, err := b.tls.Config(url)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(url, "https://") {
		tlsConfig = nil
	}

	// With this backoff, a store that comes back is found within a second.
	reconnect := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            []string{url},
		TLS:                  tlsConfig,
		DialKeepAliveTime:    10 * time.Second, // gRPC's minimum, to which it also raised 0.17's 1 s
		DialKeepAliveTimeout: b.timeout,
		MaxUnaryRetries:      1, // request does the retries
		Logger:               zap.NewNop(),
		DialOptions: append(options,
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: b.timeout}),
			grpc.WithChainUnaryInterceptor(failFast),
		),
	})
	if err != nil {
		return nil, fmt.Errorf("endpoint %s: %w", url, err)
	}
	return client, nil
}

// Close implements kv.Backend.
func (b *Backend) Close() error {
	b.work.Close()
	var errs []error
	for _, c := range b.clients {
		if err := c.Close(); err != nil && !errors.Is(err, context.Canceled) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
