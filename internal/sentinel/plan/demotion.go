package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/sentinel/switchover"
	"stolon/internal/sentinel/syncrep"
)

// demote turns the cluster, whose master has shut down, into a standby cluster with the same master (protocol.md W5).
// The proxies stay fenced, and a later pass routes them to the master when it runs in recovery (S12).
func demote(d *draft, step switchover.Step) {
	d.data.Demote(step.Upstream, step.Token)
	*d.settings = d.data.Cluster.Spec.Settings()

	assignMasterRole(d.data.Master(), cluster.RoleStandby, d.settings)
	syncrep.Disable(d.data.Master())
	d.records.Election = nil // no former master may return
}
