package reconcile

import (
	"slices"

	"stolon/internal/cluster"
)

// Steps of an upgrade to another major version (protocol.md, "The upgrade").
type (
	// RunUpgrade runs pg_upgrade on the master, once its shutdown is complete.
	RunUpgrade struct {
		Reason
		Upgrade *cluster.Upgrade
	}

	// UndoUpgrade returns the master's data to its place after pg_upgrade, if the new version has never started.
	UndoUpgrade struct{ Reason }

	// SwitchVersion replaces the stopped data after the upgrade has replaced the cluster's DBs.
	SwitchVersion struct {
		Reason
		Upgrade *cluster.Upgrade
		Method  SwitchMethod
		// Master is the keeper's DB if that is the master, and otherwise nil.
		Master *cluster.DB
	}
)

// SwitchMethod says what a SwitchVersion does with the data.
type SwitchMethod int

// The methods of a SwitchVersion.
const (
	// InstallUpgraded puts the result of pg_upgrade in place.
	InstallUpgraded SwitchMethod = iota
	// KeepOldVersion keeps a standby's data until the upgrade is finished.
	KeepOldVersion
	// RevertToOldVersion puts the data that KeepOldVersion has kept back in place.
	RevertToOldVersion
	// SetOldVersionAside keeps data that may be unique, until an operator removes it (protocol.md K9).
	SetOldVersionAside
)

// nextInUpgrade returns the step that an upgrade requires before any other, or nil. NextUpgradeTask returns the tasks.
//
//	phase       master's keeper                      other keepers
//	checking    task CheckUpgrade                    task CheckUpgrade
//	stopping    the steps of a switchover
//	running     RunUpgrade
//	starting    SwitchVersion: InstallUpgraded       SwitchVersion: KeepOldVersion or SetOldVersionAside
//	served      task AnalyzeUpgraded                 Resync, like any new standby
//	reverting                                        the fallback's SwitchVersion: RevertToOldVersion
//	finishing   task RemoveOldVersion                task RemoveOldVersion; after a rollback, RevertToOldVersion first
//
// pg_upgrade is never resumed or repeated. RunUpgrade first records state.State.Upgrading. If the keeper is killed, its
// next process finds that record and stays Idle. The sentinel aborts the upgrade, because the keeper is down or has
// another boot UUID. UndoUpgrade then terminates what is left of pg_upgrade and puts the old data back, and the master
// starts as after an aborted switchover, unless a failover has replaced it.
func nextInUpgrade(in Input) Step {
	u := in.Data.Upgrade()
	hasBegun := in.Stored.Upgrading != ""

	switch {
	case hasBegun && !continuesBegunUpgrade(in):
		return UndoUpgrade{Because("the upgrade was aborted")}
	case runsPgUpgrade(in) && u.In(cluster.UpgradeRunning):
		if hasBegun || u.BootUUID != in.Process.BootUUID {
			return Idle{Because("an upgrade of this master is in progress")}
		}
		return RunUpgrade{Because("upgrade to PostgreSQL %v", u.To), u}
	case hasOtherVersion(in):
		return switchVersion(in, u)
	}
	return nil
}

// mayBeRolledBack reports whether the sentinel would discard the master's data by itself after a failure. Users must
// not commit there yet, even if they bypass the proxies (protocol.md U2).
func mayBeRolledBack(in Input) bool { return in.Data.Upgrade().In(cluster.UpgradeStarting) }

// runsPgUpgrade reports whether there is an upgrade, and this keeper is the one that runs pg_upgrade for it.
func runsPgUpgrade(in Input) bool {
	u := in.Data.Upgrade()
	return u != nil && u.Master.KeeperUID == in.Process.KeeperUID
}

// continuesBegunUpgrade reports whether the cluster still wants the result of the pg_upgrade that this keeper has
// begun.
func continuesBegunUpgrade(in Input) bool {
	if !runsPgUpgrade(in) {
		return false
	}
	u := in.Data.Upgrade()
	return u.ID == in.Stored.Upgrading && u.In(cluster.UpgradeRunning, cluster.UpgradeStarting)
}

// switchVersion returns the next step toward exchanging data for which hasOtherVersion is true, or nil if the data must
// stay for now.
func switchVersion(in Input, u *cluster.Upgrade) Step {
	step := SwitchVersion{Reason: Because("an upgrade has replaced the cluster's instances"), Upgrade: u}
	if db := in.DB(); db != nil && db == in.Data.Master() {
		step.Master = db
	}

	isRolledBack := u.In(cluster.UpgradeReverting, cluster.UpgradeFinishing) && u.Abort != ""
	switch {
	case u.In(cluster.UpgradeReverting) && step.Master == nil:
		// Only the fallback, which is the master now, reverts in this phase. If it is lost, this keeper's data is needed.
		return nil
	case isRolledBack:
		step.Method = RevertToOldVersion
	case step.Master != nil:
		step.Method = InstallUpgraded
	case slices.ContainsFunc(u.Standbys, in.Stored.DB.Holds):
		step.Method = KeepOldVersion
	default:
		step.Method = SetOldVersionAside
	}

	if in.Observed.Running {
		return Stop{Reason: step.Reason, Method: StopWithoutArchiving}
	}
	return step
}

// hasOtherVersion reports whether the data is from before the upgrade last replaced the cluster's DBs.
func hasOtherVersion(in Input) bool {
	u := in.Data.Upgrade()
	return u != nil && slices.Contains(u.ClusterUIDs, in.Stored.Origin.ClusterUID)
}

// An UpgradeTask is a part of an upgrade that touches neither the postmaster nor its data directory. It is not a step,
// because a task and the steps must not wait for each other: ANALYZE may take hours, during which the new master needs
// slots and reloads for its standbys, and a standby must remove the old version even while it takes a base backup.
type UpgradeTask struct {
	Kind UpgradeTaskKind
	// ID is that of the upgrade if the sentinel awaits the result.
	ID string
}

// UpgradeTaskKind says what an UpgradeTask does.
type UpgradeTaskKind int

// The kinds of an UpgradeTask.
const (
	KeepPrepared     UpgradeTaskKind = iota // do nothing, and keep the data directory of the new version
	RemovePrepared                          // remove that directory
	CheckUpgrade                            // check this host, and create that directory
	AnalyzeUpgraded                         // collect the statistics of the new version
	RemoveOldVersion                        // remove the data of the old version
)

// NextUpgradeTask returns the task that is due. A running task is obsolete as soon as the result is another one.
func NextUpgradeTask(in Input) UpgradeTask {
	if mayNeedPrepared(in) {
		return UpgradeTask{Kind: KeepPrepared}
	}

	u := in.Data.Upgrade()
	switch {
	case u.In(cluster.UpgradeChecking):
		if runsPgUpgrade(in) && !in.State.Applied.AdmitsPgUpgrade() {
			// The master's check can't begin until a reload has admitted pg_upgrade in pg_hba.conf.
			return UpgradeTask{Kind: KeepPrepared}
		}
		return UpgradeTask{CheckUpgrade, u.ID}
	case u.In(cluster.UpgradeServed):
		isRoutedMaster := in.DB() == in.Data.Master() && in.Data.IsMasterRouted()
		if isRoutedMaster && !u.Analyzed {
			return UpgradeTask{AnalyzeUpgraded, u.ID}
		}
	case u.In(cluster.UpgradeFinishing):
		return UpgradeTask{RemoveOldVersion, u.ID}
	}
	return UpgradeTask{Kind: RemovePrepared}
}

// mayNeedPrepared reports whether a step may still use the data directory that CheckUpgrade has created.
func mayNeedPrepared(in Input) bool {
	if in.Data == nil {
		return true // it is unknown whether there is an upgrade
	}
	if in.Stored.Upgrading != "" || hasOtherVersion(in) {
		return true // an UndoUpgrade or a SwitchVersion has yet to follow
	}
	return runsPgUpgrade(in) && in.Data.Upgrade().In(cluster.UpgradeStopping, cluster.UpgradeRunning)
}

// VersionSwitched means that a SwitchVersion has replaced the data.
func VersionSwitched(s *State) {
	s.Outage = Outage{}
	s.StartFailures = StartFailures{}
	s.Crashes = Crashes{}
	s.RegisteredTimeline = 0
}
