//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// signalArchiver signals the archiver of the keeper's instance, and its archive_command.
func signalArchiver(k *harness.Keeper, signal syscall.Signal) {
	for _, pid := range k.ServerProcesses("archiver") {
		_ = syscall.Kill(-pid, signal) // it may have exited
	}
}

// pgBackRest gives a segment the same temporary file on every machine. A standby that begins to archive it while the
// master does, and then fails, must not damage the file that the master reports as archived.
func TestTwoKeepersArchiveOneSegmentToASharedVolume(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "pgbackrest")
	for _, source := range []string{"manual", "chart"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			repo, home := t.TempDir(), t.TempDir()
			config := filepath.Join(home, "pgbackrest.conf")
			c := harness.Start(t, harness.Options{Keepers: 2, Keeper: func(k *harness.Keeper) {
				k.Env = []string{
					"PGBACKREST_CONFIG=" + config, "PGBACKREST_STANZA=main", "PGBACKREST_REPO1_PATH=" + repo,
					"PGBACKREST_PG1_PATH=" + k.PGDir(), "PGBACKREST_LOCK_PATH=" + t.TempDir(), "PGBACKREST_LOG_PATH=" + home,
					"PGBACKREST_COMPRESS_TYPE=bz2", // it is slow enough to be interrupted
				}
			}})
			master, standby := pair(c)
			env := slices.Concat(master.Env, []string{
				"HOME=" + home, "config=" + config, "stanza=main", "repo=" + repo, "keeper=" + master.DataDir,
				"port=" + master.Port, "sockets=/tmp", "su=" + harness.Superuser,
				"su_passwordfile=" + filepath.Join(c.Dir, "su.password"),
			})
			if source == "manual" {
				steps(t, c, backupScript, env...)
			} else {
				p := newPod(t, master.Port)
				must(t, os.Remove(filepath.Join(p.dir, "pgbackrest"))) // the fake one
				steps(t, c, backupHostScript, env...)
				c.Patch(`{"automaticPgRestart": true, "pgParameters": {"archive_mode": "always",
					"archive_command": "` + p.dir + `/scripts/pgbackrest.sh archive %p"}}`)
			}
			for _, k := range c.Keepers {
				k.SQL().AwaitQuery(4*waitTimeout, "show archive_mode", "always")
			}
			c.AwaitHealthy(2*waitTimeout, 2)

			const switchWAL = "select pg_walfile_name(pg_switch_wal())"
			const lastArchived = "select last_archived_wal from pg_stat_archiver"
			master.SQL().Query("create table noise (data bytea)")
			segment := master.SQL().Query(switchWAL)
			for _, k := range []*harness.Keeper{master, standby} {
				k.SQL().AwaitQuery(4*waitTimeout, lastArchived, segment)
				defer signalArchiver(k, syscall.SIGCONT)
			}

			signalArchiver(standby, syscall.SIGSTOP)
			master.SQL().Query("insert into noise select string_agg(sha512(int4send(n)), '') from generate_series(1, 200000) n")
			segment = master.SQL().Query(switchWAL)
			const part = 3 << 20
			isPartlyWritten := func() bool {
				files, _ := filepath.Glob(filepath.Join(repo, "archive/main/*/*", segment+"*.tmp")) // a valid pattern
				return slices.ContainsFunc(files, func(file string) bool {
					info, err := os.Stat(file)
					return err == nil && info.Size() >= part
				})
			}
			harness.AwaitEvery(t, time.Millisecond, 2*waitTimeout, "the master writes the segment", func() (string, bool) {
				return "", isPartlyWritten()
			})
			signalArchiver(master, syscall.SIGSTOP)
			if !isPartlyWritten() {
				t.Fatal("the master has finished before it was stopped")
			}

			// The standby runs only between the checks, so that it can't complete the file.
			harness.AwaitEvery(t, time.Millisecond, 4*waitTimeout, "the standby truncates the file, or its wait is reported",
				func() (string, bool) {
					signalArchiver(standby, syscall.SIGCONT)
					for end := time.Now().Add(2 * time.Second); isPartlyWritten() && time.Now().Before(end); {
						time.Sleep(5 * time.Millisecond)
					}
					signalArchiver(standby, syscall.SIGSTOP)
					problems := c.Problems("status")
					return fmt.Sprint(problems), !isPartlyWritten() || slices.ContainsFunc(problems, func(p event.Problem) bool {
						return p.Code == event.ArchivingFails && strings.Contains(p.Text, standby.UID)
					})
				})

			signalArchiver(master, syscall.SIGCONT)
			master.SQL().AwaitQuery(4*waitTimeout, lastArchived, segment)
			steps(t, c, `pgbackrest archive-get "$segment" ~/fetched && cmp ~/fetched "$original"`,
				append(env, "segment="+segment, "original="+filepath.Join(standby.PGDir(), "pg_wal", segment))...)
			signalArchiver(standby, syscall.SIGCONT)
			standby.SQL().AwaitQuery(4*waitTimeout, lastArchived, segment)
		})
	}
}
