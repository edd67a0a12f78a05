package proxy

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

// clientPollInterval is how often a proxy that is shutting down counts its clients.
const clientPollInterval = 50 * time.Millisecond

// awaitLastClient makes the proxy unready and closes its ports. It returns when the last client has gone, after
// ShutdownTimeout, or when ctx ends. Checks and fences continue meanwhile.
func (p *Proxy) awaitLastClient(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.ShutdownTimeout)
	defer cancel()

	p.locked(func() {
		p.shuttingDown = true
		p.opts.Health.SetWaiting("shutting down")
		p.closePorts()
	})
	p.log.Info("shutting down when the last client has disconnected",
		zap.Int("clients", p.relay.Stats().Clients), zap.Duration("timeout", p.opts.ShutdownTimeout))
	for p.relay.Stats().Clients > 0 && ctx.Err() == nil {
		mono.Sleep(ctx, clientPollInterval)
	}
}

// shutDown fences before it withdraws, because neither the sentinel nor the keepers wait for a
// withdrawn proxy. The held clients are rejected last, which can take a second. All loops must have ended.
func (p *Proxy) shutDown() {
	p.closePorts()
	p.relay.Fence()
	p.lease.End()

	p.checker.withdraw(context.Background())

	for _, l := range p.ports() {
		l.wait()
	}
	p.relay.Close()
	p.expectServer(server{})
}
