package keeper

import (
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive"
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
	"stolon/internal/keeper/unblock"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// createComponents connects the keeper's components. None of them calls back before Run.
func (k *Keeper) createComponents() (err error) {
	o, stored := k.opts, k.stored.State()
	var reconcileState snapshot.Latest[reconcile.State]
	reconcileState.Set(reconcile.NewState(stored, o.Postmaster.Exited() != nil))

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
		Transitions: k.transitions,
		Cluster:     k.reader,
		Stored:      k.stored.State,
		Client:      o.Client,
		DataReader:  o.DataReader,
		SyncList:    func() conf.SyncList { return reconcileState.Get().SyncList },
		Sampling:    o.Health.Loop("sample"),
		Accepting:   o.Health.Loop("accept"),
		Changed:     k.wakeExecutor,
		Publish:     k.statusChanged,
		OnSample:    k.onSample,
		OnProbe:     func() { k.progress.Activity.UpdateHealth() },
	}, stored.Promotion.Created)
	k.snapshots = snapshot.Source{
		Cluster:  k.reader.View,
		Instance: k.monitor.Observation,
		Stored:   k.stored.State,
		State:    reconcileState.Get,
		Shutdown: k.shutdown.Get,
	}

	k.progress = progress.New(progress.Options{
		Transitions: k.transitions, Snapshots: k.snapshots, Health: o.Health, Changed: k.statusChanged,
	})
	if k.credentials, err = newCredentials(o, k.snapshots, k.transitions, k.wakeExecutor); err != nil {
		return err
	}
	k.masterWatch = masterwatch.New(masterwatch.Options{
		Transitions:   k.transitions,
		Cluster:       k.reader,
		Monitor:       k.monitor,
		Store:         o.Store,
		SavedPosition: func() state.MasterPosition { return k.stored.State().MasterPosition },
		SavePosition:  func(p state.MasterPosition) error { return k.stored.Update(state.MasterPositionSeen(p)) },
		Prober:        o.Prober,
		AsSuperuser:   k.credentials.AsSuperuser,
		DialPeer:      o.DialPeer,
		Wake:          k.wakeMasterWatch,
		Changed:       k.statusChanged,
	})
	k.archiver = archive.New(archive.Options{
		Transitions: k.transitions,
		Backlog:     o.Backlog,
		Data:        func() *cluster.ClusterData { return k.reader.View().Data },
		KeeperUID:   func() string { return k.reader.View().KeeperUID },
		Branch:      func() wal.Branch { return k.snapshots.Load().Branch() },
		IsPrimary:   func() bool { return k.snapshots.Load().Instance.Primary },
		Changed:     k.statusChanged,
	})
	k.archiver.CountBacklog(k.stored.State().Origin.ClusterUID)
	k.disks = disks.New(k.transitions, k.reader, o.Disks, k.statusChanged)
	k.commits = commits.New(commits.Options{
		Transitions:   k.transitions,
		Client:        o.Client,
		Prober:        o.Prober,
		Snapshots:     k.snapshots,
		DegradedDisks: k.disks.Degraded,
		WALSaturated:  k.disks.WALSaturated,
		Changed:       k.statusChanged,
	})
	slotOptions := slots.Options{
		Transitions: k.transitions,
		Client:      o.Client,
		Cluster:     k.reader,
		Snapshots:   k.snapshots,
		Stored:      k.stored,
		Volumes:     k.disks.Volumes,
		Changed:     k.statusChanged,
	}
	k.reclaimer = slots.NewReclaimer(slotOptions)
	k.slots = slots.NewLister(slotOptions, k.reclaimer)
	k.retainer = slots.NewRetainer(slotOptions, k.slots, k.reclaimer)
	k.unblocker = unblock.New(unblock.Options{
		Transitions: k.transitions,
		Postmaster:  o.Postmaster,
		Client:      o.Client,
		Dial:        o.Dial,
		Cluster:     k.reader,
		Snapshots:   k.snapshots,
	})
	k.grantor = newGrantor(o, k.snapshots)
	k.roleHook = &roleHook{hook: o.RoleHook, snapshots: k.snapshots, log: k.log}
	k.reporter = k.newReporter()

	published := mono.NewSignal()
	k.publisher = clusterview.NewPublisher(clusterview.PublisherOptions{
		Transitions:   k.transitions,
		Cluster:       k.reader,
		Store:         o.Store,
		UID:           k.uid,
		NewUID:        o.NewUID,
		Liveness:      o.Health.Loop("publish"),
		Info:          k.reporter.Info,
		MayReplace:    k.mayReplace,
		SuspectedAt:   func() mono.Time { return k.masterWatch.Status().SuspectedAt },
		StatusChanged: k.statusChanged,
		Published:     published,
		UpToDate:      k.progress.RecordUpToDate,
	})
	k.executor = k.newExecutor(&reconcileState, published)
	return nil
}

func (k *Keeper) newReporter() *report.Reporter {
	o := k.opts
	return report.New(report.Options{
		Identity: report.Identity{
			DataDirID:               k.dataDirID,
			Program:                 o.Program,
			Peer:                    o.Peer,
			Zone:                    o.Zone,
			Priority:                o.Priority,
			CanBeMaster:             o.CanBeMaster,
			CanBeSynchronousReplica: o.CanBeSynchronousReplica,
		},
		Setup:              o.Setup,
		InPod:              o.InPod,
		Snapshots:          k.snapshots,
		Postmaster:         o.Postmaster,
		Client:             o.Client,
		DataDirectory:      o.DataDirectory,
		MissingExtensions:  o.MissingExtensions,
		Checkup:            o.Checkup,
		AsideSize:          o.AsideSize,
		LastRecord:         o.LastRecord,
		ResyncWithoutAside: o.ResyncWithoutAside,
		ReplicationLogins:  k.credentials.ReplicationLogins,
		Progress:           k.progress,
		Slots:              k.slots.Latest,
		Retention:          k.retainer.Latest,
		Monitor:            k.monitor,
		Disks:              k.disks,
		MasterWatch:        k.masterWatch,
		Commits:            k.commits.Latest,
		CatalogLocked:      k.commits.CatalogLocked,
		Dependencies:       o.Dependencies,
		ServingProxies:     k.grantor.servingProxies,
		ServiceEnd:         k.grantor.serviceEnd,
		Archive:            k.archiver.Status,
		Changed:            k.statusChanged,
		StoreTimeout:       o.StoreTimeout,
		Clock:              o.Clock,
		Log:                k.log,
	})
}

func (k *Keeper) newExecutor(memory *snapshot.Latest[reconcile.State], published mono.Signal) *execute.Executor {
	o := k.opts
	return execute.New(execute.Options{
		Setup:              o.Setup,
		InPod:              o.InPod,
		ResyncWithoutAside: o.ResyncWithoutAside,
		Postmaster:         o.Postmaster,
		Client:             o.Client,
		DataDirectory:      o.DataDirectory,
		Upgrader:           o.Upgrader,
		Credentials:        k.credentials,
		Grants:             k.grantor,
		Archiver:           k.archiver,
		Cluster:            k.reader,
		Publisher:          k.publisher,
		Monitor:            k.monitor,
		Slots:              k.slots,
		Stored:             k.stored,
		State:              memory,
		Snapshots:          k.snapshots,
		Progress:           k.progress,
		Wake:               k.wakeExecutor,
		Published:          published,
		Changed:            k.statusChanged,
		BackendsHang:       k.commits.BackendsHang,
		Liveness:           o.Health.Loop("converge"),
		Transitions:        k.transitions,
	})
}

func (k *Keeper) onSample() {
	k.wakeMasterWatch.Notify()
	k.commits.OnSample()
	k.unblocker.OnSample()
	k.executor.OnSample()
}

func (k *Keeper) onOperationChanged() {
	k.wakeExecutor.Notify()
	k.reporter.OperationChanged()
}

// onClusterSeen is called after each read of the cluster data, a switchover or a pause.
func (k *Keeper) onClusterSeen(changed, fenced bool) {
	k.wakeMasterWatch.Notify()
	view := k.reader.View()
	if view.Data != nil {
		k.progress.Metrics.RecordClusterData()
		k.opts.Client.SetRequestTimeout(view.Settings().RequestTimeout.Duration)
		k.executor.OnClusterSeen()
	}
	if view.ClusterUID != k.stored.State().Keeper.ClusterUID {
		if err := k.stored.Update(state.ClusterSeen(view.ClusterUID)); err != nil {
			k.log.Error("cannot save local state", zap.Error(err))
		}
	}

	if view.Switchover != nil || view.Data.IsRestarting() {
		k.reporter.ClusterChanged()
	}
	if changed {
		k.grantor.viewChanged.Notify()
		k.wakeExecutor.Notify()
	}
	if fenced {
		k.monitor.RequestRefresh() // an election may be waiting for this instance's position
	}
}
