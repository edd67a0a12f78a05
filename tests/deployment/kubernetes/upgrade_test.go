//go:build integration

package kubernetes

import (
	"os"
	"strings"
	"testing"

	"stolon/tests/lib/kubecluster"
)

// testMajorUpgrade follows the README's section "Major upgrades" in a cluster with backups. It rolls the first attempt
// back, and makes the second one while a client writes.
func testMajorUpgrade(t *testing.T, c *kubecluster.Cluster) {
	image := os.Getenv("STOLON_UPGRADE_IMAGE")
	if image == "" {
		t.Fatal("STOLON_UPGRADE_IMAGE is not set; run this through ./test kubernetes")
	}
	c.LoadImage(t, image, "stolon-kubernetes:pg15-17")
	d := c.NewDatabase(t, "upgrade", "restricted")
	d.CreateSharedClaim("upgrade-backups")
	d.Helm("install", "--set", "image.tag=pg15-17,backup.enabled=true,backup.existingClaim=upgrade-backups")
	d.Connect()
	app := application(t, d)
	app.Query("create table saved as select 1 as n")
	wantVersion(t, d, "15")

	upgrade := []string{
		"upgrade", "--to", "17", "--writes", "wait", "--yes",
		"--set", "archive_command=/etc/stolon/scripts/pgbackrest.sh archive %p upgraded-to-17",
	}
	stolonctl(t, d, upgrade...)
	wantVersion(t, d, "17")
	stolonctl(t, d, "upgrade", "--rollback", "--writes", "wait", "--yes")
	pgbackrest(d, "stanza-upgrade")
	wantVersion(t, d, "15")
	backUp(d, "after-rollback")

	w := d.StartWriter(0)
	stolonctl(t, d, upgrade...)
	wantVersion(t, d, "17")
	w.AwaitRows(t, timeout, 20)
	backUp(d, "after-upgrade")
	if info := pgbackrest(d, "info"); !strings.Contains(info[max(0, strings.LastIndex(info, "(17)")):], "full backup") {
		t.Errorf("want a full backup of version 17:\n%s", info)
	}

	stolonctl(t, d, "upgrade", "--finish", "--yes")
	// Neither new pods nor the setup Job may return to the old version's programs or archive.
	d.Helm("upgrade", "--reuse-values", "--set-string", "keeper.podLabels.revision=2")
	d.Kubectl("rollout", "status", "statefulset/stolon-keeper", "--timeout", timeout.String())
	wantVersion(t, d, "17")
	w.AwaitRows(t, timeout, 20)
	wantAllRows(t, d, w, "the major upgrade")
	app.AwaitQuery(timeout, "select count(*) from saved", "1")
	d.Service.AwaitQuery(timeout, "select current_setting('archive_command') like '% upgraded-to-17'", "true")
}

// wantVersion waits until the database is healthy, and checks the master's major version and that it archives.
func wantVersion(t *testing.T, d *kubecluster.Database, want string) {
	t.Helper()
	d.AwaitHealthy()
	if got := d.Service.Query("select current_setting('server_version_num')::int / 10000"); got != want {
		t.Fatalf("the master runs PostgreSQL %s, want %s", got, want)
	}
	pgbackrest(d, "check")
}
