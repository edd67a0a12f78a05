// Package keeper runs one PostgreSQL instance as the cluster data requires, and reports its state to the cluster.
//
// This package connects the keeper's components, and has what concerns the process as a whole: the claim of its UID
// (claim.go), the passwords (credentials.go), the proxies' grants (grants.go) and the shutdown (shutdown.go). Package
// reconcile decides on the steps, and package execute executes them. The loops that watch the instance beside the steps
// have packages of their own, and package report encodes their results.
//
// Start with Keeper.Run, and with Keeper.build, which lists the parts. No mutex is held across a call to PostgreSQL or
// the store.
package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/execute"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/report"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/netutil"
	"stolon/internal/peer"
)

// Keeper is one keeper process.
type Keeper struct {
	opts        Options
	uid         string
	dataDirID   string // see state.State.DataDirID
	log         *zap.Logger
	transitions *log.Transitions
	stored      *statefile.Store

	// These are the parts that the claim and the shutdown use. wiring.go builds all.
	reader    *clusterview.Reader
	monitor   *monitor.Monitor
	progress  *progress.Progress
	slots     *slots.Lister
	grantor   *grantor
	reporter  *report.Reporter
	publisher *clusterview.Publisher
	executor  *execute.Executor
	roleHook  *roleHook
	// loops run concurrently until their context ends.
	loops []func(context.Context)

	snapshots snapshot.Source
	claim     snapshot.Latest[uidClaim]
	shutdown  snapshot.Latest[snapshot.ShutdownPhase]

	claiming      *health.Loop // reports that the claim waits for another keeper
	claimLost     mono.Signal
	statusChanged mono.Signal // wakes the publisher
}

// New validates the options and loads the local state.
func New(o Options) (*Keeper, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.Dial == nil {
		o.Dial = netutil.Dial
	}

	stored, err := statefile.Open(o.Files)
	if err != nil {
		return nil, err
	}
	k := &Keeper{
		opts:          o,
		log:           o.Log,
		transitions:   log.NewTransitions(o.Log, o.Clock),
		stored:        stored,
		claiming:      o.Health.Loop("claim"),
		claimLost:     mono.NewSignal(),
		statusChanged: mono.NewSignal(),
	}
	if err := k.loadIdentity(); err != nil {
		return nil, err
	}
	if err := k.build(); err != nil {
		return nil, err
	}
	return k, nil
}

// loadIdentity sets the keeper's UID and the ID of its data directory. A configured UID is saved in a new data
// directory only after claimUID, because it may be another keeper's.
func (k *Keeper) loadIdentity() error {
	stored, configured := k.stored.State(), k.opts.UID
	if saved := stored.Keeper.UID; saved != "" && configured != "" && saved != configured {
		return fmt.Errorf("saved uid %q differs from configuration uid: %q; to keep this data, start it with --uid %[1]s, "+
			"and for a new keeper give it an empty --data-dir", saved, configured)
	}

	k.uid = cmp.Or(stored.Keeper.UID, configured)
	if k.uid == "" {
		k.uid = k.opts.NewUID()
		k.log.Info("uid generated", zap.String("uid", k.uid))
	}
	k.dataDirID = stored.DataDirID
	if k.dataDirID == "" {
		k.dataDirID = k.opts.NewUID()
	}

	if stored.Keeper.UID == "" && configured != "" {
		return nil
	}
	return k.saveIdentity()
}

// saveIdentity records that the data directory belongs to this keeper.
func (k *Keeper) saveIdentity() error { return k.stored.Update(state.Identified(k.uid, k.dataDirID)) }

// Run manages the instance until ctx ends, then shuts it down gracefully and returns nil. It does that
// earlier, and returns an error, if another keeper has its UID.
func (k *Keeper) Run(ctx context.Context) error {
	defer k.servePeers(ctx)()

	k.opts.Health.SetUID(k.uid)
	k.log.Info("keeper uid", zap.String("uid", k.uid)) // the field name is that of 0.17
	if err := k.claimAtStart(ctx); errors.Is(err, context.Canceled) {
		return nil
	} else if err != nil {
		return err
	}

	// The loops outlive ctx until the instance has been drained.
	loopCtx, stopLoops := context.WithCancel(context.WithoutCancel(ctx))
	defer stopLoops()
	var loops sync.WaitGroup
	for _, loop := range k.loops {
		loops.Go(func() { loop(loopCtx) })
	}

	claimErr := k.keepClaim(ctx)
	if k.claim.Get().granted { // otherwise the DB is another keeper's
		k.drain(loopCtx)
	}
	stopLoops()
	loops.Wait() // a step in progress must not start the instance again

	if err := k.shutDown(); err != nil {
		return err
	}
	if k.opts.RoleHook != nil && k.snapshots.Load().Cluster.PauseID() == "" { // PostgreSQL outlives a paused keeper
		k.roleHook.report(loopCtx, roleStopped)
	}
	if errors.Is(claimErr, errUIDTaken) {
		return claimErr
	}
	return nil
}

// servePeers serves the peer port until stop is called. It outlives ctx, because other keepers take its closing for
// the exit of this process.
func (k *Keeper) servePeers(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var server sync.WaitGroup
	if l := k.opts.PeerListener; l != nil {
		server.Go(func() { peer.Serve(ctx, l, k.grantor.answer) })
	}
	return func() {
		cancel()
		server.Wait()
	}
}

// ServeHealth registers the endpoints of report.Reporter.ServeHealth.
func (k *Keeper) ServeHealth(mux *http.ServeMux) { k.reporter.ServeHealth(mux) }
