package pgconfig

import (
	"testing"

	"stolon/internal/postgresql/conf"
)

func TestArchiveCommandIsGuardedWhereItMayGetEmptyHistoryFiles(t *testing.T) {
	for _, tt := range []struct{ mode, restore, command, want string }{
		{"on", "", "store", "store"},
		{"always", "", "store", conf.GuardArchiveCommand("store")},
		{"on", "fetch", "store", conf.GuardArchiveCommand("store")},
		{"always", "fetch", "", ""},
	} {
		params := map[string]string{"archive_mode": tt.mode, RestoreCommand: tt.restore, conf.ArchiveCommand: tt.command}
		if guardArchiveCommand(params); params[conf.ArchiveCommand] != tt.want {
			t.Errorf("%+v: got %q", tt, params[conf.ArchiveCommand])
		}
	}
}
