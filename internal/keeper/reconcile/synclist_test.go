package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// A standby may have more of the timeline before than the primary had when it left that, and
// PostgreSQL would take it for a confirmation of what the primary writes in the same place.
func TestAStandbyOfTheTimelineBeforeConfirmsNothing(t *testing.T) {
	tests := []struct {
		name string
		edit func(in *Input, standby *cluster.DB)
		want string
	}{
		{"it may still be there", func(*Input, *cluster.DB) {}, conf.FakeStandby},
		{"it streams the new one", func(in *Input, _ *cluster.DB) { in.Observed.Joined = []string{"db2"} }, sync},
		{"it had come there before it was cut off", func(_ *Input, standby *cluster.DB) { standby.Status.TimelineID = 2 }, sync},
		{"one of two has come", func(in *Input, _ *cluster.DB) {
			in.Observed.Joined, in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db2"}, []string{"db2", "db3"}
		}, "2 (stolon_db2,stolonfakestandby)"},
		{"none of two has, and the list stays as it was at the promotion", func(in *Input, _ *cluster.DB) {
			in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db2", "db3"}
		}, conf.FakeStandby},
		{"nobody has left the first timeline", func(in *Input, _ *cluster.DB) { in.Observed.Timeline = 1 }, sync},
		{"the primary has died before its first checkpoint", func(in *Input, _ *cluster.DB) {
			down(in)
			in.Observed.Timeline = 1
			in.Stored.Promotion = state.Promotion{DB: "db1", Created: 2}
		}, conf.FakeStandby},
		{"it was removed while commits waited for it", func(in *Input, _ *cluster.DB) {
			delete(in.Data.DBs, "db2")
			inForce(in, "2 (stolon_db9,stolon_db2)")
		}, sync},
		{"it was removed, and nobody knows what commits wait for", func(in *Input, _ *cluster.DB) {
			delete(in.Data.DBs, "db2")
			in.State.Applied = nil
		}, conf.FakeStandby},
		{"it was removed before it came", func(in *Input, _ *cluster.DB) {
			delete(in.Data.DBs, "db2")
			inForce(in, conf.FakeStandby)
		}, conf.FakeStandby},
		{"commits wait for nobody", func(in *Input, _ *cluster.DB) { in.Data.DBs["db1"].Spec.SynchronousReplication = false }, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := world()
			in.Observed.Timeline, in.Observed.Joined = 2, nil
			tt.edit(&in, in.Data.DBs["db2"])
			if got := in.Renderer(in.Data.DBs["db1"]).Render(pgconfig.Primary, pgconfig.AllUsers).Parameters[pgconfig.SyncStandbyNames]; got != tt.want {
				t.Errorf("synchronous_standby_names is %q, want %q", got, tt.want)
			}
		})
	}
}
