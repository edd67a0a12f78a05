//go:build integration

package hostfaults

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

// The control of package powercut, with plain PostgreSQL.
func TestPowerCutLosesOnlyUnflushedCommits(t *testing.T) {
	t.Parallel()
	const commits = 500
	host := powercut.NewHost(t, network.New(t).Host("host"))
	dir := filepath.Join(host.NewVolume(), "data")
	initdb := host.Place().Command(filepath.Join(harness.PGBin(), "initdb"), "-D", dir, "--no-sync", "-U", "admin")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	servers.WriteFile(t, filepath.Join(dir, "pg_hba.conf"), "host all all all trust\n")

	server := harness.ServerAt(t, 5432, "admin")
	server.Host = host.Address
	var postmaster *servers.Program
	start := func(fsync string) {
		host.Plug()
		postmaster = servers.StartProgramAt(t, host.Place(),
			filepath.Join(harness.PGBin(), "postgres"), "-D", dir, "-h", host.Address, "-k", "", "-c", "fsync="+fsync)
		server.AwaitQuery(waitTimeout, "select 1", "1")
	}
	kill := func() {
		harness.Await(t, waitTimeout, "all processes have ended", func() (string, bool) {
			pids := host.Processes()
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL) // it may have ended
			}
			return fmt.Sprint(pids), len(pids) == 0
		})
	}

	for _, tt := range []struct {
		name, fsync string
		fault       func()
		keepsAll    bool
	}{
		{"a cut", "on", func() { powercut.Cut(powercut.Total, host) }, true},
		{"a cut after a partial writeback", "on", func() { powercut.Cut(powercut.Partial, host) }, true},
		{"a kill", "off", kill, true},
		{"a cut", "off", func() { powercut.Cut(powercut.Total, host) }, false},
	} {
		start(tt.fsync)
		server.Query("drop table if exists t; create table t ()")
		host.Flush()
		server.Load(strings.Repeat("begin; insert into t default values; commit;", commits))
		tt.fault()
		postmaster.Kill()

		start("off")
		kept := server.Query("select count(*) from t")
		t.Logf("with fsync %s, %s keeps %s of %d commits", tt.fsync, tt.name, kept, commits)
		if got := kept == strconv.Itoa(commits); got != tt.keepsAll {
			t.Errorf("with fsync %s, %s keeps all commits: %t, want %t", tt.fsync, tt.name, got, tt.keepsAll)
		}
		postmaster.Stop()
	}
}
