package proxy

import (
	"context"
	"errors"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// A renewal of the key is recent for its TTL/recentRenewalDivisor. By default that is just below proxyCheckInterval.
const recentRenewalDivisor = 7

// errSuperseded means that a delayed earlier write may have replaced the info that was just published. No such write
// can be applied any more, so publishing once more suffices.
var errSuperseded = errors.New("the info must be published again")

// publisher writes the ProxyInfo, so that a late write never announces a shorter lease than the proxy
// has (protocol.md L1).
//
// A write may be applied after later ones (C7), and a proxy isn't allowed to read its key, so it can't
// compare revisions. Instead, the infos that announce a short lease are written under a store.Heartbeat of their
// own. The publisher revokes that heartbeat, which makes its pending writes fail, before the proxy takes a longer
// lease. A publisher is not safe for concurrent use.
type publisher struct {
	client    *store.Client
	heartbeat *store.Heartbeat
	// shortTTL is the TTL of heartbeat if that may have announced a short lease, and otherwise 0.
	shortTTL time.Duration
	retired  []*store.Heartbeat
	// renewedAt is no later than the request that last renewed heartbeat. It is 0 if the next check must renew it.
	renewedAt mono.Time
}

func newPublisher(client *store.Client) *publisher {
	return &publisher{client: client, heartbeat: client.NewHeartbeat()}
}

// renew makes the key last for ttl from renewedAt. short says whether the next info announces a short lease. Nothing
// renews the key in the background, because the key of a stuck proxy must expire (protocol.md P6).
//
// A recent renewal suffices for a short lease, which spares the checks in a change of master one of their two calls.
func (p *publisher) renew(ctx context.Context, ttl time.Duration, short bool, now mono.Time) error {
	isRecent := !p.renewedAt.IsZero() && now.Sub(p.renewedAt) < ttl/recentRenewalDivisor
	if short && p.shortTTL == ttl && isRecent {
		return nil
	}

	p.renewedAt = 0
	var shortTTL time.Duration
	if short {
		shortTTL = ttl
	}
	if p.shortTTL != 0 && p.shortTTL != shortTTL {
		p.retired = append(p.retired, p.heartbeat)
		p.heartbeat = p.client.NewHeartbeat()
	}
	p.shortTTL = shortTTL
	if err := p.heartbeat.Renew(ctx, ttl); err != nil {
		return err
	}
	p.renewedAt = now
	return nil
}

// publish writes info if the cluster data has that revision. It returns errSuperseded if the caller
// must publish again, and the errors of store.Heartbeat.PublishProxy.
func (p *publisher) publish(ctx context.Context, info cluster.ProxyInfo, revision int64) error {
	// The write precedes the revocations, which would otherwise delete the key.
	err := p.heartbeat.PublishProxy(ctx, info, revision)
	if errors.Is(err, store.ErrLeaseLost) {
		p.renewedAt = 0
	}
	if err != nil || !p.mustRepeat() {
		return err
	}

	for _, heartbeat := range p.retired {
		if err := heartbeat.Revoke(ctx); err != nil {
			return err
		}
	}
	p.retired = nil
	return errSuperseded
}

// mustRepeat reports whether the next publish can at best return errSuperseded.
func (p *publisher) mustRepeat() bool { return len(p.retired) > 0 }

// revoke deletes the info.
func (p *publisher) revoke(ctx context.Context) error { return p.heartbeat.Revoke(ctx) }
