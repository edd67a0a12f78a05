package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
)

// initialize chooses the initial master, and waits until it has its data.
func initialize(d *draft) {
	clearForceFail(d)

	status, master := &d.data.Cluster.Status, d.data.Master()
	switch {
	case status.Master == "":
		chooseInitialMaster(d)

	case master == nil || d.detector.ConvergenceTimedOut(master):
		d.emit(event.Event{Code: event.InitTimedOut, DB: status.Master})
		d.data.DBs = map[string]*cluster.DB{}
		status.Master = ""
		if !d.data.IsFenced() { // only an operator's edit leads here
			fence(d, event.InitTimedOut.Text())
		}

	default:
		awaitInitialMaster(d, master)
	}
}

// awaitInitialMaster ends the initialization once the master runs with its data.
func awaitInitialMaster(d *draft, master *cluster.DB) {
	report := d.detector.State.Report(master)
	isReady := report != nil && report.Healthy && detector.Converged(master) && master.Status.Healthy
	if !isReady {
		// A new database is created on another keeper after initTimeout. A restore and an adoption have no timeout.
		needsThisKeeper := master.Spec.InitMode != cluster.InitNew
		if needsThisKeeper && !d.keeperOf(master).Status.Healthy {
			waitForKeeper(d, master.Spec.KeeperUID, "its keeper is unreachable, and no other keeper can replace it")
		} else {
			d.wait(event.Event{Level: event.Debug, Message: "waiting for the initial master to initialize", DB: master.UID})
		}
		return
	}

	d.emit(dbEvent(event.ClusterInitialized, master, ""))
	master.Spec.InitMode = cluster.InitNone
	master.Spec.IncludePreviousConfig = false
	if spec := d.data.Cluster.Spec; d.settings.MergePgParameters {
		spec.PGParameters = report.PGParameters
		*d.settings = spec.Settings()
	}
	d.data.Cluster.Status.Phase = cluster.Normal
}

// waitForKeeper reports that the only keeper that can hold the initial master is unreachable.
func waitForKeeper(d *draft, keeper, why string) {
	d.wait(event.Event{Code: event.NoInitialMaster, Keeper: keeper, Why: why, Remedy: []event.Action{
		{Do: "start that keeper"},
		{Do: "initialize the cluster with another spec", Command: event.InitWithSpecCommand, LastResort: true},
	}})
}

// chooseInitialMaster creates the cluster's first DB, unless that could destroy data or no keeper is available.
func chooseInitialMaster(d *draft) {
	if len(d.data.DBs) > 0 {
		// Valid cluster data has no DBs before the initial master is chosen. An initdb could destroy the data of these DBs.
		const why = `its phase is "initializing" and it has no master, but it has dbs. Was it edited?`
		d.wait(event.Event{Code: event.InconsistentClusterData, Why: why})
		return
	}

	mode := *d.settings.InitMode
	if hasForeignData(d, mode) {
		return
	}
	keeperUID := chooseInitialKeeper(d, mode)
	if keeperUID == "" {
		return
	}

	master := &cluster.DB{
		UID:        d.in.NewUID(),
		Generation: 1,
		Spec: &cluster.DBSpec{
			KeeperUID:             keeperUID,
			InitMode:              mode,
			Followers:             []string{},
			IncludePreviousConfig: d.settings.MergePgParameters,
		},
	}
	if mode == cluster.InitNew {
		master.Spec.NewConfig = d.data.Cluster.Spec.NewConfig
	}
	if mode == cluster.InitPITR {
		master.Spec.PITRConfig = d.data.Cluster.Spec.PITRConfig
	}
	assignMasterRole(master, d.settings.Role, d.settings)

	d.data.DBs[master.UID] = master
	d.data.Cluster.Status.Master = master.UID
	d.emit(dbEvent(event.ClusterInitializing, master, ""))
}

// chooseInitialKeeper returns the keeper that the spec names, or a random one that can be master. It
// returns "" if there is none yet.
func chooseInitialKeeper(d *draft, mode cluster.InitMode) string {
	keepers := d.data.Keepers
	if mode == cluster.InitExisting {
		uid := d.settings.ExistingConfig.KeeperUID
		if k := keepers[uid]; k == nil || !k.Status.Healthy {
			waitForKeeper(d, uid, "the keeper in existingConfig is unreachable")
			return ""
		}
		return uid
	}

	if len(keepers) == 0 {
		d.wait(event.Event{Code: event.NoInitialMaster, Why: "no keepers registered"})
		return ""
	}
	var eligible []string
	for _, uid := range cluster.SortedKeys(keepers) {
		if isAvailable(d, keepers[uid]) && keepers[uid].MayBeMaster() {
			eligible = append(eligible, uid)
		}
	}
	if len(eligible) == 0 {
		d.wait(event.Event{Code: event.NoInitialMaster, Why: "no keeper is healthy and can be master"})
		return ""
	}
	return eligible[d.in.Pick(len(eligible))]
}
