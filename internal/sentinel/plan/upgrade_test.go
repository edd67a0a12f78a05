package plan_test

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/plan/plantest"
)

const shutdownPosition = 1000

// upgrading is a cluster of three keepers that do their part of an upgrade at once, unless fault changes their reports.
type upgrading struct {
	*plantest.Cluster
	t     *testing.T
	fault func(*cluster.KeeperInfo)
}

func newUpgrading(t *testing.T, synchronous bool) *upgrading {
	idle, err := plantest.Idle(3)
	if err != nil {
		t.Fatal(err)
	}
	c := &upgrading{Cluster: idle, t: t, fault: func(*cluster.KeeperInfo) {}}
	c.In.Data.Cluster.Spec.SynchronousReplication = &synchronous
	c.tick(5)
	return c
}

func requestUpgrade(t *testing.T, synchronous bool, request cluster.UpgradeRequest) *upgrading {
	c := newUpgrading(t, synchronous)
	c.In.Operations = cluster.Operations{cluster.OpUpgrade: {
		ID: "op", Kind: cluster.OpUpgrade, Target: c.In.Data.TargetOf(c.In.Data.Master()),
		Args: cluster.OperationArgs{Upgrade: &request},
	}}
	return c
}

func (c *upgrading) tick(seconds int) {
	for range seconds {
		if err := c.Tick(c.report); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *upgrading) report(info *cluster.KeeperInfo) {
	u, sw, pg := c.In.Data.Upgrade(), c.In.Switchover, info.PostgresState
	if u != nil {
		info.UpgradeProgress = &cluster.UpgradeProgress{ID: u.ID, Phase: u.Phase}
	}
	switch {
	case pg == nil:
	case pg.Primary:
		pg.SynchronousStandbys, pg.SyncGeneration = c.In.Data.DBs[pg.UID].Spec.SynchronousStandbys, pg.Generation
		if sw != nil {
			info.SwitchoverProgress = &cluster.SwitchoverProgress{
				Attempt: sw.Attempt, Prepared: true, Stopped: sw.Stops(), Position: shutdownPosition,
			}
		}
		pg.Healthy = !sw.Stops() && !u.In(cluster.UpgradeRunning)
	case sw.Stops() || u.In(cluster.UpgradeRunning):
		pg.XLogPos, pg.ReplayPos, pg.ReceiverUp = shutdownPosition+1, shutdownPosition+1, false
	}
	c.fault(info)
}

// reaches reports whether the upgrade is in the phase after any second of the next minute.
func (c *upgrading) reaches(phase cluster.UpgradePhase) bool {
	for range 60 {
		if c.tick(1); c.In.Data.Upgrade().In(phase) {
			return true
		}
	}
	return false
}

func (c *upgrading) advanceTo(phase cluster.UpgradePhase) *cluster.Upgrade {
	c.t.Helper()
	if !c.reaches(phase) {
		c.t.Fatalf("got upgrade %+v and results %+v, want phase %s", c.In.Data.Upgrade(), c.In.Results, phase)
	}
	return c.In.Data.Upgrade()
}

func TestUpgradeAwaitsItsFallback(t *testing.T) {
	c := requestUpgrade(t, false, cluster.UpgradeRequest{To: 17})
	c.fault = func(info *cluster.KeeperInfo) { info.PostgresState.ReplayPos = shutdownPosition }
	if c.reaches(cluster.UpgradeRunning) || !c.In.Data.IsMasterRouted() {
		t.Error("without a standby that has replayed the shutdown checkpoint, pg_upgrade ran or clients stay fenced")
	}

	c = requestUpgrade(t, false, cluster.UpgradeRequest{To: 17})
	fallback := c.advanceTo(cluster.UpgradeRunning).Fallback
	c.fault = func(info *cluster.KeeperInfo) { info.Stopping = info.UID == fallback }
	if c.reaches(cluster.UpgradeStarting) || !c.In.Data.IsMasterRouted() {
		t.Error("without the fallback's keeper, the new version was started or clients stay fenced")
	}

	c = requestUpgrade(t, false, cluster.UpgradeRequest{To: 17})
	fallback = c.advanceTo(cluster.UpgradeRunning).Fallback
	c.fault = func(info *cluster.KeeperInfo) {
		if info.UID == fallback {
			info.PostgresState.Healthy = false
		}
	}
	if c.reaches(cluster.UpgradeStarting) || !c.In.Data.IsMasterRouted() {
		t.Error("after the fallback's PostgreSQL had failed, the new version was started or clients stay fenced")
	}
}

// advanceSwitchoverTo lets time pass until the upgrade's switchover is in the phase.
func (c *upgrading) advanceSwitchoverTo(phase cluster.SwitchoverPhase) {
	c.t.Helper()
	for range 60 {
		if c.tick(1); c.In.Switchover != nil && c.In.Switchover.Phase == phase {
			return
		}
	}
	c.t.Fatalf("got the switchover %+v, want phase %s", c.In.Switchover, phase)
}

func TestUpgradeSurvivesItsLeaderBeforeTheFence(t *testing.T) {
	c := requestUpgrade(t, false, cluster.UpgradeRequest{To: 17})
	c.advanceSwitchoverTo(cluster.Preparing)
	if got := c.In.Switchover.Purpose; got != cluster.ForUpgrade {
		t.Errorf("got the purpose %q, want %q", got, cluster.ForUpgrade)
	}

	c.State, c.In.Switchover = detector.State{}, nil
	c.advanceTo(cluster.UpgradeServed)
}

func TestInterruptedUpgradeKeepsTheOldVersion(t *testing.T) {
	newLeader := func(c *upgrading) { c.State, c.In.Switchover = detector.State{}, nil }
	dropRecord := func(c *upgrading) { c.In.Data.Cluster.Status.Upgrade = nil } // as a program of 0.17 does
	failMaster := func(c *upgrading) { c.In.Data.Keepers[c.In.Data.Master().Spec.KeeperUID].Status.ForceFail = true }

	for _, tt := range []struct {
		name        string
		phase       cluster.SwitchoverPhase
		interrupt   func(*upgrading)
		movesMaster bool
	}{
		{"new leader after the fence", cluster.Stopping, newLeader, false},
		{"record dropped before the fence", cluster.Preparing, dropRecord, false},
		{"record dropped after the fence", cluster.Stopping, dropRecord, false},
		{"failkeeper before the fence", cluster.Preparing, failMaster, true},
	} {
		c := requestUpgrade(t, false, cluster.UpgradeRequest{To: 17})
		c.advanceSwitchoverTo(tt.phase)
		before := c.In.Data.Clone()
		tt.interrupt(c)
		c.tick(60)

		cd := c.In.Data
		if cd.Upgrade() != nil || c.In.Switchover != nil || cd.Cluster.UID != before.Cluster.UID || !cd.IsMasterRouted() {
			t.Errorf("%s: got the upgrade %+v, the switchover %+v and the route %q, want only a route to the old version",
				tt.name, cd.Upgrade(), c.In.Switchover, cd.RoutedDB())
		}
		if moved := cd.Master().UID != before.Master().UID; moved != tt.movesMaster {
			t.Errorf("%s: master moved: got %t, want %t", tt.name, moved, tt.movesMaster)
		}
		if result, ok := c.In.Results[cluster.OpSwitchover]; ok {
			t.Errorf("%s: got the result %+v of a switchover that was never requested", tt.name, result)
		}
	}
}

func TestUpgradeIsRolledBackOnlyUntilClientsAreRouted(t *testing.T) {
	for _, phase := range []cluster.UpgradePhase{cluster.UpgradeStarting, cluster.UpgradeServed} {
		rollsBack := phase == cluster.UpgradeStarting
		c := requestUpgrade(t, false, cluster.UpgradeRequest{To: 17, Parameters: map[string]string{"work_mem": "1MB"}})
		old := c.In.Data
		u := c.advanceTo(phase)
		for uid := range old.DBs {
			if c.In.Data.DBs[uid] != nil || c.In.Data.Cluster.UID == old.Cluster.UID {
				t.Errorf("%s: db %s or the cluster's uid is that of the old version", phase, uid)
			}
		}

		c.fault = func(info *cluster.KeeperInfo) {
			if pg := info.PostgresState; pg != nil && info.UID == u.Master.KeeperUID {
				pg.Healthy, pg.Generation, pg.StartFailures = false, 0, cluster.MaxStartFailures
			}
		}
		if got := c.reaches(cluster.UpgradeReverting); got != rollsBack {
			t.Errorf("%s: rolled back: got %t, want %t", phase, got, rollsBack)
		}
		if _, isNew := c.In.Data.Cluster.Spec.PGParameters["work_mem"]; isNew == rollsBack {
			t.Errorf("%s: got pgParameters %v", phase, c.In.Data.Cluster.Spec.PGParameters)
		}
	}
}

// Without the record, a keeper that returns would take its data for another cluster's, and never become a standby.
func TestUpgradeIsRecordedUntilEachKeeperHasFinished(t *testing.T) {
	c := requestUpgrade(t, false, cluster.UpgradeRequest{To: 17})
	absent := c.advanceTo(cluster.UpgradeServed).Fallback
	c.fault = func(info *cluster.KeeperInfo) {
		if info.UID == absent {
			info.Stopping, info.UpgradeProgress = true, nil
		}
	}
	c.In.Data.Upgrade().Phase = cluster.UpgradeFinishing
	c.tick(60)
	if got := c.In.Results[cluster.OpUpgrade]; c.In.Data.Upgrade() == nil || got.State != cluster.OperationSucceeded {
		t.Fatalf("got upgrade %+v and result %+v, want the record and a success", c.In.Data.Upgrade(), got)
	}

	c.fault = func(*cluster.KeeperInfo) {}
	if c.tick(5); c.In.Data.Upgrade() != nil {
		t.Errorf("after the keeper's return: got %+v, want no upgrade", c.In.Data.Upgrade())
	}
}

func TestUpgradeKeepsCommitsSynchronousUnlessChosen(t *testing.T) {
	for _, chosen := range []bool{false, true} {
		c := requestUpgrade(t, true, cluster.UpgradeRequest{To: 17, Asynchronous: chosen})
		c.advanceTo(cluster.UpgradeServed)
		if master := c.In.Data.Master().Spec; (len(master.ExternalSynchronousStandbys) == 0) != chosen {
			t.Errorf("asynchronous %t: got the new master %+v", chosen, master)
		}
		c.tick(5)
		if master := c.In.Data.Master().Spec; len(master.SynchronousStandbys) == 0 {
			t.Errorf("asynchronous %t: with rebuilt standbys, got the master %+v", chosen, master)
		}
	}
}

func TestAutomaticRollbackKeepsCommitsSynchronous(t *testing.T) {
	c := requestUpgrade(t, true, cluster.UpgradeRequest{To: 17, Asynchronous: true})
	u := c.advanceTo(cluster.UpgradeStarting)
	c.fault = func(info *cluster.KeeperInfo) {
		if pg := info.PostgresState; pg != nil && info.UID == u.Master.KeeperUID {
			pg.Healthy, pg.Generation, pg.StartFailures = false, 0, cluster.MaxStartFailures
		}
	}
	c.advanceTo(cluster.UpgradeReverting)
	if master := c.In.Data.Master().Spec; len(master.ExternalSynchronousStandbys) == 0 {
		t.Errorf("got the master %+v, want one whose commits wait", master)
	}
}

// The fallback's data has the pg_ident.conf from before the upgrade, whose maps the operator may have removed since.
func TestRollbackRemembersThatPgIdentWasRemoved(t *testing.T) {
	c := requestUpgrade(t, true, cluster.UpgradeRequest{To: 17, Asynchronous: true})
	c.In.Data.Cluster.Spec.PGIdent = []string{"clients web app"}
	u := c.advanceTo(cluster.UpgradeStarting)
	c.In.Data.Cluster.Spec.PGIdent = nil
	c.In.SpecExtensions = nil
	c.fault = func(info *cluster.KeeperInfo) {
		if pg := info.PostgresState; pg != nil && info.UID == u.Master.KeeperUID {
			pg.Healthy, pg.Generation, pg.StartFailures = false, 0, cluster.MaxStartFailures
		}
	}
	c.advanceTo(cluster.UpgradeReverting)
	if master := c.In.Data.Master().Spec; master.PGIdent != nil || !master.PGIdentRemoved {
		t.Errorf("got pgIdent %q, removed: %t; want it removed", master.PGIdent, master.PGIdentRemoved)
	}
}

func TestUpgradeRequiresANewArchiveLocation(t *testing.T) {
	for _, test := range []struct {
		archiver, set string
		accepted      bool
	}{
		{"archive_command", "archive_command", true},
		{"archive_command", "auto_explain.log_format", false},
		{"archive_library", "basic_archive.archive_directory", true},
		{"archive_library", "archive_command", false},
	} {
		c := requestUpgrade(t, false, cluster.UpgradeRequest{To: 17, Parameters: map[string]string{test.set: "new"}})
		c.In.Data.Cluster.Spec.PGParameters = map[string]string{"archive_mode": "on", test.archiver: "old"}
		if got := c.reaches(cluster.UpgradeRunning); got != test.accepted {
			t.Errorf("%s with a new %s: accepted: got %t, want %t", test.archiver, test.set, got, test.accepted)
		}
	}
}
