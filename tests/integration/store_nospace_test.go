//go:build integration

package integration

import (
	"context"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// alarm raises or clears etcd's NOSPACE alarm, under which etcd serves reads and rejects writes.
func alarm(t *testing.T, m *servers.Store, action etcdserverpb.AlarmRequest_AlarmAction) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c := rawEtcd(t, m.Endpoint)
	status, err := c.Status(ctx, m.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	req := &etcdserverpb.AlarmRequest{
		Action:   action,
		MemberID: status.Header.MemberId,
		Alarm:    etcdserverpb.AlarmType_NOSPACE,
	}
	if _, err := etcdserverpb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, req); err != nil {
		t.Fatal(err)
	}
}

// Keepers can't publish while the store rejects writes, so their silence is no evidence of failure.
// The master's keeper stays frozen until another keeper has published again, and must not be failed
// over.
func TestReadOnlyStoreCausesNoFailover(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 1, Proxies: 1})
	if c.Server.Backend != servers.Etcd {
		// Job all runs this.
		t.Skip("the alarm is etcd's")
	}
	master, standbys := c.Roles()
	before, leader := c.Data().Cluster.Status.Master, c.Leader()
	mark := leader.Mark()
	infoUID := func() string {
		st, err := c.Store.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return st.Keepers[standbys[0].UID].InfoUID
	}
	// Positions keep moving until the alarm, so the leader usually has a decision that it can't write.
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	alarm(t, c.Server, etcdserverpb.AlarmRequest_ACTIVATE)
	w.Stop()
	leader.AwaitLog(waitTimeout, mark, "store rejects writes")
	// Longer than any silence that counts: 2 sleepIntervals and the store's timeout.
	harness.WantSameMaster(t, c, 12*time.Second)
	if leader.Logged(mark, "store reachable again") {
		t.Errorf("the sentinel logged a recovery while the store refused writes:\n%s", leader.Log()[mark:])
	}
	old := infoUID()
	master.Process.Freeze()
	alarm(t, c.Server, etcdserverpb.AlarmRequest_DEACTIVATE)
	harness.Await(t, waitTimeout, "the standby's keeper reports", func() (string, bool) {
		now := infoUID()
		return now, now != old
	})
	harness.WantSameMaster(t, c, 2*time.Second) // the leading sentinel has observed it
	master.Process.Resume()
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select 1", "1")
	leader.AwaitLog(waitTimeout, mark, "store reachable again")
	if now := c.Data().Cluster.Status.Master; now != before || leader.Logged(mark, "master db is failed") {
		t.Errorf("the master was %s and is %s; log of the leading sentinel since the alarm:\n%s", before, now,
			leader.Log()[mark:])
	}
}
