package proxy

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

// drainPollInterval is how often a draining proxy counts its clients.
const drainPollInterval = 50 * time.Millisecond

// drain makes the proxy unready and closes its ports. It returns when the last client has gone, after
// DrainTimeout, or when ctx ends. Checks and fences continue meanwhile.
func (p *Proxy) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.DrainTimeout)
	defer cancel()

	p.locked(func() {
		p.draining = true
		p.opts.Health.SetWaiting("draining")
		p.closePorts()
	})
	p.log.Info("draining", zap.Int("clients", p.relay.Stats().Clients), zap.Duration("timeout", p.opts.DrainTimeout))
	for p.relay.Stats().Clients > 0 && ctx.Err() == nil {
		mono.Sleep(ctx, drainPollInterval)
	}
}
