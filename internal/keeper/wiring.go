package keeper

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/checks/checkup"
	"stolon/internal/keeper/checks/dataend"
	"stolon/internal/keeper/checks/environment"
	"stolon/internal/keeper/checks/logins"
	"stolon/internal/keeper/checks/preview"
	"stolon/internal/keeper/checks/unlogged"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/commits"
	"stolon/internal/keeper/disks"
	"stolon/internal/keeper/execute"
	"stolon/internal/keeper/masterwatch"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/report"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/tablespace"
	"stolon/internal/keeper/unblock"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Postmaster controls the server process. See postmaster.Postmaster.
type Postmaster interface {
	execute.Postmaster
	report.Postmaster
	unblock.Postmaster
}

// Client runs SQL on the server and on its peers. It is called concurrently. See client.Client.
type Client interface {
	commits.Client
	execute.Client
	logins.Client
	monitor.Client
	preview.Client
	slots.Client
	unblock.Client
	unlogged.Client
	SetRequestTimeout(timeout time.Duration)
	SetPassword(password string)
}

// DataDirectory reads and changes the server's files. See datadir.Dir.
type DataDirectory interface {
	checkup.DataDirectory
	execute.DataDirectory
}

// wiring adds to a Keeper what only the connections between its parts need.
type wiring struct {
	*Keeper
	memory       *execute.Memory
	credentials  *credentials
	archiver     *archive.Archiver
	backendsHang func() bool
	wakeExecutor mono.Signal

	sources report.Sources
	metrics []func(prometheus.Registerer) error
}

// build creates the keeper's parts. Each one refers only to earlier ones, and subscribes to their events. None of them
// runs or calls back before Run. doc/internals/architecture.md says what each loop may change.
func (k *Keeper) build() error {
	w := &wiring{Keeper: k, wakeExecutor: mono.NewSignal()}
	w.addSnapshots()
	w.addProgress()
	if err := w.addCredentials(); err != nil {
		return err
	}

	// These loops write at most to the store and to the keeper's own files.
	w.addDisks()
	w.addMasterWatch()
	w.addGrantor()
	w.addRoleHook()

	// These change the instance or its files beside the steps, in the limited ways that their packages state.
	w.addArchiver()
	w.addCommits()
	w.addSlots()
	w.addUnblocker()
	w.addTablespaces()

	// These only read, and no step depends on them.
	w.addCheckup()
	w.addDataEnd()
	w.addEnvironment()
	w.addLogins()
	w.addPreviews()
	w.addUnlogged()

	w.addReporter()
	// The steps. Only they start, stop, configure or promote the instance, or replace its data.
	w.addExecutor(w.addPublisher())
	w.reader.OnUpdate(w.onUpdate)

	for _, register := range w.metrics {
		if err := register(k.opts.Metrics); err != nil {
			return fmt.Errorf("register keeper metrics: %w", err)
		}
	}
	return nil
}

// run adds loops, if they are enabled.
func (w *wiring) run(enabled bool, loops ...func(context.Context)) {
	if enabled {
		w.loops = append(w.loops, loops...)
	}
}

// addSnapshots adds the owners of the parts of a snapshot.Snapshot.
func (w *wiring) addSnapshots() {
	o, stored := w.opts, w.stored.State()
	w.memory = execute.NewMemory(reconcile.NewState(stored, o.Postmaster.Exited() != nil), w.stored, w.transitions)
	w.reader = clusterview.New(clusterview.Options{
		Transitions: w.transitions,
		Store:       o.Store,
		KeeperUID:   w.uid,
		ClusterUID:  stored.Keeper.ClusterUID,
		BootUUID:    o.BootUUID,
		Timeout:     o.StoreTimeout,
	})
	w.monitor = monitor.New(monitor.Options{
		Transitions: w.transitions,
		Cluster:     w.reader,
		Stored:      w.stored.State,
		Client:      o.Client,
		DataReader:  o.DataReader,
		SyncList:    func() conf.SyncList { return w.memory.State().SyncList },
		Sampling:    o.Health.Loop("sample"),
		Accepting:   o.Health.Loop("accept"),
		Changed:     w.wakeExecutor,
		Publish:     w.statusChanged,
	}, stored.Promotion.Created)
	w.snapshots = snapshot.Source{
		Cluster:  w.reader.View,
		Instance: w.monitor.Observation,
		Stored:   w.stored.State,
		State:    w.memory.State,
		Shutdown: w.shutdown.Get,
	}
	w.run(true, w.reader.Run, w.monitor.Run)
}

func (w *wiring) addProgress() {
	w.progress = progress.New(progress.Options{
		Transitions: w.transitions, Snapshots: w.snapshots, Health: w.opts.Health, Changed: w.statusChanged,
	})
	w.monitor.OnProbe(w.progress.Activity.UpdateHealth)
	w.sources.Progress = w.progress
	w.metrics = append(w.metrics, w.progress.Metrics.Register)
}

func (w *wiring) addCredentials() (err error) {
	if w.credentials, err = newCredentials(w.opts, w.snapshots, w.transitions, w.wakeExecutor); err != nil {
		return err
	}
	w.run(true, w.credentials.run)
	return nil
}

func (w *wiring) addDisks() {
	w.sources.Disks = disks.New(w.transitions, w.reader, w.opts.Disks, w.statusChanged)
	w.metrics = append(w.metrics, w.sources.Disks.Register)
	w.run(true, w.sources.Disks.Run)
}

func (w *wiring) addMasterWatch() {
	wake := mono.NewSignal()
	watcher := masterwatch.New(masterwatch.Options{
		Transitions:   w.transitions,
		Cluster:       w.reader,
		Monitor:       w.monitor,
		Store:         w.opts.Store,
		SavedPosition: func() state.MasterPosition { return w.stored.State().MasterPosition },
		SavePosition:  func(p state.MasterPosition) error { return w.stored.Update(state.MasterPositionSeen(p)) },
		Prober:        w.opts.Prober,
		AsSuperuser:   w.credentials.AsSuperuser,
		DialPeer:      w.opts.DialPeer,
		Wake:          wake,
		Changed:       w.statusChanged,
	})
	w.monitor.OnSample(wake.Notify)
	w.reader.OnUpdate(func(clusterview.Update) { wake.Notify() })
	w.sources.MasterWatch = watcher
	w.metrics = append(w.metrics, watcher.Register)
	w.run(true, watcher.Run)
}

func (w *wiring) addGrantor() {
	w.grantor = newGrantor(w.opts, w.snapshots)
	w.sources.ServingProxies = w.grantor.ServingProxies
	w.sources.ServiceEnd = w.grantor.serviceEnd
	w.run(true, w.grantor.run)
}

func (w *wiring) addRoleHook() {
	w.roleHook = &roleHook{hook: w.opts.RoleHook, snapshots: w.snapshots, log: w.log}
	w.run(w.opts.RoleHook != nil, w.roleHook.run)
}

func (w *wiring) addArchiver() {
	w.archiver = archive.New(archive.Options{
		Transitions: w.transitions,
		Backlog:     w.opts.Backlog,
		Data:        func() *cluster.ClusterData { return w.reader.View().Data },
		KeeperUID:   func() string { return w.reader.View().KeeperUID },
		Branch:      func() wal.Branch { return w.snapshots.Load().Branch() },
		IsPrimary:   func() bool { return w.snapshots.Load().Instance.Primary },
		Changed:     w.statusChanged,
	})
	w.archiver.CountBacklog(w.stored.State().Origin.ClusterUID)
	w.sources.Archive = w.archiver.Status
	w.metrics = append(w.metrics, w.archiver.Register)
	w.run(w.opts.Backlog != nil, w.archiver.Run)
}

func (w *wiring) addCommits() {
	watcher := commits.New(commits.Options{
		Transitions:   w.transitions,
		Client:        w.opts.Client,
		Prober:        w.opts.Prober,
		Snapshots:     w.snapshots,
		DegradedDisks: w.sources.Disks.Degraded,
		WALSaturated:  w.sources.Disks.WALSaturated,
		Changed:       w.statusChanged,
	})
	w.monitor.OnSample(watcher.OnSample)
	w.backendsHang = watcher.BackendsHang
	w.sources.Commits = watcher.Latest
	w.sources.AwaitsDisk = watcher.AwaitsDisk
	w.sources.CatalogLocked = watcher.CatalogLocked
	w.run(true, watcher.Run)
}

func (w *wiring) addSlots() {
	options := slots.Options{
		Transitions: w.transitions,
		Client:      w.opts.Client,
		Cluster:     w.reader,
		Snapshots:   w.snapshots,
		Stored:      w.stored,
		Volumes:     w.sources.Disks.Volumes,
		Changed:     w.statusChanged,
	}
	reclaimer := slots.NewReclaimer(options)
	w.slots = slots.NewLister(options, reclaimer)
	retainer := slots.NewRetainer(options, w.slots, reclaimer)
	w.sources.Slots = w.slots.Latest
	w.sources.Retention = retainer.Latest
	w.run(true, reclaimer.Run, retainer.Run)
}

func (w *wiring) addUnblocker() {
	unblocker := unblock.New(unblock.Options{
		Transitions: w.transitions,
		Postmaster:  w.opts.Postmaster,
		Client:      w.opts.Client,
		Dial:        w.opts.Dial,
		Cluster:     w.reader,
		Snapshots:   w.snapshots,
	})
	w.monitor.OnSample(unblocker.OnSample)
	w.run(true, unblocker.Run)
}

func (w *wiring) addTablespaces() {
	watcher := tablespace.Watcher{Guard: w.opts.Tablespaces, View: w.reader.View, Transitions: w.transitions}
	w.run(w.opts.Tablespaces != nil, watcher.Run)
}

func (w *wiring) addCheckup() {
	collector := checkup.New(checkup.Options{
		Transitions:        w.transitions,
		Snapshots:          w.snapshots,
		Setup:              w.opts.Setup,
		ResyncWithoutAside: w.opts.ResyncWithoutAside,
		Checkup:            w.opts.Checkup,
		DataDirectory:      w.opts.DataDirectory,
		AsideSize:          w.opts.AsideSize,
		TCPSegments:        w.opts.TCPSegments,
		Volumes:            w.sources.Disks.Volumes,
		Changed:            w.statusChanged,
	})
	w.sources.Checkup = collector.Latest
	w.run(w.opts.Checkup != nil, collector.Run)
}

func (w *wiring) addDataEnd() {
	reader := dataend.New(dataend.Options{
		Transitions: w.transitions, Snapshots: w.snapshots, LastRecord: w.opts.LastRecord, Changed: w.statusChanged,
	})
	w.sources.DataEnd = reader.Latest
	w.run(w.opts.LastRecord != nil, reader.Run)
}

func (w *wiring) addEnvironment() {
	w.sources.Environment = func() *cluster.EnvironmentReport { return nil }
	if w.opts.Environment == nil {
		return
	}

	checker := environment.New(environment.Options{
		Transitions: w.transitions, Snapshots: w.snapshots, Client: w.opts.Environment, Changed: w.statusChanged,
	})
	w.monitor.OnSample(checker.Wake)
	w.reader.OnOperation(checker.Wake)
	w.reader.OnUpdate(checker.OnUpdate)
	w.sources.Environment = checker.Latest
	w.run(true, checker.Run)
}

func (w *wiring) addLogins() {
	options := logins.Options{
		Transitions:       w.transitions,
		Snapshots:         w.snapshots,
		Client:            w.opts.Client,
		ReplicationLogins: w.credentials.ReplicationLogins,
		Changed:           w.statusChanged,
	}
	upstream, standbys := logins.NewUpstreamTester(options), logins.NewStandbyTester(options)
	w.reader.OnUpdate(standbys.OnUpdate)
	w.reader.OnOperation(standbys.OnOperation)
	w.sources.UpstreamLogin = upstream.Latest
	w.sources.Connections = standbys.Latest
	w.run(true, upstream.Run, standbys.Run)
}

func (w *wiring) addPreviews() {
	previewer := preview.New(preview.Options{
		Transitions: w.transitions,
		Snapshots:   w.snapshots,
		Client:      w.opts.Client,
		Monitor:     w.monitor,
		Changed:     w.statusChanged,
	})
	w.reader.OnOperation(previewer.OnOperation)
	w.sources.Previews = previewer.Latest
	w.run(true, previewer.Run)
}

func (w *wiring) addUnlogged() {
	w.run(true, unlogged.Recorder{Client: w.opts.Client, View: w.reader.View, History: w.progress.History}.Run)
}

func (w *wiring) addReporter() {
	o := w.opts
	w.reporter = report.New(report.Options{
		Sources:   w.sources,
		Snapshots: w.snapshots,
		Identity: report.Identity{
			DataDirID:               w.dataDirID,
			Program:                 o.Program,
			Peer:                    o.Peer,
			Zone:                    o.Zone,
			Priority:                o.Priority,
			CanBeMaster:             o.CanBeMaster,
			CanBeSynchronousReplica: o.CanBeSynchronousReplica,
		},
		Setup:        o.Setup,
		InPod:        o.InPod,
		Postmaster:   o.Postmaster,
		Dependencies: o.Dependencies,
		StoreTimeout: o.StoreTimeout,
		Clock:        o.Clock,
	})
	w.metrics = append(w.metrics, w.reporter.Register)
}

// addPublisher returns the signal that is notified after each publication.
func (w *wiring) addPublisher() (published mono.Signal) {
	published = mono.NewSignal()
	w.publisher = clusterview.NewPublisher(clusterview.PublisherOptions{
		Transitions:   w.transitions,
		Cluster:       w.reader,
		Store:         w.opts.Store,
		UID:           w.uid,
		NewUID:        w.opts.NewUID,
		Liveness:      w.opts.Health.Loop("publish"),
		Info:          w.reporter.Info,
		MayReplace:    w.mayReplace,
		SuspectedAt:   func() mono.Time { return w.sources.MasterWatch.Status().SuspectedAt },
		StatusChanged: w.statusChanged,
		Published:     published,
		UpToDate:      w.progress.RecordUpToDate,
	})
	w.run(true, w.publisher.Run)
	return published
}

func (w *wiring) addExecutor(published mono.Signal) {
	o := w.opts
	w.executor = execute.New(execute.Options{
		Setup:              o.Setup,
		InPod:              o.InPod,
		ResyncWithoutAside: o.ResyncWithoutAside,
		Postmaster:         o.Postmaster,
		Client:             o.Client,
		DataDirectory:      o.DataDirectory,
		Upgrader:           o.Upgrader,
		Credentials:        w.credentials,
		Grants:             w.grantor,
		Archiver:           w.archiver,
		DialPeer:           o.DialPeer,
		Cluster:            w.reader,
		Publisher:          w.publisher,
		Monitor:            w.monitor,
		Slots:              w.slots,
		Stored:             w.stored,
		Memory:             w.memory,
		Snapshots:          w.snapshots,
		Progress:           w.progress,
		Wake:               w.wakeExecutor,
		Published:          published,
		Changed:            w.statusChanged,
		BackendsHang:       w.backendsHang,
		Liveness:           o.Health.Loop("converge"),
		Transitions:        w.transitions,
	})
	w.monitor.OnSample(w.executor.OnSample)
	w.reader.OnOperation(w.wakeExecutor.Notify)
	w.run(true, w.executor.RunSteps, w.executor.RunPositionWriter)
	w.run(o.Upgrader != nil, w.executor.RunUpgradeTasks)
}

// onUpdate is called after each read of the cluster data, a switchover or a pause.
func (w *wiring) onUpdate(update clusterview.Update) {
	view := w.reader.View()
	if view.Data != nil {
		w.progress.Metrics.RecordClusterData()
		w.opts.Client.SetRequestTimeout(view.Settings().RequestTimeout.Duration)
		w.executor.OnClusterSeen()
	}
	if view.ClusterUID != w.stored.State().Keeper.ClusterUID {
		if err := w.stored.Update(state.ClusterSeen(view.ClusterUID)); err != nil {
			w.log.Error("cannot save local state", zap.Error(err))
		}
	}

	if update.Changed {
		w.grantor.viewChanged.Notify()
		w.wakeExecutor.Notify()
	}
	if update.PositionsNeeded {
		w.monitor.RequestRefresh() // an election may be waiting for this instance's position
	}
}
