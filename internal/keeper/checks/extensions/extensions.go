// Package extensions finds the installed extensions whose files a standby lacks. Start with Checker.Run.
package extensions

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
)

const (
	pollInterval = 5 * time.Second
	interval     = time.Minute
	// pauseFactor is how many times longer than a check the pause after it is at least. A check connects to every
	// database.
	pauseFactor = 100
)

// Options configures a Checker.
type Options struct {
	Transitions *log.Transitions
	Snapshots   snapshot.Source
	// MissingExtensions is client.Client.MissingExtensions.
	MissingExtensions func(ctx context.Context) ([]string, error)
	// Changed is notified when there is a new result.
	Changed mono.Signal
}

// Checker makes the checks. It is safe for concurrent use.
type Checker struct {
	opts   Options
	wake   mono.Signal
	latest snapshot.Latest[cluster.MissingExtensions]
}

// New returns a Checker that is not running yet.
func New(o Options) *Checker { return &Checker{opts: o, wake: mono.NewSignal()} }

// Latest returns the result of the last check.
func (c *Checker) Latest() cluster.MissingExtensions { return c.latest.Get() }

// OnOperation must be called when an operation has been submitted.
func (c *Checker) OnOperation() { c.wake.Notify() }

// Run checks periodically and for each dry run, until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	var dueAt mono.Time
	for c.wake.Wait(ctx, pollInterval, nil) {
		s, previous := c.opts.Snapshots.Load(), c.latest.Get()
		request := cmp.Or(s.Cluster.Requests.Operations[cluster.OpTestConnections].ID, previous.Request)
		start := c.opts.Transitions.Clock()
		if request == previous.Request && (start < dueAt || s.Cluster.PositionsMatter()) {
			continue
		}

		missing := cluster.MissingExtensions{Request: request}
		if sample := s.Sample(); sample != nil && !sample.Primary && !sample.LoginsBlocked {
			var err error
			if missing.Names, err = c.opts.MissingExtensions(ctx); err != nil {
				c.opts.Transitions.Logger.Debug("cannot check the extensions of every database", zap.Error(err))
			}
			dueAt = start.Add(max(interval, pauseFactor*c.opts.Transitions.Clock.Since(start)))
		}
		c.latest.Set(missing)
		c.opts.Changed.Notify()
	}
}
