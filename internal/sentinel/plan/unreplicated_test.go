package plan

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestASwitchoverRecordsWhatItLoses(t *testing.T) {
	ask(t, []question{{
		name: "a replication slot",
		ready: func(s *stage) {
			s.Switchover = &cluster.Switchover{Attempt: "1", Master: "m", Target: "a", Position: 1000}
			s.says(s.m).Healthy = false
			s.keeper(s.m, func(k *keeperSight) {
				inventory := &cluster.Inventory{Slots: []string{"app"}}
				k.info.Handover = &cluster.Handover{Attempt: "1", Stopped: true, Position: 1000, Inventory: inventory}
			})
		},
		ask: func(s *stage) bool {
			if !s.takeOver(s.m, s.a, s.Switchover) {
				t.Fatal("the target was not elected")
			}
			return slices.ContainsFunc(s.out.Events, func(e event.Event) bool { return e.Code == event.UnreplicatedDataLost })
		},
		want: true,
		turns: []turn{
			{"no inventory", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.info.Handover.Inventory = nil }) }},
			{"synchronised to the target", func(s *stage) { s.keeper(s.a, hasSyncedSlot) }},
		},
		same: []turn{{"synchronised to another standby", func(s *stage) { s.keeper(s.b, hasSyncedSlot) }}},
	}})
}

func hasSyncedSlot(k *keeperSight) { k.info.SyncedSlots = []string{"app"} }
