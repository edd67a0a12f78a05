package conf

import (
	"testing"

	"stolon/internal/cluster"
)

// protocol.md K33.
func TestPostgreSQLGetsRestoreCommandOnlyIfTheArchiveIsItsOnlySource(t *testing.T) {
	external := func(conninfo string) *cluster.FollowConfig {
		return &cluster.FollowConfig{
			Type:                    cluster.FollowExternal,
			StandbySettings:         &cluster.StandbySettings{PrimaryConninfo: conninfo},
			ArchiveRecoverySettings: &cluster.ArchiveRecoverySettings{RestoreCommand: "external"},
		}
	}
	for name, tt := range map[string]struct {
		follow           *cluster.FollowConfig
		postgres, keeper string
	}{
		"member":       {&cluster.FollowConfig{Type: cluster.FollowInternal}, FetchedWALCommand, "own"},
		"streaming":    {external("host=outside"), FetchedWALCommand, "external"},
		"archive only": {external(""), "external", ""},
	} {
		parameters := map[string]string{RestoreCommand: "own", "archive_mode": "always", ArchiveCommand: "store"}
		r := Renderer{
			Data: &cluster.ClusterData{Cluster: &cluster.Cluster{Spec: &cluster.Spec{}}},
			DB:   &cluster.DB{Spec: &cluster.DBSpec{FollowConfig: tt.follow, PGParameters: parameters}},
		}
		config := r.Render(Standby, AllUsers)
		if got := config.Recovery.Parameters()[RestoreCommand]; got != tt.postgres {
			t.Errorf("%s: PostgreSQL runs %q, want %q", name, got, tt.postgres)
		}
		if got := r.MissingWALCommand(); got != tt.keeper {
			t.Errorf("%s: the keeper runs %q, want %q", name, got, tt.keeper)
		}
		if got := config.Parameters[ArchiveCommand]; got != "store" {
			t.Errorf("%s: archive_command = %q, want the user's", name, got)
		}
	}
}

func TestFetchedWALCommandLeavesNoRestartPending(t *testing.T) {
	for _, tt := range []struct {
		major               int
		mode                Mode
		users, before, want string
	}{
		{13, Standby, "own", "", ""},
		{13, Standby, "", FetchedWALCommand, FetchedWALCommand},
		{13, Parked, "own", FetchedWALCommand, FetchedWALCommand},
		{13, Primary, "own", FetchedWALCommand, FetchedWALCommand},
		{14, Standby, "own", "", FetchedWALCommand},
		{14, Standby, "", FetchedWALCommand, ""},
		{14, Primary, "own", FetchedWALCommand, ""},
	} {
		r := Renderer{
			Data: &cluster.ClusterData{Cluster: &cluster.Cluster{Spec: &cluster.Spec{}}},
			DB:   &cluster.DB{Spec: &cluster.DBSpec{PGParameters: map[string]string{RestoreCommand: tt.users}}},
		}
		r.Instance.MajorVersion, r.Instance.FileParameters = tt.major, map[string]string{RestoreCommand: tt.before}
		if got := Parse(File(r.RenderForReload(tt.mode, AllUsers)))[RestoreCommand]; got != tt.want {
			t.Errorf("%+v: restore_command = %q", tt, got)
		}
	}
}
