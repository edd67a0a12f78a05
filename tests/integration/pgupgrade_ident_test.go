//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

// awaitMaps waits until the pg_ident.conf of each keeper has exactly these lines, apart from comments.
func awaitMaps(t *testing.T, want string, keepers ...*harness.Keeper) {
	t.Helper()
	for _, k := range keepers {
		harness.Await(t, waitTimeout, fmt.Sprintf("%s has the maps %q", k.UID, want), func() (string, bool) {
			text, err := os.ReadFile(filepath.Join(k.PGDir(), "pg_ident.conf"))
			var maps []string
			for line := range strings.Lines(string(text)) {
				if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
					maps = append(maps, line)
				}
			}
			return fmt.Sprint(maps, err), err == nil && strings.Join(maps, "\n") == want
		})
	}
}

// A rollback returns to data whose pg_ident.conf still has the maps from before the upgrade.
func TestPgIdentThroughMajorUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	const maps = "clients /^web[0-9]$ app"
	u := startUpgradable(t, 2, harness.Spec{"pgIdent": []string{maps}})
	u.writer.Stop()
	awaitMaps(t, maps, u.Keepers...)

	u.run(0, u.args("--writes=asynchronous"))
	u.AwaitHealthy(upgradeTimeout, 2)
	awaitMaps(t, maps, u.Keepers...)
	u.Patch(`{"pgIdent":null}`)
	awaitMaps(t, "", u.Keepers...)

	u.run(0, []string{"upgrade", "--rollback", "--yes", "--writes=asynchronous"})
	u.AwaitHealthy(upgradeTimeout, 2)
	u.sql.AwaitQuery(upgradeTimeout, majorVersion, u.from)
	awaitMaps(t, "", u.Keepers...)
}
