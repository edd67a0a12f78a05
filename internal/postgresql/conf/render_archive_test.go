package conf

import (
	"testing"

	"stolon/internal/cluster"
)

// protocol.md K21.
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
		"member":       {&cluster.FollowConfig{Type: cluster.FollowInternal}, "", "own"},
		"streaming":    {external("host=outside"), "", "external"},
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
