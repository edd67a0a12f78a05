//go:build integration

package hostfaults

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// The master's data directory is mounted noexec. Its keeper can load only a library that is installed beside it.
func TestCommitGuardOnANoexecDiskNeedsAnInstalledCopy(t *testing.T) {
	network.Require(t)
	t.Parallel()
	programs := t.TempDir()
	install := func(file string) {
		content, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(programs, filepath.Base(file)), content, 0o700)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	install(os.Getenv("STKEEPER_BIN"))

	c := harness.Start(t, harness.Options{
		Keepers: 1, Proxies: 1,
		Keeper: func(k *harness.Keeper) { k.UseProgramIn(programs) },
		BeforeStart: func(c *harness.Cluster) {
			dir := filepath.Join(c.Dir, "keeper0")
			mountDisk(t, dir)
			if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NOEXEC, ""); err != nil {
				t.Fatal(err)
			}
		},
	})
	c.Proxies[0].SQL().Query("create table t ()")
	c.AwaitProblem(waitTimeout, "status", "is mounted noexec; copy the commit_guard.so")
	if status := c.Ctl("status"); strings.Contains(status, "stolonctl restart") {
		t.Errorf("status advises a restart, which would not help:\n%s", status)
	}

	other := c.AddKeeper() // it stores the library of this build
	other.Start()
	c.AwaitHealthy(waitTimeout, 2)
	install(filepath.Join(other.DataDir, "commit_guard.so"))
	c.Ctl("restart", "--in-place", "keeper0")
	c.Keepers[0].SQL().AwaitQuery(waitTimeout, "show stolon.commit_guard", "on")
}
