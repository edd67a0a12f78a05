package status_test

import (
	"slices"
	"stolon/internal/status"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestArchiveProblems(t *testing.T) {
	failed := cluster.HistoryEntry{What: event.MasterFailed, Keeper: "keeper1"}
	rewound := cluster.HistoryEntry{What: event.StandbyRewound, Keeper: "keeper1"}
	stop := func(k *cluster.KeeperInfo) { k.Stopping = true }
	for _, c := range []struct {
		name, mode string
		history    cluster.History
		keeper1    func(*cluster.KeeperInfo)
		want       []event.Code
	}{
		{"a standby is down", "on", nil, stop, nil},
		{"a former master is down", "on", cluster.History{failed}, stop, []event.Code{event.ArchiveGap}},
		{"it had rejoined", "on", cluster.History{failed, rewound}, stop, nil},
		{"standbys archive too", "always", cluster.History{failed}, stop, nil},
		{"nothing is archived", "off", cluster.History{failed}, stop, nil},
		{
			"it has a backlog", "on", cluster.History{failed, rewound},
			func(k *cluster.KeeperInfo) { k.Archive.Backlog = 2 }, []event.Code{event.ArchiveBacklog},
		},
	} {
		s := newFixture()
		s.Data.Cluster.Spec.PGParameters = map[string]string{"archive_mode": c.mode}
		s.History = c.history
		s.editInfo("keeper1", c.keeper1)
		var got []event.Code
		for _, p := range status.Build(s.Input).Problems {
			if p.Code == event.ArchiveGap || p.Code == event.ArchiveBacklog {
				got = append(got, p.Code)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
