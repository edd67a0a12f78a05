//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// startWithCorruptPage starts a cluster with data checksums, and overwrites a part of the table t in the master's file,
// whose path it returns.
func startWithCorruptPage(t *testing.T, keepers int) (c *harness.Cluster, file string) {
	t.Helper()
	spec := harness.FastSpec(harness.Spec{"newConfig": map[string]any{"dataChecksums": true}})
	c = harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec})
	master, standbys := c.Roles()
	master.SQL().Query("create table t with (autovacuum_enabled = off) as select generate_series(1, 1000) as n")
	master.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	file = master.SQL().Query("select pg_relation_filepath('t')")
	f, err := os.OpenFile(filepath.Join(master.PGDir(), file), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("corrupt"), 8192+4000); err != nil {
		t.Fatal(err)
	}
	return c, file
}

// awaitProblemOfSource waits for the problem that begins with the text, and checks that the new keeper isn't blamed.
func awaitProblemOfSource(t *testing.T, c *harness.Cluster, text string) event.Problem {
	t.Helper()
	found, all := c.AwaitProblem(waitTimeout, "status", text)
	if event.Contains(all, event.StepFails) {
		t.Errorf("status reports %s, want no problem of the new keeper", all)
	}
	return found
}

func TestCorruptPageIsReportedAsTheMastersAndASwitchoverHelps(t *testing.T) {
	t.Parallel()
	c, file := startWithCorruptPage(t, 2)
	master, _ := c.Roles()
	added := c.AddKeeper()
	added.Start()
	awaitProblemOfSource(t, c, "The data of the master "+master.UID+" is damaged")
	c.AwaitProblem(waitTimeout, "status", file)
	added.AwaitLog(waitTimeout, 0, "delaying the next base backup")

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl switchover"))
	c.AwaitHealthy(waitTimeout, 3)
	added.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "1000")

	c.Paste(2*waitTimeout, "stolonctl reinit "+master.UID)
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "1000")
}

func TestCorruptPageOfTheOnlyInstanceCanBeRepairedInPlace(t *testing.T) {
	t.Parallel()
	c, _ := startWithCorruptPage(t, 1)
	master, _ := c.Roles()
	added := c.AddKeeper()
	added.Start()
	awaitProblemOfSource(t, c, "The data of the master "+master.UID+" is damaged")

	// doc/operations/troubleshooting.md has these statements.
	if got := master.SQL().Query(c.AwaitRemedy(waitTimeout, "status", "pg_relation_filenode")); got != "t" {
		t.Fatalf("the suggested query names the relation %q, want t", got)
	}
	run := master.SQL().Session()
	run("set zero_damaged_pages = on")
	run("vacuum full t")
	added.Restart()
	c.AwaitHealthy(waitTimeout, 2)
}

func TestUnreadableFileIsReportedAsTheMasters(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	master, _ := c.Roles()
	file := filepath.Join(master.PGDir(), "postgresql.conf.saved")
	if err := os.WriteFile(file, []byte("#"), 0); err != nil {
		t.Fatal(err)
	}
	c.AddKeeper().Start()
	awaitProblemOfSource(t, c, "The master "+master.UID+" can't send one of its files")

	if err := os.Chmod(file, 0o600); err != nil {
		t.Fatal(err)
	}
	c.AwaitHealthy(waitTimeout, 2)
}
