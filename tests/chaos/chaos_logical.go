package main

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// silentGap is the symptom of a consumer or a subscription that continues without rows that were published.
const silentGap symptom = "safety, gap in logical replication"

// startLogicalPeers starts the logical replication from and to the cluster, if that was drawn. No fault affects the
// other server.
func (cl *chaosCluster) startLogicalPeers() {
	if cl.choices.isOn(dimLogical) {
		cl.peers = harness.StartLogicalPeers(cl.Cluster, cl.network.Place("outside"), asAdmin, recoveryLimit)
	}
}

// startPublishing writes to the published tables until stop is called, unless the workload must be alone.
func (x *trial) startPublishing() (stop func()) {
	if x.peers == nil || workloads[x.choices[dimWorkload]].alone {
		return func() {}
	}
	return x.peers.StartWriting()
}

// checkLogicalRows compares the rows of the publishers and their receivers. A consumer may lose its slot with the
// master, if it is stopped for that. The cluster's subscription may lose what the cluster's other clients may.
func (x *trial) checkLogicalRows() {
	if x.peers == nil {
		return
	}
	gaps, lost := x.peers.Compare()
	if len(lost) > 0 {
		x.notes = append(x.notes, "lost slots: "+strings.Join(lost, " "))
	}
	for _, receiver := range cluster.SortedKeys(gaps) {
		if receiver != harness.ClusterSubscriber || !x.mayLoseCommits() {
			x.report(finding{symptom: silentGap}, "%s: %s", receiver, gaps[receiver])
		}
	}
}
