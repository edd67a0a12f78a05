// Package keeper runs one PostgreSQL instance as the cluster data requires, and reports its state to the cluster.
//
// Start with Keeper.Run, which starts and awaits every goroutine, and then read reconciler.go and steps.go. Only the
// steps of package reconcile change the instance. The reconciler executes them one at a time, except for the signals
// of unblock.go. The other goroutines read an immutable status and set conditions (status.go), from which the keeper's
// info is built (info.go). No mutex is held across a call to PostgreSQL or the store.
package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/masterwatch"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/netutil"
	"stolon/internal/peer"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Keeper is one keeper process.
type Keeper struct {
	opts        Options
	uid         string
	dataDirID   string // see state.State.DataDirID
	log         *zap.Logger
	transitions *log.Transitions
	metrics     *metrics
	stored      *stateStore

	reader      *clusterview.Reader
	monitor     *monitor.Monitor
	disks       *monitor.Disks
	retention   *walRetention
	masterWatch *masterwatch.Watcher
	publisher   *clusterview.Publisher
	credentials *credentials
	timelines   *timelineRegistry
	lostWAL     *lostWALDetector
	archiver    *archive.Archiver
	grantor     *grantor
	reconciler  *reconciler
	compatLog   *compatLogger
	roleHook    *roleHook

	status     statusSource
	conditions conditions
	claim      latest[uidClaim]
	shutdown   latest[shutdownPhase]
	upToDateAt latest[mono.Time] // when the store last confirmed the view's cluster data

	claimLost       mono.Signal
	wakeReconciler  mono.Signal
	wakeMasterWatch mono.Signal
	wakeUpgrade     mono.Signal
	wakePreview     mono.Signal
	sampled         mono.Signal // wakes the unblocker
	statusChanged   mono.Signal // wakes the publisher
}

// New validates the options and loads the local state.
func New(o Options) (*Keeper, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.Dial == nil {
		o.Dial = netutil.Dial
	}

	stored, err := openState(o.Files)
	if err != nil {
		return nil, err
	}
	k := &Keeper{
		opts:            o,
		log:             o.Log,
		transitions:     log.NewTransitions(o.Log, o.Clock),
		metrics:         newMetrics(),
		stored:          stored,
		claimLost:       mono.NewSignal(),
		wakeReconciler:  mono.NewSignal(),
		wakeMasterWatch: mono.NewSignal(),
		wakeUpgrade:     mono.NewSignal(),
		wakePreview:     mono.NewSignal(),
		sampled:         mono.NewSignal(),
		statusChanged:   mono.NewSignal(),
	}
	if err := k.loadIdentity(); err != nil {
		return nil, err
	}
	if err := k.createComponents(); err != nil {
		return nil, err
	}

	k.roleHook = &roleHook{hook: o.RoleHook, status: k.status, log: k.log}

	err = errors.Join(k.metrics.register(o.Metrics, statusCollector{k.status, &k.conditions}),
		k.disks.Register(o.Metrics), k.archiver.Register(o.Metrics), k.masterWatch.Register(o.Metrics))
	if err != nil {
		return nil, fmt.Errorf("register keeper metrics: %w", err)
	}
	return k, nil
}

// loadIdentity sets the keeper's UID and the ID of its data directory. A configured UID is saved in a new data
// directory only after claimUID, because it may be another keeper's.
func (k *Keeper) loadIdentity() error {
	stored, configured := k.stored.State(), k.opts.UID
	if saved := stored.Keeper.UID; saved != "" && configured != "" && saved != configured {
		return fmt.Errorf("saved uid %q differs from configuration uid: %q", saved, configured)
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
func (k *Keeper) saveIdentity() error {
	return k.stored.Update(func(s *state.State) {
		s.Keeper.UID, s.DataDirID = k.uid, k.dataDirID
		if s.Origin.ClusterUID == "" && s.DB.UID != "" {
			s.Origin.ClusterUID = s.Keeper.ClusterUID // 0.17 records only the latter
		}
	})
}

// createComponents connects the keeper's components. None of them calls back before Run.
func (k *Keeper) createComponents() (err error) {
	o, stored := k.opts, k.stored.State()
	published := mono.NewSignal()

	k.reader = clusterview.New(clusterview.Options{
		Transitions:      k.transitions,
		Store:            o.Store,
		KeeperUID:        k.uid,
		ClusterUID:       stored.Keeper.ClusterUID,
		BootUUID:         o.BootUUID,
		Timeout:          o.StoreTimeout,
		Updated:          k.onClusterSeen,
		OperationChanged: k.onOperationChanged,
	})
	k.monitor = monitor.New(monitor.Options{
		Transitions:   k.transitions,
		Cluster:       k.reader,
		Stored:        k.stored.State,
		Client:        o.Client,
		DataDirectory: o.DataDirectory,
		SyncList:      func() conf.SyncList { return k.reconciler.state.get().SyncList },
		Sampling:      o.Health.Loop("sample"),
		Accepting:     o.Health.Loop("accept"),
		Changed:       k.wakeReconciler,
		Publish:       k.statusChanged,
		OnSample:      k.onSample,
		OnProbe:       func() { k.conditions.activity.updateHealth() },
	}, stored.Promotion.Created)
	k.publisher = clusterview.NewPublisher(clusterview.PublisherOptions{
		Transitions:   k.transitions,
		Cluster:       k.reader,
		Store:         o.Store,
		UID:           k.uid,
		NewUID:        o.NewUID,
		Liveness:      o.Health.Loop("publish"),
		Info:          k.info,
		MayReplace:    k.mayReplace,
		SuspectedAt:   func() mono.Time { return k.masterWatch.Status().SuspectedAt },
		StatusChanged: k.statusChanged,
		Published:     published,
		UpToDate:      k.recordUpToDate,
	})
	k.credentials, err = newCredentials(o, k.transitions)
	if err != nil {
		return err
	}
	k.masterWatch = masterwatch.New(masterwatch.Options{
		Transitions:  k.transitions,
		Cluster:      k.reader,
		Monitor:      k.monitor,
		Store:        o.Store,
		Stored:       k.stored.State,
		UpdateStored: k.stored.Update,
		Prober:       o.Prober,
		AsSuperuser:  k.credentials.AsSuperuser,
		DialPeer:     o.DialPeer,
		Wake:         k.wakeMasterWatch,
		Changed:      k.statusChanged,
	})
	k.lostWAL = newLostWALDetector(lostWALOptions{
		Transitions: k.transitions,
		Cluster:     k.reader,
		Saved:       k.stored,
		Publisher:   k.publisher,
		Published:   published,
		HasWALUpTo:  o.DataDirectory.HasWALUpTo,
	})
	k.timelines = newTimelineRegistry(o.Store, k.reader, k.stored)
	k.archiver = k.newArchiver()
	k.disks = monitor.NewDisks(k.transitions, k.reader, o.Disks, k.statusChanged)
	k.retention = &walRetention{client: o.Client, disks: k.disks, log: k.log, released: mono.NewSignal()}

	k.compatLog = &compatLogger{log: k.log, bootUUID: o.BootUUID}
	k.grantor = newGrantor(o, stored)
	k.reconciler = newReconciler(k)
	k.status = k.reconciler.status
	k.conditions.activity = &activity{health: o.Health, status: k.status, clock: o.Clock}
	o.Surroundings.AddFiles(k.certificateFiles)
	k.grantor.status = k.status
	return nil
}

func (k *Keeper) newArchiver() *archive.Archiver {
	return archive.New(archive.Options{
		Transitions: k.transitions,
		Backlog:     k.opts.Backlog,
		Data:        func() *cluster.ClusterData { return k.reader.View().Data },
		Branch:      func() wal.Branch { return k.status.load().branch() },
		Changed:     k.statusChanged,
	})
}

// Run manages the instance until ctx ends, then shuts it down gracefully and returns nil. It does that
// earlier, and returns an error, if another keeper has its UID.
func (k *Keeper) Run(ctx context.Context) error {
	defer k.servePeers(ctx)()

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
	for _, loop := range k.loops() {
		loops.Go(func() { loop(loopCtx) })
	}

	claimErr := k.keepClaim(ctx)
	if k.claim.get().granted { // otherwise the DB is another keeper's
		k.drain(loopCtx)
	}
	stopLoops()
	loops.Wait() // a step in progress must not start the instance again

	if err := k.shutDown(); err != nil {
		return err
	}
	if k.opts.RoleHook != nil && k.status.load().cluster.PauseID() == "" { // PostgreSQL outlives a paused keeper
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

// loops returns the functions that run concurrently until their context ends.
func (k *Keeper) loops() []func(context.Context) {
	logins := upstreamProbe{
		client:      k.opts.Client,
		credentials: k.credentials,
		clock:       k.opts.Clock,
		status:      k.status,
		result:      &k.conditions.upstreamLogin,
		changed:     k.statusChanged,
	}
	unblocker := &unblocker{
		process:     k.opts.Postmaster,
		sql:         k.opts.Client,
		dial:        k.opts.Dial,
		status:      k.status,
		transitions: k.transitions,
		sampled:     k.sampled,
	}
	loops := []func(context.Context){
		k.reader.Run, k.reconciler.run, k.monitor.Run, k.publisher.Run, k.masterWatch.Run,
		k.lostWAL.Run, k.disks.Run, k.retention.run, k.grantor.run, logins.run, unblocker.run, k.runPreviews,
		func(ctx context.Context) { k.credentials.run(ctx, k.status, k.wakeReconciler) },
	}

	if k.opts.Backlog != nil {
		loops = append(loops, k.archiver.Run)
	}
	if k.opts.Checkup != nil {
		loops = append(loops, k.runCheckups)
	}
	if k.opts.Upgrader != nil {
		loops = append(loops, k.runUpgradeTasks)
	}
	if k.opts.RoleHook != nil {
		loops = append(loops, k.roleHook.run)
	}
	if k.opts.LogCompat {
		loops = append(loops, func(ctx context.Context) { k.compatLog.repeat(ctx, k.status) })
	}
	return loops
}

func (k *Keeper) onSample() {
	k.wakeMasterWatch.Notify()
	k.sampled.Notify()
	k.reconciler.canceler.cancelIfObsolete()
	if k.reader.View().Data.Upgrade() != nil {
		k.wakeUpgrade.Notify()
	}
}

func (k *Keeper) onOperationChanged() {
	k.wakeReconciler.Notify()
	k.wakePreview.Notify()
}

// onClusterSeen is called after each read of the cluster data, a switchover or a pause.
func (k *Keeper) onClusterSeen(changed, fenced bool) {
	k.wakeMasterWatch.Notify()
	view := k.reader.View()
	if view.Data != nil {
		k.metrics.lastClusterData.SetToCurrentTime()
		k.opts.Client.SetRequestTimeout(view.Settings().RequestTimeout.Duration)
		k.reconciler.canceler.cancelIfObsolete()
	}
	if view.ClusterUID != k.stored.State().Keeper.ClusterUID {
		if err := k.stored.Update(func(s *state.State) { s.Keeper.ClusterUID = view.ClusterUID }); err != nil {
			k.log.Error("cannot save local state", zap.Error(err))
		}
	}

	if changed {
		k.grantor.viewChanged.Notify()
		k.wakeReconciler.Notify()
		k.wakeUpgrade.Notify()
	}
	if fenced {
		k.monitor.RequestRefresh() // an election may be waiting for this instance's position
	}
}
