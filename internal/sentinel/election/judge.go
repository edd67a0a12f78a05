package election

import (
	"slices"

	"stolon/internal/mono"
)

// Judge is a snapshot of the cluster together with the evidence about its master. Like the snapshot, it must be built
// again after the cluster data has changed.
type Judge struct {
	*Cluster
	evidence evidence
	// triggers are the rows of triggerTable that the cluster spec doesn't turn off.
	triggers []trigger
}

// NewJudge gathers the evidence, and evaluates the symptom of each trigger.
func NewJudge(c *Cluster) *Judge {
	j := &Judge{Cluster: c, evidence: gatherEvidence(c)}
	j.triggers = slices.DeleteFunc(j.triggerTable(), func(t trigger) bool { return t.off })
	return j
}

// Deadlines returns the instants at which the verdict or the outage may change although nothing is observed. They may
// have passed.
func (j *Judge) Deadlines() []mono.Time {
	return slices.Concat(j.verdictDeadlines(), j.serviceDeadlines())
}
