//go:build integration

package crashpoints

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A scenario is a change of a cluster during which a crash may come.
type scenario struct {
	name string
	// run prepares a cluster with a writer, begins the recording, and triggers the change. It must not wait for
	// anything after the recording has begun, because a keeper may be killed from then on.
	run func(*trial) outcome
	// essential is a point without which a recording has missed what the scenario is about.
	essential string
}

// An outcome is the state to which a scenario must converge.
type outcome struct {
	dbs int
	// hasHappened distinguishes that state from the healthy one before the change. It may be nil.
	hasHappened  func() bool
	archivedRows int
}

func scenarios() []scenario {
	return []scenario{
		{"failover", failover, "sync-Promote-1"},
		{"switchover", switchover, "sync-Promote-1"},
		{"follow", rejoinByFollowing, "old-Start-2"},
		{"recovery", rejoinAfterCrashRecovery, "old-RecoverCrash-1"},
		{"rewind", rejoinByRewind, "old-Rewind-1"},
		{"basebackup", rejoinByBaseBackup, "old-BaseBackup-1"},
		{"adoption", adoption, "adopted-Promote-1"},
		{"pitr", pointInTimeRecovery, "restored-RestoreBackup-1"},
		{"standbycluster", standbyClusterPromotion, "master-Promote-1"},
		{"demotion", demotion, "master-StopForSwitchover-1"},
		{"upgrade", upgrade, "master-UpgradeInstall-1"},
		{"upgraderollback", upgradeRollback, "sync-UpgradeRevertToOld-1"},
	}
}

// isSampled reports whether a sample has trials of the scenario. Those of a demotion need a second cluster, and those
// of an upgrade a second version of PostgreSQL.
func (s scenario) isSampled() bool {
	return s.name != "demotion" && !strings.HasPrefix(s.name, "upgrade")
}

// The master is killed and stays down.
func failover(tr *trial) outcome {
	master, _ := tr.startWithNewMaster(3, nil)
	master.Kill()
	tr.recordByRole()
	master.KillAllOfPostgres()
	return outcome{dbs: 2, hasHappened: tr.hasOtherMaster(master)}
}

// A crash may abort the switchover.
func switchover(tr *trial) outcome {
	_, target := tr.startWithNewMaster(3, nil)
	tr.recordByRole()
	ctl := tr.StartCtl("switchover", "--yes", "--to="+target.UID)
	return outcome{dbs: 3, hasHappened: func() bool { return !ctl.Running() }}
}

// The master is shut down cleanly, so its standby receives all of its WAL.
func rejoinByFollowing(tr *trial) outcome {
	master, _ := tr.startWithNewMaster(2, nil)
	master.Kill()
	mark := master.Mark()
	if err := unix.Kill(master.Postmaster(), unix.SIGINT); err != nil {
		tr.t.Fatal(err)
	}
	master.AwaitLog(timeout, mark, "database system is shut down")
	return rejoin(tr, master)
}

// The master is killed with no WAL past the fork, and so is rewound without usePgrewind.
func rejoinAfterCrashRecovery(tr *trial) outcome {
	master, standby := tr.startWithNewMaster(2, nil)
	tr.stopWriter()
	tr.AwaitCaughtUp(timeout, master, standby)
	master.Kill()
	master.KillAllOfPostgres()
	tr.startWriter()
	return rejoin(tr, master)
}

func rejoinByRewind(tr *trial) outcome {
	return divergeAndRejoin(tr, harness.Spec{"usePgrewind": true})
}

func rejoinByBaseBackup(tr *trial) outcome { return divergeAndRejoin(tr, nil) }

// divergeAndRejoin kills the master after a commit that its standby doesn't receive. That row must disappear.
func divergeAndRejoin(tr *trial, more harness.Spec) outcome {
	master, _ := tr.startWithNewMaster(2, more)
	master.Kill()
	master.SignalServer("walsender", unix.SIGSTOP)
	master.SQL().Query("set synchronous_commit = local; insert into archived values (1)")
	master.KillAllOfPostgres()
	return rejoin(tr, master)
}

// rejoin starts the old master after the failover. Commits wait until it is the synchronous standby.
func rejoin(tr *trial, old *harness.Keeper) outcome {
	tr.Ctl("failkeeper", old.UID) // without a spare, a failover waits for failInterval
	tr.AwaitNewMaster(timeout, old)
	tr.calls.begin(map[string]*harness.Keeper{"old": old})
	old.Start()
	return outcome{dbs: 2}
}

// Everything is killed, the store is discarded, and a new cluster is made from the synchronous standby's data.
func adoption(tr *trial) outcome {
	master, standby := tr.startWithNewMaster(2, nil)
	tr.killEverything()
	tr.env.useNewName(tr.Cluster)
	tr.Ctl("init", "--yes", "--file", tr.WriteSpec(spec(adopting(standby.UID))))
	tr.Sentinels[0].Start()
	tr.Proxies[0].Start()

	tr.calls.begin(map[string]*harness.Keeper{"adopted": standby, "other": master})
	tr.startKeepers()
	return outcome{dbs: 2}
}

// A backup is recovered across a change of timeline, up to a restore point.
func pointInTimeRecovery(tr *trial) outcome {
	pitr := maps.Clone(tr.env.backup)
	pitr["recoveryTargetSettings"] = harness.Spec{"recoveryTargetName": restorePoint}
	tr.create(2, harness.Spec{"initMode": "pitr", "pitrConfig": pitr})
	restored, standby := tr.Keepers[0], tr.Keepers[1]
	standby.Flags = []string{"--can-be-master=false"}
	tr.env.copyTemplate(tr.t, restored) // to be set aside
	tr.startWriter()

	tr.calls.begin(map[string]*harness.Keeper{"restored": restored})
	tr.startKeepers()
	return outcome{dbs: 2, archivedRows: rowsAtRestorePoint}
}

// A standby cluster that has only an archive is promoted while it is several files behind.
func standbyClusterPromotion(tr *trial) outcome {
	// The last files are missing until the file "complete" exists, and are slow then.
	complete := filepath.Join(tr.t.TempDir(), "complete")
	restoreCommand := fmt.Sprintf("case %%f in %s) test -e %s && sleep 0.3 || exit 1;; esac; %s",
		strings.Join(tr.env.lastFiles, "|"), complete, tr.env.archive.RestoreCommand())
	tr.create(2, harness.Spec{
		"initMode":      "pitr",
		"pitrConfig":    harness.Spec{"dataRestoreCommand": tr.env.backup["dataRestoreCommand"]},
		"role":          "standby",
		"standbyConfig": harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": restoreCommand}},
	})
	tr.startKeepers()
	tr.AwaitHealthy(timeout, 2)
	tr.startWriter()

	master, standbys := tr.Roles()
	tr.calls.begin(map[string]*harness.Keeper{"master": master, "standby": standbys[0]})
	servers.WriteFile(tr.t, complete, "")
	tr.Ctl("promote", "--yes")
	return outcome{dbs: 2, archivedRows: archivedRows}
}

// A crash may abort the demotion. If there is a token, the other site must accept it, and have every row. The demoted
// site is then promoted again, so that the writer continues.
func demotion(tr *trial) outcome {
	tr.startWithNewMaster(2, nil)
	other := newTrial(tr.t, tr.env, crash{})
	other.create(1, tr.StandbyClusterSpec())
	other.startKeepers()
	other.AwaitHealthy(timeout, 1)

	tr.recordByRole()
	ctl := tr.StartCtl("demote", "--yes", "--file", tr.WriteSpec(harness.Spec{"standbyConfig": other.StandbyConfig()}))
	return outcome{dbs: 2, hasHappened: func() bool {
		if ctl.Running() {
			return false
		}
		token := tr.Data().UnusedToken()
		if token == "" {
			return true
		}
		out, _, _ := other.RunCtl("", "promote", "--dry-run", "--timeout=3s", "--token", token)
		if strings.Contains(out, "has all commits") {
			tr.checkRows(other.Keepers[0], outcome{})
			tr.Ctl("promote", "--yes")
		}
		return false
	}}
}
