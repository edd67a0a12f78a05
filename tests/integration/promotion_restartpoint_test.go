//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// protocol.md K22 and K26. A restartpoint of PostgreSQL 13 recycles a file under the name of an offered segment, which
// invalidates the offer. That doesn't mean that replay ends early.
func TestRestartpointDoesNotInterruptThePromotionFromAnArchive(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	source := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	primary, config := source.Keepers[0], source.StandbyConfig()
	config["archiveRecoverySettings"] = harness.Spec{"restoreCommand": fmt.Sprintf(
		"%s; while test -e %s; do touch %s; sleep 0.1; done; %s",
		hangOnRequest(a), a.Path("slow.%f"), a.Path("waits"), a.RestoreCommand())}
	c := standbyCluster(t, primary, 1, config, harness.Spec{
		"synchronousReplication": false, // the proof of a list would make the restartpoint too early
		"pgParameters": harness.Parameters(map[string]string{
			"wal_keep_size":               "0",
			"wal_retrieve_retry_interval": "1min", // the restartpoint always precedes the next attempt
		}),
	})
	k := c.Keepers[0]

	primary.SignalServer("background writer", unix.SIGSTOP) // it would write a record after the switch
	t.Cleanup(func() { primary.SignalServer("background writer", unix.SIGCONT) })
	primary.SQL().Query("create table rows as select 1 as n")
	fillSegments(primary, 2)
	primary.SQL().Query("checkpoint")
	archiveRow(primary, 2)
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
	k.SQL().AwaitQuery(waitTimeout, replayIsAtSegmentBoundary, "true")

	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	source.Proxies[0].Stop()
	offered := archiveRow(primary, 3)
	slow := a.Path("slow." + archiveRow(primary, 4))
	must(t, os.WriteFile(slow, nil, 0o600))
	awaitHang(t, a)
	must(t, os.Remove(a.Path("hang")))

	postmaster := k.Postmaster()
	c.Ctl("promote", "-y")
	harness.Await(t, waitTimeout, "the second segment is being fetched", func() (string, bool) {
		_, err := os.Stat(a.Path("waits"))
		return fmt.Sprint(err), err == nil
	})
	local := filepath.Join(k.PGDir(), "pg_wal", offered)
	if _, err := os.Stat(local); err == nil {
		t.Fatalf("%s exists before the restartpoint", offered)
	}
	k.SQL().Query("checkpoint")
	if _, err := os.Stat(local); err != nil {
		// Job pg13 runs this.
		t.Skip("this version recycles no segments without a WAL receiver")
	}
	must(t, os.Remove(slow))

	wantPromotedWith(t, c, k, "1,2,3,4")
	if k.Postmaster() != postmaster {
		t.Error("PostgreSQL was restarted, as if its replay had ended early")
	}
}
