package execute

import (
	"go.uber.org/zap"

	"stolon/internal/mono"
)

// New returns an Executor. It does no I/O, and keeps no reference to the options.
func New(o Options) *Executor {
	w := wiring{Options: o, log: o.Transitions.Logger, clock: o.Transitions.Clock, canceler: &canceler{}}
	w.createHelpers()
	w.createInstanceUnits()

	units := &dispatcher{
		instance: w.instance, reloader: w.reloader, slots: w.slots, walFetcher: w.walFetcher, origin: w.origin,
		promoter: w.newPromoter(), switcher: w.newSwitcher(),
		provisioner: w.newProvisioner(), rejoiner: w.newRejoiner(),
		upgrader: w.newUpgrader(), maintainer: w.newMaintainer(),
	}
	return &Executor{
		loop:     w.newLoop(units),
		instance: w.instance,
		lostWAL:  w.instance.lostWAL,
		tasks: &upgradeTasks{
			programs: o.Upgrader, credentials: o.Credentials, reader: o.Cluster, inputs: w.inputs,
			results: o.Progress, log: w.log, wake: mono.NewSignal(),
		},
	}
}

// wiring holds the options and the parts that several units use, only while New runs.
type wiring struct {
	Options
	log   *zap.Logger
	clock mono.Clock

	canceler  *canceler
	inputs    inputSource
	origin    originWriter
	timelines *timelineRegistry

	instance   *instance
	reloader   *reloader
	slots      *slotManager
	walFetcher *walFetcher
	oldData    *oldData
}

func (w *wiring) createHelpers() {
	w.inputs = inputSource{
		snapshots: w.Snapshots, clock: w.clock, setup: w.Setup, inPod: w.InPod, credentials: w.Credentials,
	}
	w.origin = originWriter{reader: w.Cluster, stored: w.Stored, monitor: w.Monitor}
	w.timelines = &timelineRegistry{reader: w.Cluster, stored: w.Stored}
}

func (w *wiring) createInstanceUnits() {
	w.instance = &instance{
		process: w.Postmaster, sql: w.Client, dataDir: w.DataDirectory, archiver: w.Archiver,
		reader: w.Cluster, publisher: w.Publisher, monitor: w.Monitor, stored: w.Stored,
		memory: w.Memory, inputs: w.inputs, canceler: w.canceler,
		statusChanged: w.Changed, transitions: w.Transitions, log: w.log, clock: w.clock,
		lostWAL: newLostWALDetector(lostWALOptions{
			Transitions: w.Transitions, Cluster: w.Cluster, Saved: w.Stored,
			Publisher: w.Publisher, Published: w.Published, HasWALUpTo: w.DataDirectory.HasWALUpTo,
		}),

		backendsHang: w.BackendsHang,
	}
	w.reloader = &reloader{
		certificates: certificateReloader{process: w.Postmaster, memory: w.Memory, transitions: w.Transitions},

		process: w.Postmaster, sql: w.Client,
		reader: w.Cluster, monitor: w.Monitor, stored: w.Stored,
		memory: w.Memory, inputs: w.inputs, canceler: w.canceler,
		metrics: w.Progress.Metrics, compatLog: w.Progress.CompatLog, transitions: w.Transitions, log: w.log,
	}
	w.slots = &slotManager{
		client: w.Client, dataDir: w.DataDirectory, monitor: w.Monitor, stored: w.Stored,
		lister: w.Slots, progress: w.Progress, transitions: w.Transitions,
	}
	w.walFetcher = &walFetcher{
		process: w.Postmaster, dataDir: w.DataDirectory,
		monitor: w.Monitor, snapshots: w.Snapshots, memory: w.Memory, canceler: w.canceler, log: w.log, clock: w.clock,
	}
	w.oldData = &oldData{
		dataDir: w.DataDirectory, parent: w.Setup.DataDir,
		timelines: w.timelines, stored: w.Stored, monitor: w.Monitor, log: w.log,
	}
}

func (w *wiring) newPromoter() *promoter {
	return &promoter{
		process: w.Postmaster, sql: w.Client, dataDir: w.DataDirectory, credentials: w.Credentials, dialPeer: w.DialPeer,
		instance: w.instance, reloader: w.reloader, slots: w.slots, walFetcher: w.walFetcher, timelines: w.timelines,
		reader: w.Cluster, monitor: w.Monitor, stored: w.Stored, memory: w.Memory,
		history: w.Progress.History, log: w.log, clock: w.clock,
	}
}

func (w *wiring) newSwitcher() *switcher {
	return &switcher{
		process: w.Postmaster, sql: w.Client, dataDir: w.DataDirectory, instance: w.instance,
		reader: w.Cluster, publisher: w.Publisher, monitor: w.Monitor, snapshots: w.Snapshots, memory: w.Memory,
		slots: w.Slots, log: w.log, clock: w.clock,
	}
}

func (w *wiring) newProvisioner() *provisioner {
	return &provisioner{
		process: w.Postmaster, sql: w.Client, dataDir: w.DataDirectory, credentials: w.Credentials,
		instance: w.instance, oldData: w.oldData,
		reader: w.Cluster, monitor: w.Monitor, stored: w.Stored, origin: w.origin, memory: w.Memory,
		activity: w.Progress.Activity, log: w.log,
	}
}

func (w *wiring) newRejoiner() *rejoiner {
	return &rejoiner{
		sql: w.Client, dataDir: w.DataDirectory, credentials: w.Credentials, archiver: w.Archiver, grants: w.Grants,
		instance: w.instance, oldData: w.oldData, timelines: w.timelines, withoutAside: w.ResyncWithoutAside,
		reader: w.Cluster, monitor: w.Monitor, stored: w.Stored, origin: w.origin, memory: w.Memory,
		activity: w.Progress.Activity, history: w.Progress.History, metrics: w.Progress.Metrics,
		log: w.log, clock: w.clock,
	}
}

func (w *wiring) newUpgrader() *upgrader {
	return &upgrader{
		programs: w.Upgrader, credentials: w.Credentials, instance: w.instance, oldData: w.oldData,
		monitor: w.Monitor, stored: w.Stored, memory: w.Memory,
		results: w.Progress, log: w.log, clock: w.clock,
	}
}

func (w *wiring) newMaintainer() *maintainer {
	return &maintainer{
		leftovers: leftoverSkipper{dataDir: w.DataDirectory, sql: w.Client, stored: w.Stored, log: w.log},

		certificates: w.reloader.certificates, sql: w.Client, credentials: w.Credentials, oldData: w.oldData,
		memory: w.Memory, transitions: w.Transitions,
	}
}

func (w *wiring) newLoop(units *dispatcher) *loop {
	return &loop{
		inspector: &inspector{
			process: w.Postmaster, sql: w.Client, dataDir: w.DataDirectory, slots: w.slots, timelines: w.timelines,
			reader: w.Cluster, monitor: w.Monitor, stored: w.Stored, memory: w.Memory, inputs: w.inputs,
			activity: w.Progress.Activity, history: w.Progress.History, statusChanged: w.Changed,
			transitions: w.Transitions, log: w.log, clock: w.clock,
		},
		units:    units,
		reporter: stepReporter{progress: w.Progress, snapshots: w.Snapshots, changed: w.Changed, transitions: w.Transitions},
		exited:   w.Postmaster.Exited, grants: w.Grants, canceler: w.canceler,
		reader: w.Cluster, monitor: w.Monitor, memory: w.Memory, inputs: w.inputs,
		wake: w.Wake, liveness: w.Liveness, transitions: w.Transitions, clock: w.clock,
		backoff: mono.Backoff{Min: minStepBackoff, Max: maxStepBackoff},
	}
}
