// Package judge decides whether the master is replaced, and by which method. Package election then decides by whom. It
// is pure.
//
// Start with the table of triggers in verdict.go, which [Judge.Verdict] evaluates (protocol.md F2).
//
//   - evidence.go collects what each process has observed of the master.
//   - successor.go says whether a standby would serve clients sooner than the master.
//   - commits.go says whether commits that have stalled are the fault of the master.
//   - service.go says whether a master still serves clients while its keeper is silent.
//   - outage.go describes the present outage for operators. No decision depends on it.
package judge

import (
	"slices"

	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
)

// Judge is a snapshot of the cluster together with the evidence about its master. Like the snapshot, it must be built
// again after the cluster data has changed.
type Judge struct {
	*election.Cluster
	evidence evidence
	// triggers are the rows of triggerTable that the cluster spec doesn't turn off.
	triggers []trigger
}

// New gathers the evidence, and evaluates the symptom of each trigger.
func New(c *election.Cluster) *Judge {
	j := &Judge{Cluster: c, evidence: gatherEvidence(c)}
	j.triggers = slices.DeleteFunc(j.triggerTable(), func(t trigger) bool { return t.off })
	return j
}

// Deadlines returns the instants at which the verdict or the outage may change although nothing is observed. They may
// have passed.
func (j *Judge) Deadlines() []mono.Time {
	return slices.Concat(j.verdictDeadlines(), j.serviceDeadlines())
}
