//go:build integration

package hostfaults

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

// gatedPostgres stands in for postgres. While the file "gate" exists, a server doesn't start, and so flushes nothing.
const gatedPostgres = `#!/bin/sh
here=$(dirname "$0")
case $* in *data_directory=*)
	if [ -e "$here/gate" ]; then
		touch "$here/reached"
		exec sleep 600
	fi
esac
exec %q "$@"
`

// A cutKeeper is a keeper on a host with one volume each for its data, its WAL and a tablespace.
type cutKeeper struct {
	*harness.Keeper
	t               *testing.T
	host            *powercut.Host
	data            string
	wal, tablespace string
	bin             string // has gatedPostgres
}

func newCutKeeper(t *testing.T, machine *network.Host) *cutKeeper {
	host := powercut.NewHost(t, machine)
	k := &cutKeeper{
		t: t, host: host, data: host.NewVolume(), wal: host.NewVolume(), tablespace: host.NewVolume(), bin: t.TempDir(),
	}
	script := fmt.Sprintf(gatedPostgres, filepath.Join(harness.PGBin(), "postgres"))
	servers.WriteFile(t, filepath.Join(k.bin, "gate"), script)
	k.shell(`cd "$1" && ln -s "$2"/* . && rm postgres && install gate postgres`, k.bin, harness.PGBin())
	return k
}

func (k *cutKeeper) shell(script string, args ...string) {
	k.t.Helper()
	cmd := servers.Here.Command("sh", append([]string{"-c", script, "sh"}, args...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		k.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (k *cutKeeper) configure(keeper *harness.Keeper) {
	k.Keeper = keeper
	k.DataDir = k.data
	k.Flags = []string{"--pg-bin-path=" + k.bin, "--wal-dir=" + k.wal}
}

// cutBeforeStart cuts the power when the keeper is about to start PostgreSQL, and starts the keeper again. The cut must
// not change any of PostgreSQL's files.
func (k *cutKeeper) cutBeforeStart() {
	k.t.Helper()
	harness.Await(k.t, 2*waitTimeout, "the keeper starts PostgreSQL", func() (string, bool) {
		_, err := os.Stat(filepath.Join(k.bin, "reached"))
		return fmt.Sprint(err), err == nil
	})
	k.Process.Freeze()
	changed := k.checksums()
	total := len(changed)
	powercut.Cut(powercut.Total, k.host)

	after := k.checksums()
	maps.DeleteFunc(changed, func(path string, sum uint32) bool {
		sumAfter, exists := after[path]
		return exists && sum == sumAfter
	})
	if len(changed) > 0 {
		k.t.Fatalf("the cut has changed %d of %d files, such as %s", len(changed), total,
			slices.Sorted(maps.Keys(changed))[0])
	}

	k.shell(`rm "$1"/gate`, k.bin)
	k.host.Plug()
	k.Kill()
	k.Start()
}

func (k *cutKeeper) checksums() map[string]uint32 {
	sums := map[string]uint32{}
	for _, dir := range []string{k.PGDir(), k.wal, k.tablespace} {
		err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			sums[path] = crc32.ChecksumIEEE(content)
			return err
		})
		if err != nil {
			k.t.Fatal(err)
		}
	}
	return sums
}

func TestPowerCutKeepsTheDataOfANewCluster(t *testing.T) {
	t.Parallel()
	network.Require(t)
	source := harness.Start(t, harness.Options{Keepers: 1}).Keepers[0]
	location, backup := t.TempDir(), t.TempDir()
	source.SQL().Query("create tablespace apart location '" + location + "'")
	source.SQL().Query("create table t tablespace apart as select generate_series(1, 1000)")
	oid := source.SQL().Query("select oid from pg_tablespace where spcname = 'apart'")
	harness.NewArchive(t).Run(filepath.Join(harness.PGBin(), "pg_basebackup"), "-X", "fetch", "-F", "tar", "-c", "fast",
		"-D", backup, "-d", source.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo())
	source.Stop()

	for mode, prepare := range map[string]func(*cutKeeper) harness.Spec{
		"new": func(*cutKeeper) harness.Spec { return nil },
		"pitr": func(k *cutKeeper) harness.Spec {
			const restore = "tar -C %%d -xf %[1]s/base.tar && tar -C %[3]s -xf %[1]s/%[2]s.tar && " +
				"echo %[2]s %[3]s >%%d/tablespace_map"
			return harness.Spec{"pitrConfig": harness.Spec{
				"dataRestoreCommand":      fmt.Sprintf(restore, backup, oid, k.tablespace),
				"archiveRecoverySettings": harness.Spec{"restoreCommand": "false"},
			}}
		},
		"existing": func(k *cutKeeper) harness.Spec {
			k.shell(`cp -a "$1" "$2" && cp -a "$3"/* "$4" && cd "$2"/postgres && ln -sfn "$4" pg_tblspc/* &&
				mv pg_wal "$5" && ln -sr "$5"/pg_wal .`, source.PGDir(), k.data, location, k.tablespace, k.wal)
			return harness.Spec{"existingConfig": harness.Spec{"keeperUID": "keeper0"}}
		},
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			n := network.New(t)
			k := newCutKeeper(t, n.Host("keeper0"))
			spec := harness.FastSpec(prepare(k))
			spec["initMode"] = mode
			c := harness.Start(t, harness.Options{Keepers: 1, Spec: spec, Place: n.Place, Keeper: k.configure, NoWait: true})

			k.cutBeforeStart()
			c.AwaitHealthy(2*waitTimeout, 1)
			if mode != "new" {
				k.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "1000")
			}
		})
	}
}

func TestPowerCutKeepsTheDataOfANewStandby(t *testing.T) {
	t.Parallel()
	for name, restores := range map[string]bool{"base backup": false, "restore": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := network.New(t)
			k := newCutKeeper(t, n.Host("keeper1"))
			c := harness.Start(t, harness.Options{Keepers: 1, Place: n.Place})
			master := c.Keepers[0].SQL()
			master.Query("create table t as select generate_series(1, 1000)")
			if restores {
				backup := t.TempDir()
				k.shell(`"$1"/pg_basebackup -X fetch -F tar -c fast -D "$2" -d "$3"`,
					harness.PGBin(), backup, master.As(harness.Replication, harness.ReplicationPassword).ConnInfo())
				c.Patch(`{"resyncConfig": {"dataRestoreCommand": "tar -C %d -xf ` + backup + `/base.tar",
					"restoreCommand": "false"}}`)
			}
			k.configure(c.AddKeeper())
			k.Start()

			k.cutBeforeStart()
			c.AwaitHealthy(2*waitTimeout, 2)
			k.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "1000")
			if restores {
				k.WantLog("the restored backup streams")
			}
		})
	}
}
