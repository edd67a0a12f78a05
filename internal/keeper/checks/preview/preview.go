// Package preview executes cluster.OpPreview: the master's part in what stolonctl checks before a switchover, a
// demotion or a restart. That is not a step, because a dry run must not delay a change of the instance.
//
// Start with Previewer.Run.
package preview

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Client is the part of client.Client that a Previewer uses.
type Client interface {
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
	InspectUpstream(ctx context.Context, conninfo string) (postgresql.UpstreamState, error)
}

// Options configures a Previewer.
type Options struct {
	Transitions *log.Transitions
	Snapshots   snapshot.Source
	Client      Client
	Monitor     *monitor.Monitor
	// Changed is notified when there is a new result.
	Changed mono.Signal
}

// Previewer executes the previews. It is safe for concurrent use.
type Previewer struct {
	opts   Options
	wake   mono.Signal
	latest snapshot.Latest[cluster.Results]
}

// New returns a Previewer that is not running yet.
func New(o Options) *Previewer { return &Previewer{opts: o, wake: mono.NewSignal()} }

// Latest returns the result of the last preview.
func (p *Previewer) Latest() cluster.Results { return p.latest.Get() }

// OnOperation must be called when an operation has been submitted.
func (p *Previewer) OnOperation() { p.wake.Notify() }

// Run executes each preview until ctx ends.
func (p *Previewer) Run(ctx context.Context) {
	for p.wake.Wait(ctx, p.opts.Snapshots.Cluster().Settings().SleepInterval.Duration, nil) {
		in := p.opts.Snapshots.Load().Input(p.opts.Transitions.Clock())
		op, pending := in.PendingOperation(cluster.OpPreview)
		if !pending || p.latest.Get().Has(op) {
			continue
		}
		p.latest.Set(cluster.Results{}.With(op, p.preview(ctx, in.Data, op.Args)))
		p.opts.Changed.Notify()
	}
}

// preview makes those checks of reconcile.PrepareSwitchover that change nothing.
func (p *Previewer) preview(ctx context.Context, cd *cluster.ClusterData, args cluster.OperationArgs) cluster.Result {
	ctx, cancel := context.WithTimeout(ctx, args.Timeout)
	defer cancel()

	var warning string
	if args.Upstream != nil {
		if p.opts.Monitor.Await(ctx, postgresql.Observation.HasSample) != nil {
			return cluster.Result{State: cluster.OperationFailed, Reason: "the master's PostgreSQL doesn't answer"}
		}
		conninfo := args.Upstream.StandbySettings.Conninfo()
		own := p.opts.Monitor.Observation()
		other, err := p.opts.Client.InspectUpstream(ctx, conninfo)
		if err := reconcile.CheckOtherSite(cd, own, other, err); err != nil {
			return cluster.Result{State: cluster.OperationFailed, Reason: err.Error()}
		}

		// A lag is no refusal, because the demotion waits longer. The other half of the time is for the inventory.
		if p.otherSiteKeepsLagging(ctx, cd, own.Position, args.Timeout/2) {
			warning = "the other site's replay lags or is paused; the demotion fails unless it catches up within --timeout"
		}
	}
	inventory := p.opts.Client.Inventory(ctx, cluster.MaxRecordedNames)
	return cluster.Result{State: cluster.OperationSucceeded, Inventory: &inventory, Warning: warning}
}

// otherSiteKeepsLagging reports whether the other site has not replayed up to the position within the timeout. The
// timeout cancels no sample, because the master would then be reported as unhealthy.
func (p *Previewer) otherSiteKeepsLagging(
	ctx context.Context, cd *cluster.ClusterData, position wal.LSN, timeout time.Duration,
) (lags bool) {
	deadline := p.opts.Transitions.Clock().Add(timeout)
	_ = p.opts.Monitor.Await(ctx, func(o postgresql.Observation) bool { // after an error, the last sample decides
		lags = reconcile.OtherSiteLags(cd, o.Standbys, position)
		return !lags || p.opts.Transitions.Clock() >= deadline
	})
	return lags
}
