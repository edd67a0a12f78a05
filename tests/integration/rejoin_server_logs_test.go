//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

func TestCollectedLogSurvivesAResync(t *testing.T) {
	t.Parallel()
	const evidence = "the cause of the crash"
	for method, logged := range map[string]string{
		"rewind": "pg_rewind succeeded", "restore": "the restored backup streams", "base backup": "pg_basebackup",
	} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
				"usePgrewind": true, "maxStandbyLag": 1 << 30,
				// All instances use the same name, so the source's file replaces the local one.
				"pgParameters": harness.Parameters(map[string]string{"logging_collector": "on", "log_filename": "pg.log"}),
			})})
			master, standby := pair(c)
			k := standby
			if method == "rewind" {
				k = master
			}
			k.SQL().Query("do $$ begin raise log '" + evidence + "'; end $$")
			k.SQL().AwaitQuery(waitTimeout, "select pg_read_file('log/pg.log') like '%"+evidence+"%'", "true")
			mark := k.Mark()

			if method == "restore" {
				backup := t.TempDir()
				harness.NewArchive(t).Run(filepath.Join(harness.PGBin(), "pg_basebackup"), "-c", "fast", "-D", backup,
					"-d", master.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo())
				c.Patch(`{"resyncConfig": {"dataRestoreCommand": "cp -aT ` + backup + ` %d", "restoreCommand": "false"}}`)
			}
			if method == "rewind" {
				divergeAndKill(c, master, standby)
				master.Start()
			} else {
				c.Ctl("reinit", "--yes", "--last-standby", k.UID)
			}
			k.AwaitLog(2*waitTimeout, mark, logged)
			c.AwaitHealthy(2*waitTimeout, 2)

			kept, _ := filepath.Glob(k.PGDir() + ".logs/*/pg.log")
			if len(kept) != 1 {
				t.Fatalf("the kept logs are %v, want one", kept)
			}
			if text, err := os.ReadFile(kept[0]); !strings.Contains(string(text), evidence) {
				t.Errorf("%s lacks %q (error: %v):\n%s", kept[0], evidence, err, text)
			}
		})
	}
}
