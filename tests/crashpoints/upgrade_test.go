//go:build integration

package crashpoints

import (
	"os"
	"path/filepath"
	"strings"
)

const (
	newerMajor   = "17"
	majorVersion = "select current_setting('server_version_num')::int / 10000"
)

// A crash may roll the upgrade back. The command is then repeated.
func upgrade(tr *trial) outcome {
	tr.startUpgradable()
	tr.startWriter().AwaitRows(tr.t, timeout, 1)
	tr.recordByRole()

	args := []string{"upgrade", "--yes", "--to=" + newerMajor, "--writes=wait"}
	ctl := tr.StartCtl(args...)
	return outcome{dbs: 2, hasHappened: func() bool {
		cd, err := tr.TryData()
		switch {
		case err != nil || ctl.Running():
		case ctl.AwaitExit(timeout) != 0:
			ctl = tr.StartCtl(args...)
		case cd.Upgrade() != nil:
			ctl = tr.StartCtl("upgrade", "--yes", "--finish")
		default:
			return tr.serves(newerMajor)
		}
		return false
	}}
}

// No row is written between the upgrade and its rollback, so none may be lost.
func upgradeRollback(tr *trial) outcome {
	tr.startUpgradable()
	tr.startWriter().AwaitRows(tr.t, timeout, 1)
	tr.stopWriter()
	older := tr.Proxies[0].SQL().Query(majorVersion)
	if ctl := tr.StartCtl("upgrade", "--yes", "--to="+newerMajor, "--writes=wait"); ctl.AwaitExit(timeout) != 0 {
		tr.t.Fatal(ctl.Log())
	}
	tr.awaitHealthy()

	tr.recordByRole()
	tr.StartCtl("upgrade", "--yes", "--rollback", "--writes=wait")
	writing := false
	return outcome{dbs: 2, hasHappened: func() bool {
		cd, err := tr.TryData()
		if err == nil && cd.Upgrade() == nil && !writing {
			writing = true
			tr.startWriter()
		}
		return writing && tr.serves(older)
	}}
}

// startUpgradable starts two keepers that have a newer version too. pg_upgrade needs template0, which the template
// lacks.
func (tr *trial) startUpgradable() {
	version, _ := os.ReadFile(filepath.Join(tr.env.template, "PG_VERSION"))
	if older := strings.TrimSpace(string(version)); older >= newerMajor {
		// Job crashpoints runs this.
		tr.t.Skipf("PostgreSQL %s can't be upgraded to %s", older, newerMajor)
	}
	tr.create(2, nil)
	for _, k := range tr.Keepers {
		k.Flags = []string{"--pg-upgrade-bin-path=" + os.Getenv("NEWER_PGBIN")}
	}
	tr.startKeepers()
	tr.awaitHealthy()
	master, _ := tr.Roles()
	master.SQL().Query("create table written (n int primary key); create table archived (n int)")
}

func (tr *trial) serves(major string) bool {
	got, err := tr.Proxies[0].SQL().Try(pollInterval*10, majorVersion)
	return err == nil && got == major
}
