//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// A cluster was restored, and has since written the row 2. Nothing that is merely repeated may discard that
// (protocol.md K30).
func TestRepeatedRestoreKeepsTheData(t *testing.T) {
	t.Parallel()
	p := startProduction(t)
	spec := harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": p.archive.BackUp(p.master)})
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: spec})
	k, file := c.Keepers[0], c.WriteSpec(spec)
	c.Proxies[0].SQL().Query(insert(2))
	k.Restart() // by now it has recorded that the cluster is initialized
	c.AwaitHealthy(waitTimeout, 1)
	wantNoDatabase := func() {
		t.Helper()
		harness.Consistently(t, 5*time.Second, "no database is restored", func() (string, bool) {
			st, err := c.Store.State(t.Context())
			return fmt.Sprint(err), err == nil && (st.Data == nil || len(st.Data.DBs) == 0)
		})
	}

	c.WantCtl(1, "was created from the same data", "init", "--yes", "--file", file)

	wipe(t, c)
	wantNoDatabase()
	_, advice, _ := c.RunCtl("", "status")
	if restore := strings.Index(advice, event.RestoreCommand); restore < 0 || restore > strings.Index(advice, "init") {
		t.Errorf("status advises %q, want the restore of the cluster data before init", advice)
	}
	c.AwaitHeartbeats(waitTimeout, k)
	c.WantCtl(1, "restored or adopted", "init", "--yes", "--if-not-exists", "--file", file)

	c.Sentinels[0].Stop()
	c.AddSentinel(file).Start()
	c.AwaitData(waitTimeout, "the sentinel has created a cluster", (*cluster.ClusterData).HasSpec)
	c.AwaitProblem(waitTimeout, "status", event.AdoptCommand(k.UID))
	wantNoDatabase()
	c.WantCtl(1, "was created from the same data", "init", "--yes", "--file", file)

	c.Paste(waitTimeout, event.AdoptCommand(k.UID))
	c.Proxies[0].SQL().AwaitQuery(2*waitTimeout, allRows, "1,2")
	c.WantCtl(1, "was created from the same data", "init", "--yes", "--file", file)
}

// The last resort of an operator promotes a standby, during which its keeper suspends archiving.
func TestAdoptionOfAStandbyMergesNoValueOfTheKeeper(t *testing.T) {
	t.Parallel()
	p := startProduction(t)
	_, standby := pair(p.Cluster)
	before := p.Data().Cluster
	p.Sentinels[0].Stop()
	p.master.KillBoth()

	p.Paste(waitTimeout, event.AdoptCommand(standby.UID))
	p.Sentinels[0].Start()
	awaitNormal(p.Cluster, before.UID)
	if got, want := fmt.Sprint(p.Data().Cluster.Spec.PGParameters), fmt.Sprint(before.Spec.PGParameters); got != want {
		t.Errorf("pgParameters are\n%s, want\n%s", got, want)
	}
	archiveAll(standby)
}
