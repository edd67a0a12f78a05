package keeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
)

// leavePatience is how long a keeper waits, before it stops or restarts its standby, until no
// commit waits for that any more.
const leavePatience = 3 * time.Second

// leaveFirst asks that the master no longer waits for this keeper's standby, and
// waits until that is so: a standby that is stopped while it is waited for holds
// up every write. If that takes too long, the keeper stops it all the same. ask records that it
// asks.
func (p *parts) leaveFirst(ctx context.Context, ask func(*shared)) {
	s := p.snapshot()
	db := s.DB()
	if db == nil || !reconcile.Awaited(s.Data, db.UID) {
		return
	}
	if !reconcile.Replaceable(s.Data, db.UID) {
		p.log.Warn("stopping a synchronous standby that no other one can replace: writes wait until it is back", zap.String("db", db.UID))
		return
	}
	patience, cancel := context.WithTimeout(ctx, leavePatience)
	defer cancel()
	p.log.Info("waiting until the master no longer waits for this standby", zap.String("db", db.UID), zap.Duration("atMost", leavePatience))
	p.updateShared(ask)
	p.news.Notify()
	for ch := range p.opts.Store.Watch(patience, p.opts.Store.ClusterDataKey()) {
		for _, kv := range ch.Puts {
			if cd, err := p.opts.Store.Usable(kv.Value); err == nil && cd != nil && !reconcile.Awaited(cd, db.UID) {
				return
			}
		}
	}
	if ctx.Err() != nil {
		return
	}
	p.log.Warn("the master still waits for this standby, stopping all the same: writes wait until it is back or replaced", zap.String("db", db.UID))
}
