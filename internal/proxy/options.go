package proxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/proxy/relay"
	"stolon/internal/store"
)

// Options configure a Proxy.
type Options struct {
	UID     string          // different at each start
	Program cluster.Program // published in the ProxyInfo
	// Dependencies watches the proxy's certificates and the store's members, whose state is published in the ProxyInfo.
	// It may be nil.
	Dependencies *health.DependencyWatcher

	ListenAddress string
	Port          string
	StopListening bool                // close the listener when the lease was not renewed within proxyTimeout
	KeepAlive     net.KeepAliveConfig // for client connections
	HoldTimeout   time.Duration       // how long clients wait for a master; 0 disables holding
	EventLoops    int                 // see relay.Options

	Replicas ReplicaOptions
	// Access limits the clients. Its MaxClients defaults to what the limit of open files allows, and can't exceed that.
	Access          relay.AccessPolicy
	LogConnections  bool
	ShutdownTimeout time.Duration // how long clients may stay once the context of Run has ended
	Hooks           Hooks

	// Listen, Dial and Resolve default to those of package net. Resolve returns all addresses of
	// a host, the preferred one first.
	Listen  func(ctx context.Context, address string) (net.Listener, error)
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Resolve func(ctx context.Context, host string) ([]string, error)
	// DialPeer connects to a keeper's peer port. The default is peer.DialTLS.
	DialPeer peer.DialFunc

	Store *store.Client
	// StoreTimeout bounds each store call, including its retries.
	StoreTimeout time.Duration

	Clock   mono.Clock
	NewUID  func() string
	Log     *zap.Logger
	Metrics prometheus.Registerer // optional
	Health  *health.Health        // optional
}

func (o *Options) validate() error {
	switch {
	case o.UID == "":
		return errors.New("proxy: UID is required")
	case o.Store == nil || o.Log == nil:
		return errors.New("proxy: Store and Log are required")
	case o.Clock == nil || o.NewUID == nil:
		return errors.New("proxy: Clock and NewUID are required")
	case o.StoreTimeout <= 0:
		return errors.New("proxy: StoreTimeout must be positive")
	case o.HoldTimeout < 0:
		return errors.New("proxy: HoldTimeout must not be negative")
	}
	return nil
}

// accessPolicy returns Access with the defaults that don't depend on the cluster.
func (o *Options) accessPolicy() relay.AccessPolicy {
	policy := o.Access
	if limit := maxClients(); limit > 0 {
		if policy.MaxClients > limit {
			o.Log.Warn("the limit of open files allows fewer clients than --max-connections", zap.Int("clients", limit))
		}
		policy.MaxClients = min(cmp.Or(policy.MaxClients, limit), limit)
	}
	return policy
}

func (o *Options) setDefaults() {
	if o.Listen == nil {
		o.Listen = listenTCP
	}
	if o.Dial == nil {
		o.Dial = dialTCP
	}
	if o.DialPeer == nil {
		o.DialPeer = peer.DialTLS
	}
	if o.Resolve == nil {
		o.Resolve = lookupHost
	}
}
