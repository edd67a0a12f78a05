package retention

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const mb = 1 << 20

var backup = cluster.WALConsumer{Slot: "stolon_backup"}

// newMaster returns the input of keeper b, which has replaced a at 500 MB, and is now at 1000 MB. The client of the
// additional slot has confirmed 200 MB to a, and nothing to b.
func newMaster() Input {
	cd := cluster.New("c", &cluster.Spec{
		MaxRetainedWal: new(uint32(900)), AdditionalMasterReplicationSlots: []string{"backup"},
	}, time.Time{})
	cd.Keepers = map[string]*cluster.Keeper{"a": {}, "b": {}}
	cd.DBs["dbb"] = &cluster.DB{UID: "dbb", Spec: &cluster.DBSpec{KeeperUID: "b"}}
	cd.Cluster.Status.Master = "dbb"

	in := Input{Now: time.Unix(1000, 0), Data: cd, DB: cd.Master(), FreeSlots: 10}
	in.Observed.Sample = postgresql.Sample{Primary: true, ServerSystemID: "1", Position: 1000 * mb, SegmentSize: 16 * mb}
	in.Observed.Redo, in.Observed.Checkpoint = 950*mb, 960*mb
	in.Observed.Slots = []postgresql.Slot{
		{Name: cluster.RetentionSlot, Position: 100 * mb}, {Name: backup.Slot, Position: 480 * mb},
	}
	in.Previous = cluster.Retention{Limit: 900 * mb, SystemID: "1", Master: "dba", Needs: []cluster.WALNeed{
		{Keeper: "a", Position: 520 * mb, Redo: 510 * mb, Connected: true},
		{Keeper: "b", Position: 500 * mb, Redo: 400 * mb, Connected: true},
		{WALConsumer: backup, Position: 200 * mb, Redo: 200 * mb, Retained: true},
	}}
	return in
}

func confirm(in *Input, slot int, position wal.LSN) {
	s := &in.Observed.Slots[slot]
	s.Active, s.Position = true, position
	in.Observed.Standbys = append(in.Observed.Standbys, postgresql.ReplicationRow{Slot: s.Name, Flush: position})
}

// rejoin lets the slot's client catch up, and makes keeper a a standby at that position.
func rejoin(in *Input, position wal.LSN) {
	confirm(in, 1, 990*mb)
	in.Data.DBs["new"] = &cluster.DB{UID: "new", Spec: &cluster.DBSpec{KeeperUID: "a"}}
	in.Observed.Slots = append(in.Observed.Slots, postgresql.Slot{Name: "stolon_new"})
	confirm(in, 2, position)
}

func follow(in *Input, replayed wal.LSN) {
	in.Data.Cluster.Status.Master = "dba"
	in.Observed.Primary, in.Observed.Replayed = false, replayed
	in.Reported, in.Previous = in.Previous, cluster.Retention{}
}

func TestRetentionSlotHoldsTheOldestNeed(t *testing.T) {
	type outcome struct {
		to                    wal.LSN // in MB
		drop, create, givenUp bool
	}
	limit := func(megabytes uint32) func(*Input) {
		return func(in *Input) { in.Data.Cluster.Spec.MaxRetainedWal = &megabytes }
	}
	for name, tt := range map[string]struct {
		edit func(*Input)
		want outcome
	}{
		"a new slot says nothing":     {func(*Input) {}, outcome{to: 200}},
		"connected without a reply":   {func(in *Input) { in.Observed.Slots[1].Active = true }, outcome{to: 200}},
		"the client replies":          {func(in *Input) { confirm(in, 1, 300*mb) }, outcome{to: 300}},
		"the former master is absent": {func(in *Input) { confirm(in, 1, 990*mb) }, outcome{to: 400}},
		"it lacks the checkpoint":     {func(in *Input) { rejoin(in, 955*mb) }, outcome{to: 400}},
		"it has caught up":            {func(in *Input) { rejoin(in, 970*mb) }, outcome{to: 950}},
		"the client has come and gone": {func(in *Input) {
			in.InitialSlots = []postgresql.Slot{{Name: backup.Slot, Position: 470 * mb}}
		}, outcome{to: 400}},
		"both were removed": {func(in *Input) {
			in.Data.Cluster.Spec.AdditionalMasterReplicationSlots = nil
			delete(in.Data.Keepers, "a")
		}, outcome{to: 950}},
		"nothing was reported": {func(in *Input) { in.Previous = cluster.Retention{} }, outcome{}},

		"one is beyond the limit":  {limit(700), outcome{to: 400, givenUp: true}},
		"all are beyond the limit": {limit(10), outcome{to: 990, givenUp: true}},
		"little free space": {func(in *Input) {
			in.Disk = cluster.Volume{Total: 4000 * mb, Free: 900 * mb}
		}, outcome{to: 400, givenUp: true}},
		"started without the store": {func(in *Input) {
			in.Data, in.DB = nil, nil
			in.Previous.Limit = 700 * mb
		}, outcome{to: 400, givenUp: true}},

		"a standby":         {func(in *Input) { follow(in, 1000*mb) }, outcome{to: 200}},
		"a lagging standby": {func(in *Input) { follow(in, 150*mb) }, outcome{to: 150}},
		"the master has other WAL": {func(in *Input) {
			follow(in, 1000*mb)
			in.Reported.SystemID = "2"
		}, outcome{to: 950}},

		"invalidated": {
			func(in *Input) { in.Observed.Slots[0].Lost = true }, outcome{drop: true, create: true, givenUp: true},
		},
		"no free slot": {func(in *Input) { in.FreeSlots = 0 }, outcome{drop: true, givenUp: true}},
		"no free slot after a restart": {func(in *Input) {
			in.Data.Cluster.Spec.MaxStandbys = new(uint16(1))
		}, outcome{drop: true, givenUp: true}},
		"the last free slots are for others": {func(in *Input) {
			in.FreeSlots, in.Observed.Slots = 2, nil
		}, outcome{givenUp: true}},
		"turned off just now": {limit(0), outcome{}},
		"turned off": {func(in *Input) {
			limit(0)(in)
			in.Previous = Next(*in).Retention
		}, outcome{drop: true}},
	} {
		in := newMaster()
		tt.edit(&in)
		d := Next(in)
		need, _ := d.Retention.Need(backup)
		if got := (outcome{d.AdvanceTo / mb, d.Drop, d.Create, need.IsAbandoned()}); got != tt.want {
			t.Errorf("%s: got %#v, want %#v", name, got, tt.want)
		}
	}
}
