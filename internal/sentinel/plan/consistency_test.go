package plan

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/fixture"
)

func TestNewerPrimaryContradictsTheStore(t *testing.T) {
	unknownDB := func(timeline uint64) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.A.Report.UID, f.A.Report.Generation = "other", 1
			f.A.Report.TimelineID = timeline
		}
	}

	p := check(t, storeContradicted, func(f *fixture.Cluster) { f.A.Report.Primary, f.A.Report.Generation = true, 3 })
	p.True("later generation")
	p.False("stored generation", func(f *fixture.Cluster) { f.A.Report.Generation = 2 })
	p.True("unknown DB on a later timeline", unknownDB(2))
	p.False("unknown DB on the master's timeline", unknownDB(1))
	p.False("standby", func(f *fixture.Cluster) { f.A.Report.Primary = false })
	p.False("unhealthy", fixture.ReportedUnhealthy("a"))
	p.False("other system", func(f *fixture.Cluster) { f.A.Report.SystemID = "2" })
	p.False("other cluster", foreign("a", cluster.ForeignData{}))
	p.False("the master itself", fixture.MasterIs("a"))
	p.False("no master", fixture.MasterIs(""))
	p.False("initializing", initializing)
	p.True("a later generation of a stopped keeper", fixture.Stopping("a"))
	p.True("a later generation of a silent keeper", fixture.After(failInterval+1))
	p.False("unknown DB, info of unknown age", unknownDB(2), fixture.NoHeartbeat("a"))
	p.False("unknown DB, stopped", unknownDB(2), fixture.Stopping("a"))
	p.True("unknown DB, heartbeat about to time out", unknownDB(2), fixture.After(failInterval))
	p.False("unknown DB, heartbeat timed out", unknownDB(2), fixture.After(failInterval+1))

	onDisk := func(disk cluster.Disk) fixture.Edit {
		return func(f *fixture.Cluster) { f.A.Report.Healthy, f.A.Report.Primary, f.A.Report.Disk = false, false, disk }
	}
	p.True("a primary that doesn't run", onDisk(cluster.Disk{Timeline: 2, Primary: true}))
	p.True("a standby on a later timeline", onDisk(cluster.Disk{Timeline: 2}))
	p.False("a standby on the master's timeline", onDisk(cluster.Disk{Timeline: 1}))
	p.False("a standby of a master that was promoted since", onDisk(cluster.Disk{Timeline: 2}),
		func(f *fixture.Cluster) { f.M.Report.Disk = cluster.Disk{Timeline: 2, Primary: true} })
	p.False("no report", fixture.NoReport("a"))
}

func TestFreezeOnlyFences(t *testing.T) {
	p := check(t, func(d *draft) bool {
		cd := freeze(d).Data
		return cd != nil && cd.IsFenced() && cd.Proxy.Generation == d.in.Data.Proxy.Generation+1
	})
	p.True("routed", storedRoute("m"))
	p.False("already fenced")
	p.False("no proxy object", noStoredProxy)
}

func foreign(uid string, data cluster.ForeignData) fixture.Edit {
	return func(f *fixture.Cluster) {
		map[string]*fixture.Node{"a": f.A, "b": f.B}[uid].Heartbeat.Info.Foreign = &data
	}
}

func TestForeignDataPreventsInitialization(t *testing.T) {
	prevents := func(mode cluster.InitMode) func(*draft) bool {
		return func(d *draft) bool { return hasForeignData(d, mode) }
	}
	other := foreign("a", cluster.ForeignData{ClusterUID: "other", SystemID: "9"})

	p := check(t, prevents(cluster.InitNew))
	p.False("none")
	p.True("of another cluster", other)
	p.False("may be discarded", other, func(f *fixture.Cluster) {
		f.Records.Init = &cluster.InitRecord{ClusterUID: "c", Discardable: []cluster.DataIdentity{{ClusterUID: "other"}}}
	})

	p = check(t, prevents(cluster.InitPITR))
	p.False("a restore replaces that of another cluster", other)
	p.True("but not that of this cluster", foreign("a", cluster.ForeignData{ClusterUID: "c", SystemID: "9"}))
	inPod := foreign("a", cluster.ForeignData{ClusterUID: "other", InPod: true})
	p.True("nor that in a pod", inPod)
	check(t, prevents(cluster.InitExisting)).False("which can be adopted", inPod)
}

// The initial spec has the role with which the cluster began.
func TestAdviceAfterLostStoreKeepsTheRoleOfTheData(t *testing.T) {
	namesRole := func(role string) func(*draft) bool {
		return func(d *draft) bool {
			hasForeignData(d, cluster.InitNew)
			actions := d.out.Waiting[0].Actions()
			first := slices.IndexFunc(actions, func(a event.Action) bool { return a.Command != "" })
			return strings.Contains(actions[first].Command, `"role":"`+role)
		}
	}
	primary := foreign("a", cluster.ForeignData{ClusterUID: "other"})
	standby := foreign("b", cluster.ForeignData{ClusterUID: "other", Standby: true})

	p := check(t, namesRole("standby"))
	p.True("only a standby's data", standby)
	p.False("also a primary's data", primary, standby)

	p = check(t, namesRole("master"), func(f *fixture.Cluster) { f.Settings.Role = cluster.RoleStandby })
	p.True("promoted since", primary, standby)
	p.False("still a standby cluster", standby)
}

func TestNewestForeignDataIsNamed(t *testing.T) {
	base := cluster.ForeignData{ClusterUID: "other", TimelineID: 2, Checkpoint: 100}
	standby := cluster.ForeignData{ClusterUID: "other", TimelineID: 2, Checkpoint: 100, Standby: true}
	namesA := func(d *draft) bool { return hasForeignData(d, cluster.InitNew) && d.out.Waiting[0].Keeper == "ka" }

	p := check(t, namesA, foreign("a", base), foreign("b", base))
	p.True("the first of equals")
	p.False("a is a standby's", foreign("a", standby))
	p.True("b is a standby's", foreign("b", standby))
	p.False("b is further", foreign("b", cluster.ForeignData{ClusterUID: "other", TimelineID: 2, Checkpoint: 101}))
	p.False("b is on a later timeline", foreign("b", cluster.ForeignData{ClusterUID: "other", TimelineID: 3}))
}
