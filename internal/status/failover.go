package status

import (
	"fmt"

	"stolon/internal/cluster"
)

// Failover says what would happen if the master died now or, if it has already failed, what will happen.
type Failover struct {
	// Candidates has the UIDs of the keepers that could take over, the best first. Successor is that one, or "".
	Candidates []string `json:"candidates,omitempty"`
	Successor  string   `json:"successor,omitempty"`
	// Impossible is true if no keeper could take over. If neither it nor Successor is set, that is unknown.
	Impossible bool   `json:"impossible,omitempty"`
	Why        string `json:"reason,omitempty"` // why there is no Successor
	// LossBytes is how much of the master's WAL the successor lacked according to the last reports.
	// With synchronous replication, that WAL contains no acknowledged commit.
	LossBytes   uint64 `json:"lossBytes"`
	Synchronous bool   `json:"synchronous"`
	Text        string `json:"text"`
}

// failover describes the leader's candidates.
func (b *builder) failover() Failover {
	if !b.isInitialized() {
		const why = "the cluster has no master yet"
		return Failover{Impossible: true, Why: why, Text: Sentence(why + ", so none can take over")}
	}

	verdicts := b.report.Verdicts
	f := Failover{Synchronous: b.master.Spec.SynchronousReplication, Why: verdicts.Explanation()}
	switch {
	case b.Pause != nil:
		f.Why = "the cluster is paused"
	case verdicts == Pending, verdicts == Unsupported:
		f.Text = Sentence("which keeper would take over is unknown, because " + f.Why)
		return f
	case verdicts == Current && len(b.verdicts.Candidates) > 0:
		f.Candidates = b.verdicts.Candidates
		f.Successor = f.Candidates[0]
		f.LossBytes = valueOrZero(b.report.Keeper(f.Successor).ReceiveLag)
		f.Text = b.describeFailover(f)
		return f
	case verdicts == Current:
		f.Why = b.verdicts.WhyNoCandidate
	}

	f.Impossible = true
	f.Text = "No keeper can take over from the master. " + Sentence(f.Why)
	return f
}

func (b *builder) describeFailover(f Failover) string {
	condition := "fails"
	if master, _ := b.report.masterKeeper(); master.IsAbsent() || master.isPostgresDown() {
		condition = "does not recover"
	}
	text := fmt.Sprintf("If the master %s, %s takes over. ", condition, f.Successor)

	switch {
	case f.Synchronous:
		text += "No acknowledged commit is lost."
	case f.LossBytes == 0:
		text += "Commits that it has not received are lost."
	default:
		text += "Commits that it has not received are lost: " + FormatBytes(f.LossBytes) + " of WAL by the last reports."
	}

	replay := valueOrZero(b.Keepers[f.Successor].PostgresState).Stages.Get(cluster.StageReplay)
	if backlog := describeReplayBacklog(replay); backlog != "" {
		text += fmt.Sprintf(" %s has %s.", f.Successor, backlog)
	}
	return text
}
