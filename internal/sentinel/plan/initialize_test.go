package plan

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/fixture"
)

func checkInitialize(t *testing.T, eval func(*draft) bool, setup ...fixture.Edit) fixture.Predicate {
	initdb := func(f *fixture.Cluster) {
		f.M.Spec.InitMode, f.Settings.InitMode = cluster.InitNew, new(cluster.InitNew)
	}
	return check(t, func(d *draft) bool {
		initialize(d)
		return eval(d)
	}, initializing, initdb, fixture.All(setup...))
}

func TestInitializationCompletes(t *testing.T) {
	p := checkInitialize(t, func(d *draft) bool { return d.data.Cluster.Status.Phase == cluster.Normal })
	p.True("master ready")
	p.False("converging", fixture.Converging("m"))
	p.False("unhealthy", fixture.Unhealthy("m"))
	p.False("reported unhealthy", fixture.ReportedUnhealthy("m"))
	p.False("no report", fixture.NoReport("m"))

	merged := func(d *draft) bool { return d.data.Cluster.Spec.PGParameters["work_mem"] == "9MB" }
	p = checkInitialize(t, merged, func(f *fixture.Cluster) {
		f.M.Report.PGParameters = map[string]string{"work_mem": "9MB"}
	})
	p.True("parameters are merged")
	p.False("unless that is turned off", func(f *fixture.Cluster) { f.Settings.MergePgParameters = false })
}

func TestIrreplaceableInitialKeeperIsAProblem(t *testing.T) {
	restore := func(f *fixture.Cluster) { f.M.Spec.InitMode = cluster.InitPITR }

	p := checkInitialize(t, func(d *draft) bool { return len(event.Problems(d.out.Waiting)) == 1 }, fixture.Unhealthy("m"))
	p.True("restore, keeper unhealthy", restore, fixture.KeeperUnhealthy("m"))
	p.False("restore in progress", restore)
	p.False("initdb, keeper unhealthy", fixture.KeeperUnhealthy("m"))
}

func TestInitializationTimesOut(t *testing.T) {
	timeout := fixture.New().Settings.InitTimeout.Duration
	late := fixture.All(fixture.After(0), fixture.Initializing("m"), fixture.After(timeout+1))

	p := checkInitialize(t, func(d *draft) bool { return d.data.Cluster.Status.Master == "" }, late)
	p.True("after initTimeout")
	p.False("at initTimeout", fixture.After(timeout))
	p.True("master removed", fixture.After(0), fixture.Removed("m"))

	p = checkInitialize(t, func(d *draft) bool { return d.data.IsFenced() && d.data.Proxy.Generation == 1 }, late)
	p.True("an edited route is fenced", fixture.RoutedTo("m"))
	p.False("an empty route stays as it is")
}

func TestInitialMasterIsChosen(t *testing.T) {
	chosen := func(d *draft) bool { return d.data.Cluster.Status.Master == "new" }
	empty := fixture.All(fixture.MasterIs(""), fixture.Removed("m", "a", "b"))

	p := checkInitialize(t, chosen, empty)
	p.True("healthy keepers")
	p.False("none healthy", fixture.KeeperUnhealthy("m", "a", "b"))
	p.False("none can be master", fixture.NeverMaster("m", "a", "b"))
	p.False("no keepers", func(f *fixture.Cluster) { clear(f.Data.Keepers) })
	p.False("edited cluster data with a DB", func(f *fixture.Cluster) { f.Data.DBs["a"] = f.A.DB })
	p.False("foreign data", foreign("a", cluster.ForeignData{ClusterUID: "other"}))

	p = checkInitialize(t, chosen, empty, func(f *fixture.Cluster) {
		f.Data.Cluster.Spec.InitMode = new(cluster.InitExisting)
		f.Data.Cluster.Spec.ExistingConfig = &cluster.ExistingConfig{KeeperUID: "ka"}
		f.Settings = f.Data.Cluster.Spec.Settings()
	})
	p.True("the named keeper")
	p.False("it is unhealthy", fixture.KeeperUnhealthy("a"))
	p.False("it is unknown", func(f *fixture.Cluster) { delete(f.Data.Keepers, "ka") })
}
