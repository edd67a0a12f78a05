//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// An operation is a row of doc/operations/runbook.md: an incident and its procedure.
type operation struct {
	row string // as named on the page
	do  func()
	// moves reports that another keeper is the master afterwards.
	moves bool
	// pause bounds the write pause on a loaded machine. 0 means until do returns.
	pause time.Duration
}

// TestOperationsRunbook causes the incidents of doc/operations/runbook.md that take only seconds, and runs the
// documented commands for each. No acknowledged row may be lost, and the cluster must be healthy after
// each. tests/SCENARIOS.md names the tests for the other rows.
func TestOperationsRunbook(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers:   3,
		Sentinels: 2,
		Proxies:   2,
		Spec:      defaults(harness.Spec{"synchronousReplication": true}),
		Keeper: func(k *harness.Keeper) {
			k.Flags = append(k.Flags, "--switchover-on-stop=true")
		},
	})
	w := harness.StartWriter(c.Proxies[0].SQL(), c.Proxies[1].SQL())
	runCommand := func(command string) { // as an operator would type it
		t.Helper()
		cmd := exec.Command("bash", "-c", command)
		cmd.Env = append(append(os.Environ(), "PATH="+filepath.Dir(programs.ctl)+":"+os.Getenv("PATH")), c.Environment()...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	synchronous := func() *harness.Keeper {
		t.Helper()
		master, standbys := c.Roles()
		for _, k := range standbys {
			if listed := c.DB(master).Spec.SynchronousStandbys; len(listed) == 1 && listed[0] == c.DB(k).UID {
				return k
			}
		}
		t.Fatal("there is no synchronous standby")
		return nil
	}
	for _, o := range []operation{
		{"PostgreSQL of the master died", func() {
			master, _ := c.Roles()
			master.KillPostgres() // it is replaced if its recovery is slow
		}, false, 0},
		{"The master's keeper died", func() {
			master, _ := c.Roles()
			master.Kill()
			master.Start()
		}, false, 2 * time.Second},
		{"Both died", func() {
			master, _ := c.Roles()
			master.KillBoth()
			c.AwaitNewMaster(waitTimeout, master)
			master.Start()
		}, true, waitTimeout},
		{"The master's machine was shut down or rebooted", func() {
			master, _ := c.Roles()
			master.Restart()
		}, true, waitTimeout},
		{"A synchronous standby died", func() {
			k := synchronous()
			k.KillBoth()
			k.Start()
		}, false, waitTimeout},
		{"PostgreSQL was stopped or changed by hand", func() {
			k := synchronous()
			was := c.DB(k).UID
			k.SQL().Query("select pg_promote(wait => false)") // the keeper may stop the instance before a wait would end
			c.AwaitData(waitTimeout, "another copy for "+k.UID, func(cd *cluster.ClusterData) bool {
				db := cd.DBOf(k.UID)
				return db != nil && db.UID != was
			})
		}, false, waitTimeout},
		{"Both standbys are gone", func() {
			_, standbys := c.Roles()
			stopAll(standbys...)
			runCommand(`stolonctl update --patch '{"minSynchronousStandbys": 0}'`)
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			c.Patch(`{"minSynchronousStandbys": null}`)
			for _, k := range standbys {
				k.Start()
			}
		}, false, 0},
		{"Master and synchronous standby are gone", func() {
			master, _ := c.Roles()
			k := synchronous()
			k.KillBoth()
			master.KillBoth()
			k.Start()
			master.Start()
		}, false, 0},
		{"A proxy died", func() {
			c.Proxies[0].Kill()
			c.Proxies[0].Start()
		}, false, waitTimeout},
		{"A sentinel died", func() {
			leader := c.Leader()
			leader.Kill()
			leader.Start()
		}, false, 2 * time.Second},
		{"A standby's data directory is lost or its disk is new", func() {
			k := synchronous()
			k.Stop()
			if err := os.RemoveAll(k.DataDir); err != nil {
				t.Fatal(err)
			}
			runCommand(`stolonctl removekeeper ` + k.UID)
			k.Start()
		}, false, waitTimeout},
		{"A bad parameter or `pgHBA`", func() {
			_, stderr, _ := c.RunCtl("", "update", "--patch", `{"pgParameters": {"work_mem": "much"}}`)
			if !strings.Contains(stderr, "work_mem") {
				t.Errorf("stolonctl update printed %q of a bad parameter", stderr)
			}
			c.Patch(`{"pgParameters": {"work_mem": null}}`)
		}, false, 2 * time.Second},
	} {
		c.AwaitHealthy(2*waitTimeout, 3)
		c.AwaitSynchronous(waitTimeout)
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		was, _ := c.Roles()
		at := time.Now()
		o.do()
		w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 20)
		gap := w.Gap(at)
		t.Logf("%s: writes waited for %s", o.row, gap.Round(time.Millisecond))
		if o.pause != 0 && gap > o.pause {
			t.Errorf("%s: writes waited for %s, want at most %s", o.row, gap, o.pause)
		}
		if is, _ := c.Roles(); o.moves != (is != was) && o.pause != 0 {
			t.Errorf("%s: the master was at %s and is at %s", o.row, was.UID, is.UID)
		}
	}
	w.WantAll(t, c.Proxies[1].SQL())
}
