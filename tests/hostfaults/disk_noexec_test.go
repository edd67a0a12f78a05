//go:build integration

package hostfaults

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

func TestPostgresStartsWithoutTheCommitGuardOnANoexecDisk(t *testing.T) {
	network.Require(t)
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": nil}),
		BeforeStart: func(c *harness.Cluster) {
			dir := filepath.Join(c.Dir, "keeper0")
			mountDisk(t, dir)
			if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NOEXEC, ""); err != nil {
				t.Fatal(err)
			}
		},
	})
	c.Proxies[0].SQL().Query("create table t ()")
	c.AwaitProblem(waitTimeout, "status", "keeper0 runs without the commit guard")
}
