package keeper

import (
	"context"
	"fmt"
	"net"

	"stolon/internal/event"
	"stolon/internal/keeper/catchup"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// election identifies one election of a DB.
type election struct {
	db         string
	generation int64
}

// catchUp fetches the WAL that other standbys have beyond the elected one's (doc/protocol.md K17).
// It reports whether it has changed the configuration of the instance.
func (c *converger) catchUp(ctx context.Context, in reconcile.Input, step reconcile.Promote) (reconfigured bool) {
	// The sentinel replaces a master that isn't a primary after convergenceTimeout.
	ctx, cancel := mono.WithTimeout(ctx, c.snapshot().Settings().ConvergenceTimeout.Duration/2)
	defer cancel()

	var peers []catchup.Peer
	for _, db := range step.Peers {
		peers = append(peers, catchup.Peer{
			Keeper: db.Spec.KeeperUID,
			Source: c.passwords.AsSuperuser(postgresql.Source{Host: db.Status.ListenAddress, Port: db.Status.Port}),
			StreamFrom: func(ctx context.Context) error {
				reconfigured = true
				return c.reload(ctx, true, in.FetchFrom(step.DB, db))
			},
		})
	}
	standby := catchup.Standby{
		Client:     c.opts.Client,
		Postmaster: c.opts.Postmaster,
		Address:    net.JoinHostPort(step.DB.Status.ListenAddress, step.DB.Status.Port),
		Clock:      c.opts.Clock,
		Log:        c.log,
	}
	for _, f := range standby.CatchUp(ctx, in.Seen.Position, peers) {
		c.noteEvent(event.FetchedWAL, fmt.Sprintf("%d bytes from %s, up to %s", uint64(f.To-f.From), f.Keeper, f.To))
	}
	return reconfigured
}
