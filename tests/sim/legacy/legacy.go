// Package legacy models the keeper, sentinel and proxy of stolon 0.17, as far as other processes
// can observe them.
//
// They poll instead of watching, know only their own fields, write without conditions, answer no
// pings and don't announce their shutdown. Their known bugs are modeled on purpose.
package legacy

import (
	"context"
	"strconv"
	"time"

	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/sim/world"
)

// defaultInterval is the polling interval until a process has read the spec.
const defaultInterval = 5 * time.Second

// Run starts the model for a process. It is the value of world.Options.RunLegacy.
func Run(p *world.Process) {
	d := daemon{p: p, store: p.World.Store.Client.With(p.StoreBackend()), backend: p.StoreBackend()}
	switch p.Kind {
	case world.Keeper:
		p.Run(newKeeper(d).run)
	case world.Sentinel:
		p.Run((&sentinel{daemon: d}).run)
	default:
		p.Run(newProxy(d).run)
	}
}

// daemon is what the three models have in common.
type daemon struct {
	p         *world.Process
	store     *store.Client
	backend   kv.Backend
	infoCount int
}

// newInfoUID returns the UID of the next publication.
func (d *daemon) newInfoUID() string {
	d.infoCount++
	return d.p.ID + "/" + strconv.Itoa(d.infoCount)
}

// publish writes a key unconditionally, with a new lease.
func (d *daemon) publish(ctx context.Context, key string, value any, ttl time.Duration) error {
	lease, err := d.backend.Grant(ctx, max(ttl, 20*time.Second))
	if err != nil {
		return err
	}
	_, err = d.backend.Commit(ctx, nil, []kv.Op{{Key: key, Value: store.Encode(value), Lease: lease}})
	return err
}

// loop calls f until the context ends. f returns how long to sleep before the next call.
func (d *daemon) loop(ctx context.Context, f func(context.Context) time.Duration) {
	for ctx.Err() == nil && d.p.Schedule() == nil {
		if d.p.Sleep(ctx, f(ctx)) != nil {
			return
		}
	}
}

// debug prints an error that 0.17 would log before it tries again.
func (d *daemon) debug(err error) {
	if err != nil {
		d.p.World.Trace.Debugf("%s: %v", d.p.ID, err)
	}
}
