package report

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
)

func TestArchiveProblems(t *testing.T) {
	type status = cluster.ArchiveStatus
	missing := status{Missing: 2, FirstMissing: "000000010000000000000003", Stalled: true}
	for _, c := range []struct {
		name            string
		master, standby status
		want            []Code
	}{
		{"all is archived", status{}, status{}, nil},
		{"the master's archiver fails", status{Overdue: 3}, status{}, []Code{ArchiveBacklog}},
		{"a spool is full", status{}, status{SpoolFull: true}, []Code{ArchiveBacklog}},
		{"keepers have yet to report", status{Missing: 2}, status{}, []Code{ArchiveBacklog}},
		{"a standby has the files", missing, status{Spooled: 2}, []Code{ArchiveBacklog}},
		{"it fails to archive them", missing, status{Spooled: 2, Failure: "exit status 1"}, []Code{ArchiveBacklog}},
		{"it has only some", missing, status{Spooled: 1}, []Code{ArchiveBacklog, ArchiveGap}},
		{"no keeper has them", missing, status{}, []Code{ArchiveGap}},
	} {
		s := newScene()
		s.info("keeper0", func(k *cluster.KeeperInfo) { k.Archive = c.master })
		s.info("keeper1", func(k *cluster.KeeperInfo) { k.Archive = c.standby })
		var got []Code
		for _, p := range Of(s.In).Problems {
			got = append(got, p.Code)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
