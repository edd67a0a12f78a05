package publish

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// answerPings answers the leading sentinel's pings to this process until ctx ends (doc/protocol.md K12).
func (p *Publisher) answerPings(ctx context.Context) {
	for event := range p.opts.Store.PingRecord(p.opts.UID).Watch(ctx) {
		ping := event.Value
		if ping == nil || ping.BootUUID != p.opts.BootUUID {
			continue
		}
		if err := p.pong(ctx, *ping); err != nil && ctx.Err() == nil {
			p.log.Logger.Warn("cannot answer a ping", zap.Error(err))
		}
	}
}

// pong republishes the last info with the ping's nonce. So it waits neither for PostgreSQL nor for a publication that
// hangs.
func (p *Publisher) pong(ctx context.Context, ping cluster.PingRequest) error {
	last := p.Last()
	if last.Revision == 0 || last.Info.Pong == ping.Nonce || last.Info.ClusterUID != ping.ClusterUID {
		return nil
	}
	info := last.Info
	info.Pong = ping.Nonce
	p.stamp(&info)

	revision, err := p.heartbeat.RepublishKeeper(ctx, info, last.Revision)
	if errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrOutcomeUnknown) {
		// Either a newer info was published, which is an answer too, or an attempt that hung has written this one.
		stored, err := p.opts.Cluster.Store().KeeperRecord(p.opts.UID).Get(ctx)
		if err != nil || stored.Value == nil || stored.Value.InfoUID != info.InfoUID {
			return err
		}
		revision = stored.Revision
	} else if err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.published.Revision < revision {
		p.published = Publication{Info: info, Revision: revision}
		p.revision = max(p.revision, revision)
	}
	return nil
}
