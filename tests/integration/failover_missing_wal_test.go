//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/internal/sentinel/judge"
	"stolon/tests/lib/harness"
)

// startWithSegment returns a synchronous cluster with the table t, and the path of the master's current segment.
func startWithSegment(t *testing.T, more harness.Spec) (c *harness.Cluster, segment string) {
	spec := defaults(more)
	spec["synchronousReplication"] = true
	c = harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	c.Proxies[0].SQL().Query("create table t as select generate_series(1, 1000) as i")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	name := master.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")
	return c, filepath.Join(master.PGDir(), "pg_wal", name)
}

// requireZeros skips the test unless a WAL sender that keeps up reads from the segment's file.
func requireZeros(t *testing.T) {
	if harness.MajorVersion(t) >= 17 {
		// Job all runs this.
		t.Skip("WAL senders read recent WAL from the WAL buffers, so the standbys get the commit")
	}
}

func TestMasterIsReplacedIfItsWALIsDeletedAndTheStandbysHaveIt(t *testing.T) {
	t.Parallel()
	c, segment := startWithSegment(t, nil)
	master, _ := c.Roles()
	if err := os.Remove(segment); err != nil {
		t.Fatal(err)
	}

	c.AwaitNewMaster(waitTimeout, master)
	c.AwaitHistory(waitTimeout, string(judge.LostWAL))
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select count(*) from t", "1000")
	c.AwaitHealthy(2*waitTimeout, 3)
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "1000")
}

// A new session writes its commit to a new file, while the WAL senders read the deleted one. The standbys confirm the
// zeros that they get, and then stop. So only the master has that commit.
func TestMasterStaysIfItsWALIsDeletedAndTheStandbysLackACommit(t *testing.T) {
	requireZeros(t)
	t.Parallel()
	for _, minimum := range []int{0, 1} {
		t.Run(fmt.Sprint("minSynchronousStandbys ", minimum), func(t *testing.T) {
			t.Parallel()
			c, segment := startWithSegment(t, harness.Spec{"minSynchronousStandbys": minimum})
			master, standbys := c.Roles()
			if err := os.Remove(segment); err != nil {
				t.Fatal(err)
			}
			_, err := master.SQL().Try(3*time.Second, "insert into t select generate_series(1, 1000)")
			t.Logf("the commit after the deletion: %v", err)

			// The standbys get their remedy once they are seen not to stream.
			for _, k := range standbys {
				c.AwaitRemedy(waitTimeout, "status", k.UID)
			}
			found, all := c.AwaitProblem(waitTimeout, "status", filepath.Base(segment))
			advice := fmt.Sprint(all)
			if found.Code != event.WALMissing || !strings.Contains(found.Remedy[0].Do, "dump") ||
				strings.Contains(advice, "network") || strings.Contains(advice, `"minSynchronousStandbys": 0`) {
				t.Errorf("status reports %s, want a dump first, and neither the network nor a minimum of 0", advice)
			}
			harness.WantSameMaster(t, c, 12*time.Second) // the standbys connect again every 5 s
			if minimum == 0 {
				const write = "with updated as (update t set i = i returning i) select count(*) from updated"
				c.Proxies[0].SQL().AwaitQuery(waitTimeout, write, "2000")
			}

			found, _ = c.AwaitProblem(waitTimeout, "status", filepath.Base(segment))
			for _, action := range found.Remedy[1:] {
				c.Paste(waitTimeout, action.Command)
			}
			c.AwaitResolved(waitTimeout, "status", event.WALMissing)
			c.AwaitMaster(waitTimeout, master)
			for _, k := range c.Keepers {
				k.SQL().AwaitQuery(2*waitTimeout, "select count(*) from t", "2000")
			}
		})
	}
}

// After its next checkpoint the master can recover again, and is the only DB that has the commit.
func TestStandbyThatHasConfirmedZerosIsNotElected(t *testing.T) {
	requireZeros(t)
	t.Parallel()
	c, segment := startWithSegment(t, harness.Spec{"minSynchronousStandbys": 1})
	master, _ := c.Roles()
	if err := os.Remove(segment); err != nil {
		t.Fatal(err)
	}
	_, err := master.SQL().Try(3*time.Second, "insert into t select generate_series(1, 1000)")
	t.Logf("the commit after the deletion: %v", err)
	c.AwaitHistory(waitTimeout, "in doubt")

	master.SQL().Query("select pg_switch_wal()")
	master.SQL().Query("checkpoint")
	c.AwaitResolved(waitTimeout, "status", event.WALMissing)
	harness.WantSameMaster(t, c, 6*time.Second) // the standbys connect again every 5 s

	master.KillBoth()
	c.AwaitProblem(2*waitTimeout, "status", "no eligible masters")
	harness.WantSameMaster(t, c, 3*time.Second)
	master.Start()
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "2000")
}
