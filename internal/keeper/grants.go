package keeper

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/grant"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// grantor answers the proxies' requests for grants, and keeps the steps from making the instance the master while
// a proxy may forward to another one (protocol.md L4 and L5). An answer needs only memory, so it doesn't depend on
// PostgreSQL, the store or a step. It is safe for concurrent use.
type grantor struct {
	store     *store.Client
	clock     mono.Clock
	log       *zap.Logger
	snapshots snapshot.Source

	viewChanged mono.Signal // wakes run
	released    mono.Signal // wakes AwaitRelease

	// mu orders each answer before or after the decision to become the master.
	mu             sync.Mutex
	ledger         grant.Ledger
	former         grant.FormerProxies
	becomingMaster bool
}

// newGrantor returns the grantor of a process that is starting.
func newGrantor(o Options, snapshots snapshot.Source) *grantor {
	g := &grantor{
		store: o.Store, clock: o.Clock, log: o.Log, snapshots: snapshots,
		viewChanged: mono.NewSignal(), released: mono.NewSignal(),
	}
	if snapshots.Stored().Keeper.ClusterUID != "" { // otherwise no earlier process has had cluster data to grant by
		g.RecordAnonymous()
	}
	return g
}

// answer is the peer.Handler.
func (g *grantor) answer(request cluster.GrantRequest) cluster.GrantResponse {
	g.mu.Lock()
	defer g.mu.Unlock()

	s := g.snapshots.Load()
	k := grant.Keeper{UID: s.Cluster.KeeperUID, BootUUID: s.Cluster.BootUUID}
	k.Primary = g.becomingMaster || s.HasPrimaryData()
	k.UsersLockedOut = s.State.UsersLockedOut && s.MasterDB() != nil
	if !s.Cluster.Absent {
		k.Data = s.Cluster.Data
	}
	withheld := k.Check(request)
	response := cluster.GrantResponse{Granted: withheld == "", WhyWithheld: string(withheld)}
	if response.Granted {
		now, reading := g.clock(), masterReading(s)
		g.ledger.Record(request, now)
		g.former.Observe(k.Data.Proxy, &g.ledger, reading, now)
		g.former.RecordGrant(k.Data.Proxy, request.Proxy, now)
		if reading.DB == request.Master {
			response.Position = reading.Position
			response.PositionAge = now.Sub(reading.At)
		}
	}

	observed := s.Instance
	response.RunsMaster = observed.Running && observed.DBUID == request.Master && s.Stored.DB.Holds(observed.DBUID)
	response.ReadLeaseEnded = request.Master != "" && s.State.WithoutReadLease == request.Master
	return response
}

// masterReading returns the position in the last sample if the keeper runs the master, and otherwise the zero value.
func masterReading(s snapshot.Snapshot) grant.Reading {
	db, observed := s.MasterDB(), s.Instance
	if db == nil || observed.DBUID != db.UID || !observed.Queried || !observed.Recovered {
		return grant.Reading{}
	}
	return grant.Reading{DB: db.UID, Position: observed.Position, At: observed.Began}
}

// serviceEnd returns cluster.KeeperInfo.ServiceEnd.
func (g *grantor) serviceEnd() cluster.ServiceEnd {
	g.mu.Lock()
	defer g.mu.Unlock()

	s := g.snapshots.Load()
	if s.MasterDB() == nil || s.Cluster.Data.Proxy == nil {
		return cluster.ServiceEnd{}
	}
	return g.former.Observe(s.Cluster.Data.Proxy, &g.ledger, masterReading(s), g.clock())
}

// RecordAnonymous makes the keeper wait for one lease from now on; see grant.Ledger.RecordAnonymous.
func (g *grantor) RecordAnonymous() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledger.RecordAnonymous(g.clock())
}

// SetBecomingMaster refuses all grants for other masters while it is set.
func (g *grantor) SetBecomingMaster(becoming bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.becomingMaster = becoming
}

// Until returns when no proxy can have a lease any more, except for the DB with the UID exempt.
func (g *grantor) Until(exempt string) mono.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ledger.UntilExcept(exempt)
}

// ServingProxies returns grant.Ledger.ServingProxies.
func (g *grantor) ServingProxies() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ledger.ServingProxies(g.clock())
}

// releasableUntil returns grant.Ledger.ReleasableUntil.
func (g *grantor) releasableUntil() mono.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ledger.ReleasableUntil()
}

// AwaitRelease waits until the present grants have ended, except those for the DB with the UID exempt. It returns an
// error only if ctx ends first. Later grants are for this keeper's own DB (see SetBecomingMaster), and the proxies
// would renew them for ever.
func (g *grantor) AwaitRelease(ctx context.Context, exempt string) error {
	until := g.Until(exempt)
	g.log.Info("waiting for the proxies' leases to end before becoming the master",
		zap.Duration("timeout", g.clock.Until(until)))

	for until > g.clock() {
		if !g.released.Wait(ctx, g.clock.Until(until), nil) {
			return ctx.Err()
		}
		until = min(until, g.Until(exempt))
	}
	return nil
}

// run releases grants until ctx ends. It watches the proxies only from a fence on, which precedes every election.
func (g *grantor) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.viewChanged:
		}

		if cd := g.snapshots.Load().Cluster.Data; cd != nil && cd.IsFenced() {
			g.watchProxies(ctx)
		}
	}
}

// watchProxies returns when the present grants are released or have expired.
func (g *grantor) watchProxies(ctx context.Context) {
	until := g.releasableUntil()
	if until <= g.clock() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, g.clock.Until(until))
	defer cancel()

	watcher := g.store.NewWatcher(ctx)
	for change := range watcher.Changes() {
		watcher.Apply(change)
		if st := watcher.State(); st != nil && g.release(st.View) {
			return
		}
	}
}

// release applies what the proxies have published, and reports whether nothing is left to release.
func (g *grantor) release(view cluster.View) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.ledger.Release(view)
	g.released.Notify()
	return g.ledger.ReleasableUntil() <= g.clock()
}
