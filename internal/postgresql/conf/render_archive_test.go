package conf

import (
	"testing"

	"stolon/internal/cluster"
)

func TestArchiveCommandIsGuardedWhereItMayGetEmptyHistoryFiles(t *testing.T) {
	for _, tt := range []struct{ mode, restore, command, want string }{
		{"on", "", "store", "store"},
		{"always", "", "store", GuardArchiveCommand("store")},
		{"on", "fetch", "store", GuardArchiveCommand("store")},
		{"always", "fetch", "", ""},
	} {
		params := map[string]string{"archive_mode": tt.mode, RestoreCommand: tt.restore, ArchiveCommand: tt.command}
		if guardArchiveCommand(params); params[ArchiveCommand] != tt.want {
			t.Errorf("%+v: got %q", tt, params[ArchiveCommand])
		}
	}
}

func TestRestoreCommandIsWrappedUnlessTheArchiveIsTheOnlySource(t *testing.T) {
	external := func(conninfo string) *cluster.FollowConfig {
		settings := &cluster.StandbySettings{PrimaryConninfo: conninfo}
		return &cluster.FollowConfig{Type: cluster.FollowExternal, StandbySettings: settings}
	}
	for name, tt := range map[string]struct {
		spec cluster.DBSpec
		want string
	}{
		"member": {cluster.DBSpec{}, WrapRestoreCommand("", "fetch", UpstreamOnly)},
		"streaming": {
			cluster.DBSpec{FollowConfig: external("host=outside")}, WrapRestoreCommand("", "fetch", AlsoArchive),
		},
		"archive only": {cluster.DBSpec{FollowConfig: external("")}, "fetch"},
		"restore":      {cluster.DBSpec{InitMode: cluster.InitPITR}, "fetch"},
	} {
		if got := (Renderer{DB: &cluster.DB{Spec: &tt.spec}}).wrapRestoreCommand("fetch"); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
