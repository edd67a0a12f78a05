//go:build integration

package hostfaults

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/sentinel/judge"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
)

// Unlike ext4, XFS fails even stat once it has shut down after an I/O error. Commits in other tables continue.
func TestMasterIsReplacedIfTheXFSOfATablespaceShutsDown(t *testing.T) {
	t.Parallel()
	network.Require(t)
	net := network.New(t)
	host := powercut.NewHost(t, net.Host("disks"))
	volume := host.NewVolumeOf(powercut.XFS)
	parameters := harness.Parameters(map[string]string{"allow_in_place_tablespaces": "on"})
	spec := harness.Spec{"synchronousReplication": true, "pgParameters": parameters}
	s := startSiteIn(t, net, harness.Options{Keepers: 3}, spec)

	// Only the master's tablespace is moved to the volume.
	s.master.SQL().Query("create tablespace orders location ''")
	versionDirs, _ := filepath.Glob(filepath.Join(s.master.PGDir(), "pg_tblspc/*/PG_*"))
	link, version := filepath.Split(versionDirs[0])
	err := errors.Join(
		os.Mkdir(filepath.Join(volume, version), 0o700), os.RemoveAll(link), os.Symlink(volume, filepath.Clean(link)))
	if err != nil {
		t.Fatal(err)
	}
	proxy := s.Proxies[0].SQL()
	proxy.Query("create table orders tablespace orders as select 1 as id")

	host.Fail(volume)
	if _, err := os.Stat(volume); !errors.Is(err, unix.EIO) {
		t.Fatalf("stat has returned %v, want an I/O error", err)
	}

	s.AwaitProblem(waitTimeout, "status", volume+" fails")
	s.AwaitNewMaster(waitTimeout, s.master)
	s.AwaitHistory(waitTimeout, string(judge.DiskUnwritable))
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	proxy.Query("insert into orders values (2)")
	proxy.AwaitQuery(waitTimeout, "select count(*) from orders", "2")
	s.writer.WantAll(t, proxy)
}
