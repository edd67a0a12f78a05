package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// initialize chooses the initial master, and waits until it has its data.
func initialize(d *draft) {
	clearForceFail(d, nil)

	status, master := &d.data.Cluster.Status, d.data.Master()
	switch {
	case status.Master == "":
		chooseInitialMaster(d)

	case master == nil || d.detector.ConvergenceTimedOut(master):
		d.emit(event.Event{Code: event.InitTimedOut, DB: status.Master})
		d.data.DBs = map[string]*cluster.DB{}
		status.Master = ""
		if !d.data.IsFenced() { // only an operator's edit leads here
			fence(d)
		}

	default:
		awaitInitialMaster(d, master)
	}
}

func awaitInitialMaster(d *draft, master *cluster.DB) {
	report := d.detector.State.Report(master)
	running := report != nil && report.Healthy
	if !running || !detector.Converged(master) || !master.Status.Healthy {
		code := event.WaitingForInitialMaster
		if master.Spec.InitMode != cluster.InitNew && !d.keeperOf(master).Status.Healthy {
			code = event.InitialKeeperUnreachable
		}
		d.wait(dbEvent(code, master, ""))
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

func chooseInitialMaster(d *draft) {
	if len(d.data.DBs) > 0 {
		// There are no DBs before the initial master. An initdb could destroy their data.
		d.wait(event.Event{Code: event.InconsistentClusterData})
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
			d.wait(event.Event{Code: event.ExistingKeeperUnreachable, Keeper: uid})
			return ""
		}
		return uid
	}

	if len(keepers) == 0 {
		d.wait(event.Event{Code: event.NoKeepersRegistered})
		return ""
	}
	var eligible []string
	for _, uid := range cluster.SortedKeys(keepers) {
		if isAvailable(d, keepers[uid]) && election.CanBeMaster(keepers[uid]) {
			eligible = append(eligible, uid)
		}
	}
	if len(eligible) == 0 {
		d.wait(event.Event{Code: event.NoEligibleInitialMaster})
		return ""
	}
	return eligible[d.in.Pick(len(eligible))]
}
