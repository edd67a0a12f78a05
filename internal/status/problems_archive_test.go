package status_test

import (
	"slices"
	"stolon/internal/status"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestArchiveProblems(t *testing.T) {
	type archive = cluster.ArchiveStatus
	missing := archive{Missing: 2, FirstMissing: "000000010000000000000003", Stalled: true}
	for _, c := range []struct {
		name            string
		master, standby archive
		want            []event.Code
	}{
		{"all is archived", archive{}, archive{}, nil},
		{"a spool is full", archive{}, archive{SpoolFull: true}, []event.Code{event.ArchiveBacklog}},
		{"keepers have yet to report", archive{Missing: 2}, archive{}, []event.Code{event.ArchiveBacklog}},
		{"a standby has the files", missing, archive{Spooled: 2}, []event.Code{event.ArchiveBacklog}},
		{
			"it fails to archive them", missing, archive{Spooled: 2, Failure: "exit status 1"},
			[]event.Code{event.ArchiveBacklog},
		},
		{"it has only some", missing, archive{Spooled: 1}, []event.Code{event.ArchiveBacklog, event.ArchiveGap}},
		{"no keeper has them", missing, archive{}, []event.Code{event.ArchiveGap}},
	} {
		s := newFixture()
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) { k.Archive = c.master })
		s.editInfo("keeper1", func(k *cluster.KeeperInfo) { k.Archive = c.standby })
		var got []event.Code
		for _, p := range status.Build(s.Input).Problems {
			got = append(got, p.Code)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
