//go:build integration

package workloads

import (
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// pg_recvlogical and a subscriber consume the cluster's changes, and the cluster subscribes to another server. No slot
// may be lost, so the switchover is refused unless its target has copies of both.
func logicalReplication() work {
	var peers *harness.LogicalPeers
	var stopWriting func()

	return work{
		name: "logical-replication",
		prepare: func(r *run) {
			r.site.Patch(`{"pgParameters": {"wal_level": "logical"}}`)
			if restart := r.site.StartCtl("restart", "--pending", "--yes"); restart.AwaitExit(waitTimeout) != 0 {
				r.t.Fatalf("the restart has failed: %s", restart.Log())
			}
			r.site.awaitHealthy()
			asSuperuser := func(s harness.Server) harness.Server { return s }
			peers = harness.StartLogicalPeers(r.site.Cluster, servers.Here, asSuperuser, waitTimeout)
			stopWriting = peers.StartWriting()
		},
		situation: onMaster(`select from pg_replication_slots where slot_type = 'logical' and active
			having count(*) = 2 and exists (select from pg_stat_subscription where pid is not null)`),
		verify: func(r *run) {
			stopWriting()
			if gaps, lost := peers.Compare(); len(gaps) > 0 || len(lost) > 0 {
				r.t.Errorf("got the gaps %v and the lost slots %v, want none", gaps, lost)
			}
		},
		outlastsClients: true, // the subscriptions do
	}
}
