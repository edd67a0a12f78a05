//go:build integration

package integration

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"stolon/tests/lib/harness"
)

// The procedure in doc/getting-started/upgrade.md; internal/archtest compares them.
//
//go:embed testdata/by_hand.sh
var manualSwitchoverScript string

// The procedure moves the master and loses nothing, although replication is asynchronous beforehand.
func TestManualSwitchoverLosesNothing(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: defaults(asyncOnly.spec)})
	master, _ := c.Roles()
	p := c.Proxies[0].SQL()
	w := harness.StartWriter(p)
	w.AwaitRows(t, waitTimeout, 20)
	cmd := exec.Command("bash", "-c", manualSwitchoverScript)
	cmd.Env = append(
		os.Environ(),
		"PATH="+filepath.Dir(programs.ctl)+":"+harness.PGBin()+":"+os.Getenv("PATH"),
		"master="+master.UID,
		"PGHOST="+p.Host,
		"PGPORT="+p.Port,
		"PGUSER="+p.User,
		"PGPASSWORD="+p.Password,
		"PGDATABASE=postgres",
	)
	cmd.Env = append(cmd.Env, c.Environment()...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c.AwaitNewMaster(waitTimeout, master)
	w.AwaitRows(t, waitTimeout, 20)
	w.WantAll(t, p)
}
