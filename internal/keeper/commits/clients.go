package commits

import (
	"cmp"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// clients follows the commits of clients.
type clients struct {
	// commitMark is the last Sample.CommitMark, and acknowledged follows the observation's Acknowledged.
	commitMark   int64
	acknowledged position

	// The end of a transaction alone proves nothing, because its commit may have been asynchronous, or its wait for the
	// standbys may have been canceled. So a client's commit counts only when a transaction has ended (sawCommit) and new
	// WAL has been acknowledged (sawAcknowledgement). Different samples may show the two, and then both are reset.
	sawCommit, sawAcknowledgement bool
	// committedAt is when the samples last showed a client's commit, or zero.
	committedAt mono.Time
	// seenAt is a time after which clients have certainly committed, or zero. It serves while there are no samples: each
	// test tells whether clients have committed since the previous one, and this is the end of that previous test.
	seenAt mono.Time
	// standbyDelaysSince is when commits began to wait for a standby. It is zero unless the inferred commit stage is
	// stalled for that cause.
	standbyDelaysSince mono.Time
}

func newClients(first postgresql.Observation) clients {
	return clients{commitMark: first.CommitMark, acknowledged: position{lsn: first.Acknowledged}}
}

// observe records a sample, and reports whether it shows that a client has committed.
func (c *clients) observe(o postgresql.Observation) (committed bool) {
	if o.CommitMark != c.commitMark {
		c.commitMark = o.CommitMark
		c.sawCommit = true
	}
	if c.acknowledged.observe(o.Acknowledged, o.At) {
		c.sawAcknowledgement = true
	}

	stage := o.Stages.Get(cluster.StageCommit)
	if stage.State == cluster.Stalled && stage.Cause == cluster.WaitsForStandby {
		c.standbyDelaysSince = cmp.Or(c.standbyDelaysSince, o.At.Add(-stage.Idle))
	} else {
		c.standbyDelaysSince = 0
	}

	if !c.sawCommit || !c.sawAcknowledgement {
		return false
	}
	c.sawCommit = false
	c.sawAcknowledgement = false
	c.committedAt = o.At
	return true
}

// awaitStandby reports whether the samples show that commits wait for a standby, and no client has committed lately. A
// completed test doesn't refute that: it waits only until the standbys have flushed its WAL, while clients with
// remote_apply wait for the replay.
func (c *clients) awaitStandby(in input) bool {
	commit := in.happenedWithin(c.committedAt, cluster.StageCommit.StallTimeout())
	return !c.standbyDelaysSince.IsZero() && in.hasCurrentSample() && !commit
}

// standbyAdvances reports whether the standby for which the clients wait gets nearer to confirming their commits.
func (c *clients) standbyAdvances(in input) bool {
	// If only some sessions have chosen remote_apply, the acknowledged position is the flushed one. It then says nothing
	// about the replay for which those sessions wait.
	if in.instance.Stages.Get(cluster.StageCommit).AwaitsReplay && !in.instance.CommitsAwaitReplay() {
		return false
	}
	return in.happenedWithin(c.acknowledged.advancedAt, cluster.StageCommit.StallTimeout())
}
