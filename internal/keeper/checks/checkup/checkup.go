// Package checkup collects cluster.Checkup: the facts about an instance that change seldom. "stolonctl doctor"
// evaluates them.
//
// Start with Collector.Run. schedule.go decides when, and sizes.go and asides.go have the expensive parts.
package checkup

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// pollInterval is how soon a new postmaster gets a checkup. It may have loaded the commit guard.
const pollInterval = time.Second

// DataDirectory is the part of datadir.Dir that a Collector uses.
type DataDirectory interface {
	Asides(ctx context.Context) ([]postgresql.Aside, error)
}

// Options configures a Collector. keeper.Options describes the fields that it has too.
type Options struct {
	Transitions        *log.Transitions
	Snapshots          snapshot.Source
	Setup              conf.Setup
	ResyncWithoutAside bool
	Checkup            func(ctx context.Context, size bool) (cluster.Checkup, error)
	DataDirectory      DataDirectory
	AsideSize          func(ctx context.Context, name string) (uint64, error)
	TCPSegments        func() TCPSegments // may be nil
	// Volumes is disks.Monitor.Volumes.
	Volumes func() []cluster.Volume
	// Changed is notified when there is a new result.
	Changed mono.Signal
}

// Collector makes the checkups. Only Latest may be called concurrently with Run.
type Collector struct {
	opts   Options
	latest snapshot.Latest[*cluster.Checkup]

	schedule schedule
	measured sizesMeasurement
	loss     packetLoss
	// These are from earlier checkups. The first two are published even if the instance no longer answers, because
	// stolonctl then says from them what the election may lose.
	commitGuard, readLease bool
	sizes                  cluster.Sizes
	asides                 []cluster.Aside
}

// New returns a Collector that is not running yet.
func New(o Options) *Collector { return &Collector{opts: o} }

// Latest returns the last checkup, or nil before the first. It must not be modified.
func (c *Collector) Latest() *cluster.Checkup { return c.latest.Get() }

// Run makes the checkups until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	for mono.Sleep(ctx, pollInterval) {
		now, observed, volumes := c.opts.Transitions.Clock(), c.opts.Snapshots.Instance(), c.opts.Volumes()
		if len(observed.Latencies) > 0 && c.opts.TCPSegments != nil && c.loss.observe(c.opts.TCPSegments()) {
			c.publishLoss()
		}
		if c.measured.isOutdated(now, volumes) {
			c.schedule.hasten(now)
		}
		if !c.schedule.observe(observed, now) {
			continue
		}

		checkup := c.query(ctx, now, volumes)
		if ctx.Err() != nil {
			return
		}
		if observed.HasAsides {
			checkup.Asides = c.describeAsides(ctx, c.asides)
		}
		c.asides = checkup.Asides

		checkup.Time = cluster.Published(time.Now())
		checkup.SuperuserAuth = string(c.opts.Setup.Superuser.Method)
		checkup.ReplicationAuth = string(c.opts.Setup.Replication.Method)
		checkup.ResyncWithoutAside = c.opts.ResyncWithoutAside
		checkup.LosesPackets = c.loss.isHigh
		c.latest.Set(&checkup)
		c.opts.Changed.Notify()
	}
}

// publishLoss updates the last checkup, because the next one may be minutes away.
func (c *Collector) publishLoss() {
	if latest := c.latest.Get(); latest != nil {
		updated := *latest
		updated.LosesPackets = c.loss.isHigh
		c.latest.Set(&updated)
	}
}

// query returns the facts that the instance provides, and schedules the next checkup.
func (c *Collector) query(ctx context.Context, began mono.Time, volumes []cluster.Volume) cluster.Checkup {
	clock, logger := c.opts.Transitions.Clock, c.opts.Transitions.Logger
	ctx, cancel := c.opts.Snapshots.Cluster().WithRequestTimeout(ctx)
	defer cancel()

	measure := c.measured.isDue(began, volumes)
	checkup, err := c.opts.Checkup(ctx, measure)
	if errors.Is(ctx.Err(), context.Canceled) {
		return checkup
	}
	if timedOut := ctx.Err() != nil; measure && (err == nil || timedOut) {
		c.measured = c.measured.next(began, clock.Since(began), volumes, err != nil)
		if c.measured.timeouts == 1 {
			logger.Warn("measuring the databases has timed out, so warnings of low space may be missing; retrying")
		}
	}

	if err != nil {
		logger.Debug("the instance did not answer the checkup", zap.Error(err))
		c.schedule.dueAt = clock().Add(retryInterval)
		checkup.CommitGuard, checkup.ReadLease = c.commitGuard, c.readLease
		return checkup
	}

	c.commitGuard, c.readLease = checkup.CommitGuard, checkup.ReadLease
	if measure {
		c.sizes = checkup.Sizes
	}
	checkup.Sizes = c.sizes
	c.schedule.dueAt = began.Add(interval)
	if len(checkup.StoppedSubscriptions) > 0 {
		c.schedule.hasten(began)
	}
	return checkup
}
