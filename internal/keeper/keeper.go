// Package keeper is the loop around keeper/reconcile: it brings one PostgreSQL
// instance to what the cluster data asks of it, and tells the cluster what the
// instance is.
//
// Run starts and awaits all goroutines. The main one is the converger, which takes step
// after step (converge.go, steps.go). What the others find out belongs to types of their own:
// clusterview.Reader, monitor.Monitor, publish.Publisher and a few more; see
// Keeper. None of their mutexes is held across a call to the outside.
package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/lostwal"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/publish"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/timelines"
	"stolon/internal/lifeline"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// farewellLimit bounds the last calls to the store of a keeper that stops.
	farewellLimit = 2 * time.Second
)

// Keeper is one keeper process.
type Keeper struct {
	*parts
	converger *converger
	// dataDirectory tells the data directory from others that had, or have, the same uid.
	dataDirectory string
	// unclaimed reports that the data directory is new, and that its uid may be another
	// keeper's. It is read and changed before any goroutine is started.
	unclaimed bool
	quit      func() // ends Run; it is set there
	workers   []operationWorker
}

// New checks the options and loads the local state.
func New(o Options) (*Keeper, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	if o.Dial == nil {
		o.Dial = lifeline.Dial
	}
	saved, err := state.Open(o.Files)
	if err != nil {
		return nil, err
	}
	l := saved.State()
	if l.Keeper.UID != "" && o.UID != "" && o.UID != l.Keeper.UID {
		return nil, fmt.Errorf("saved uid %q differs from configuration uid: %q", l.Keeper.UID, o.UID)
	}
	k := &Keeper{
		parts: &parts{
			Transitions: log.NewTransitions(o.Log, o.Clock), log: o.Log,
			opts: o, uid: cmp.Or(l.Keeper.UID, o.UID), saved: saved, vitals: newVitals(o.Health), wakeConverge: mono.NewSignal(), news: mono.NewSignal(),
		},
		dataDirectory: l.Identity.ID, unclaimed: l.Keeper.UID == "" && o.UID != "",
	}
	if k.uid == "" {
		k.uid = o.NewUID()
		o.Log.Info("uid generated", zap.String("uid", k.uid))
	}
	if k.dataDirectory == "" {
		k.dataDirectory = o.NewUID()
	}
	if !k.unclaimed {
		if err := k.saveIdentity(); err != nil {
			return nil, err
		}
	}
	if err := k.makeParts(l); err != nil {
		return nil, err
	}
	err = errors.Join(k.metrics.register(o.Metrics), k.disks.Register(o.Metrics), k.archiver.Register(o.Metrics))
	if err != nil {
		return nil, fmt.Errorf("keeper: metrics: %w", err)
	}
	return k, nil
}

// makeParts makes the types that each own a part of what the keeper knows and does. l is
// the local state.
func (k *Keeper) makeParts(l state.State) error {
	o, saved, published := k.opts, k.saved, mono.NewSignal()
	k.reader = clusterview.New(clusterview.Options{
		Transitions: k.Transitions, Store: o.Store, KeeperUID: k.uid, ClusterUID: l.Keeper.ClusterUID, BootUUID: o.BootUUID, Timeout: o.StoreTimeout, Seen: k.clusterSeen,
		OperationChanged: k.operationChanged,
	})
	k.publisher = publish.New(publish.Options{
		Transitions: k.Transitions, Cluster: k.reader, Store: o.Store, Timeout: o.StoreTimeout, UID: k.uid, BootUUID: o.BootUUID, NewUID: o.NewUID,
		Vital: k.vitals.publish, Info: k.keeperInfo, News: k.news, Done: published, UpToDate: k.metrics.noteClusterData,
	})
	k.observer = monitor.New(monitor.Options{
		Transitions: k.Transitions, Cluster: k.reader, Saved: saved,
		Postmaster: o.Postmaster, Client: o.Client, DataDirectory: o.DataDirectory,
		Dial: o.Dial, Sampling: k.vitals.sample, Accepting: k.vitals.accept,
		Changed: k.wakeConverge, Publish: k.news, OnProbe: k.tellHealth,
	}, l.Promotion.Created)

	if o.Postmaster.Exited() != nil {
		// It is not restarted to fail once more. One that is down may try again.
		k.refused.Reverted = l.Untried.Reverted
	}
	var err error
	k.passwords, err = credentials.New(credentials.Options{
		Transitions: k.Transitions, Superuser: o.Superuser, Replication: o.Replication, SSLMode: o.SSLMode, SSLRootCert: o.SSLRootCert, Read: o.Passwords,
		DataDir: o.DataDir, Files: o.Files, Cluster: k.reader, SetSuperuserPassword: o.Client.SetPassword, IsStreaming: k.streams, Changed: k.wakeConverge,
	})
	k.timelines = timelines.New(o.Store, k.reader, saved)
	k.lostWAL = lostwal.New(lostwal.Options{
		Transitions: k.Transitions, Store: o.Store, Cluster: k.reader, Saved: saved, Publisher: k.publisher, Published: published, HasWALUpTo: o.DataDirectory.HasWALUpTo,
	})
	k.disks = monitor.NewDisks(k.Transitions, k.reader, o.Disks, k.news)
	k.archiver = newArchiver(k.parts)
	k.workers = k.newOperationWorkers()
	k.converger = newConverger(k.parts, l)
	return err
}

// saveIdentity records that the data directory is this keeper's.
func (k *Keeper) saveIdentity() error {
	return k.saved.Update(func(s *state.State) {
		s.Keeper.UID, s.Identity.ID = k.uid, k.dataDirectory
		if s.Origin.ClusterUID == "" && s.DB.UID != "" {
			s.Origin.ClusterUID = s.Keeper.ClusterUID // the data is of 0.17, which notes only that
		}
	})
}

// ErrToldToQuit reports that an operator has had the keeper stopped by "stolonctl removekeeper
// --stop".
var ErrToldToQuit = errors.New("stopped, as an operator removes this keeper from the cluster")

// Run keeps the instance until ctx ends, then stops it in order and returns
// nil once it is down. It returns ErrToldToQuit when it was an operator who ended it.
func (k *Keeper) Run(ctx context.Context) error {
	ctx, quit := context.WithCancelCause(ctx)
	defer quit(nil)
	k.quit = func() { quit(ErrToldToQuit) }
	k.log.Info("keeper uid", zap.String("uid", k.uid)) // as 0.17 names the field
	if err := k.claimUID(ctx); err != nil || k.unclaimed {
		return err
	}
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() {
		defer stop()
		// Each takes a while, in which the cluster may be paused.
		if k.opts.SwitchoverOnStop && k.reader.View().PauseID() == "" {
			k.switchOverFirst(work)
		}
		if k.reader.View().PauseID() == "" {
			k.leaveFirst(work, func(s *shared) { s.leaving = true })
		}
	})()
	g, gctx := errgroup.WithContext(work)
	g.Go(func() error { k.reader.Run(gctx); return nil })
	for _, w := range k.workers {
		g.Go(func() error { k.runWorker(gctx, w); return nil })
	}
	g.Go(func() error { k.converger.loop(gctx); return nil })
	g.Go(func() error { k.observer.Run(gctx); return nil })
	g.Go(func() error { k.publisher.Run(gctx); return nil })
	g.Go(func() error { k.lostWAL.Run(gctx); return nil })
	g.Go(func() error { k.passwords.Run(gctx); return nil })
	g.Go(func() error { k.disks.Run(gctx); return nil })
	g.Go(func() error { k.loginLoop(gctx); return nil })
	if k.opts.WAL != nil {
		g.Go(func() error { k.archiver.Run(gctx); return nil })
	}
	if k.opts.Checkup != nil {
		g.Go(func() error { k.checkupLoop(gctx); return nil })
	}
	if k.opts.LogCompat {
		g.Go(func() error { k.repeatOldLines(gctx); return nil })
	}
	// A step under way ends before the instance is stopped, so that it can't
	// start it again.
	err := errors.Join(g.Wait(), k.leaveAndStop())
	if err == nil && errors.Is(context.Cause(ctx), ErrToldToQuit) {
		return ErrToldToQuit
	}
	return err
}

// leaveAndStop publishes that this keeper stops, and then stops the instance. In a paused
// cluster the instance goes on without it.
func (k *Keeper) leaveAndStop() error {
	k.metrics.shutdown.SetToCurrentTime()
	ctx, cancel := context.WithTimeout(context.Background(), farewellLimit)
	defer cancel()
	k.updateShared(func(s *shared) { s.stopping = true })
	if err := k.publisher.Publish(ctx); err != nil {
		k.log.Warn("could not tell the cluster that this keeper stops", zap.Error(err))
	}
	if k.reader.IsPaused(ctx) {
		k.log.Info("the cluster is paused, so PostgreSQL goes on without this keeper")
		return nil
	}
	if err := k.converger.Stop(context.Background()); err != nil {
		return fmt.Errorf("stop postgres: %w", err)
	}
	k.tellShutDown()
	return nil
}

// tellShutDown publishes where the WAL of a master ends that was shut down normally. If another
// one is elected, this shows whether anything was lost. Nothing depends on it.
func (k *Keeper) tellShutDown() {
	ctx, cancel := context.WithTimeout(context.Background(), farewellLimit)
	defer cancel()
	s := k.snapshot()
	if db := s.DB(); db == nil || s.Data.Cluster.Status.Master != db.UID || s.local.DB.UID != db.UID {
		return
	}
	look, err := k.opts.DataDirectory.Inspect(ctx)
	if err != nil || look.State != postgresql.ShutDown {
		return
	}
	k.observer.RecordStopped()
	k.updateShared(func(s *shared) { s.shutDownAt = look.Checkpoint })
	if err := k.publisher.Publish(ctx); err != nil {
		k.log.Info("could not tell the cluster where the master's WAL ends", zap.Stringer("lsn", look.Checkpoint), zap.Error(err))
	}
}

// clusterSeen follows up on what the reader has seen of the cluster.
func (k *Keeper) clusterSeen(changed, cut bool) {
	s := k.snapshot()
	if s.Data != nil {
		k.metrics.noteClusterData()
		k.updateShared(func(s *shared) {
			if s.cancelStep != nil && s.Aim() != s.stepFor {
				s.cancelStep()
			}
		})
	}
	if s.ClusterUID != s.local.Keeper.ClusterUID {
		// What PostgreSQL took of the other cluster's settings means nothing here.
		if err := k.saved.Update(func(l *state.State) {
			l.Keeper.ClusterUID, l.HBA, l.Accepted = s.ClusterUID, reconcile.HBALines{}, nil
		}); err != nil {
			k.log.Error("cannot save local state", zap.Error(err))
		}
	}
	if changed {
		k.wakeConverge.Notify()
	}
	if cut {
		// An election may be near: it waits to hear where this instance stands.
		k.observer.RequestRefresh()
	}
}
