package reconcile

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

func TestNextChangesSlots(t *testing.T) {
	checkNext(t, []nextCase{
		{
			"an invalidated slot is recreated",
			master(func(in *Input) { in.Observed.Slots = []postgresql.Slot{{Name: "stolon_db2", Lost: true}} }),
			is(func(s ChangeSlots) bool {
				return slices.Equal(s.Drop, []string{"stolon_db2"}) && slices.Equal(s.Create, []string{"stolon_db2"})
			}),
		},
		{
			"missing slots are created",
			master(func(in *Input) { in.Observed.Slots = []postgresql.Slot{} }),
			is(func(s ChangeSlots) bool { return slices.Equal(s.Create, []string{"stolon_db2"}) && s.Drop == nil }),
		},
		{"inactive slots of removed dbs are dropped", master(func(in *Input) {
			in.Observed.Slots = append(in.Observed.Slots, postgresql.Slot{Name: "stolon_db8"},
				postgresql.Slot{Name: "stolon_db7", Active: true},
				postgresql.Slot{Name: "mine"})
		}), is(func(s ChangeSlots) bool { return slices.Equal(s.Drop, []string{"stolon_db8"}) && s.Create == nil })},
		{
			"an inactive slot of a follower is kept",
			master(func(in *Input) { in.Observed.Slots[0].Active = false }),
			is[Done](),
		},
		{
			"no slot is created for the master itself",
			master(func(in *Input) { in.Data.DBs["db1"].Spec.Followers = []string{"db1", "db2"} }),
			is[Done](),
		},
	})
}

func TestNextHandlesUserSlots(t *testing.T) {
	checkNext(t, []nextCase{
		{
			"consumers of logical slots wait for the synchronous standby",
			master(syncLogicalSlots),
			is(func(s Reload) bool { return s.Config.Parameters[conf.SyncStandbySlots] == "stolon_db2" }),
		},
		{
			"consumers of logical slots don't wait for an unhealthy asynchronous standby",
			master(func(in *Input) { syncLogicalSlots(in); in.Data.DBs["db1"].Spec.SynchronousReplication = false }),
			is(func(s Reload) bool {
				return s.Config.Parameters[conf.SyncStandbySlots] == ""
			}),
		},
		{"a standby synchronizes logical slots", standby(syncLogicalSlots), is(func(s Reload) bool {
			return s.Config.Parameters["sync_replication_slots"] == "on" &&
				strings.Contains(s.Config.Recovery.PrimaryConninfo, "dbname=postgres")
		})},
		{
			"PostgreSQL 16 doesn't synchronize slots",
			standby(func(in *Input) { syncLogicalSlots(in); in.Observed.MajorVersion = 16 }),
			is[Done](),
		},
		{"slots that users created on a standby stay", standby(func(in *Input) {
			in.Observed.Slots = []postgresql.Slot{{Name: "backup"}, {Name: "stolon_app", Logical: true}}
		}), is[Done]()},
		{"a standby cluster's former master is stopped to drop its slots", standby(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = []postgresql.Slot{{Name: "backup", Active: true}}
		}), is[Stop]()},
		{"a former master is not stopped for synchronized slots or stolon's", standby(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = []postgresql.Slot{{Name: "app", Logical: true, Synced: true}, {Name: "stolon_db7"}}
		}), is[DropMasterSlots]()},
		{"a former master is not stopped while its slots are unknown", standby(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = nil
		}), is[Done]()},
		{"a standby of a demoted cluster is restarted to drop its copies", standby(demotedWithCopy), is[Restart]()},
		{"it is restarted only once", standby(func(in *Input) {
			demotedWithCopy(in)
			in.State.StartDroppedSyncedSlots = true
		}), is[Reload]()}, // for the parameters of a standby cluster
		{"a master that has returned keeps its slots", master(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = append(in.Observed.Slots, postgresql.Slot{Name: "app", Logical: true})
		}), is[Done]()},
		{"unknown slots block nothing", master(func(in *Input) { in.Observed.Slots = nil }), is[Done]()},
	})
}

func demotedWithCopy(in *Input) {
	in.Data.Cluster.Spec.Role = new(cluster.RoleStandby)
	in.Observed.Slots = []postgresql.Slot{{Name: "app", Logical: true, Synced: true}}
}
