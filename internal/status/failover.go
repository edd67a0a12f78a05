package status

import (
	"fmt"

	"stolon/internal/cluster"
)

// Failover says what would happen if the master died now or, if it has already failed, what will happen.
type Failover struct {
	// Candidates has the UIDs of the keepers that could take over, the best first. Successor is the first candidate, or
	// "".
	Candidates []string `json:"candidates,omitempty"`
	Successor  string   `json:"successor,omitempty"`
	// Impossible is true if no keeper could take over. If neither Impossible nor Successor is set, it is unknown whether a
	// keeper could.
	Impossible bool   `json:"impossible,omitempty"`
	Why        string `json:"reason,omitempty"` // why there is no Successor
	// LastResort is the UID of the keeper that would give wrong results, and that "stolonctl failkeeper --force" would
	// elect nevertheless. It is set only if a failover is Impossible.
	LastResort string `json:"lastResort,omitempty"`
	// Joining has the UIDs of the keepers that will be candidates once their standbys are in sync. It is set only if a
	// failover is Impossible.
	Joining []string `json:"joining,omitempty"`
	// Cause is why the leading sentinel would replace the master now, or "". Waiting is why the sentinel has not done so
	// yet, or "".
	Cause   string `json:"cause,omitempty"`
	Waiting string `json:"waiting,omitempty"`
	// KeptWithoutKeeper is true if the master's keeper is silent, but the master stays for as long as it serves clients.
	KeptWithoutKeeper bool `json:"keptWithoutKeeper,omitempty"`
	// Warning says why the Successor would not serve clients, or is "".
	Warning string `json:"warning,omitempty"`
	// LossBytes is how much of the master's WAL the successor lacked according to the last reports.
	// With synchronous replication, that WAL contains no acknowledged commit.
	LossBytes   uint64 `json:"lossBytes"`
	Synchronous bool   `json:"synchronous"`
	Text        string `json:"text"`
}

// failover returns Status.Failover. It only words the leader's verdicts and candidates.
func (b *builder) failover() Failover {
	if !b.isInitialized() {
		const why = "the cluster has no master yet"
		return Failover{Impossible: true, Why: why, Text: Sentence(why + ", so none can take over")}
	}

	verdicts := b.status.Verdicts
	f := Failover{
		Why:               verdicts.Explanation(),
		Cause:             b.verdicts.Cause,
		Waiting:           b.verdicts.Waiting,
		KeptWithoutKeeper: b.verdicts.KeptWithoutKeeper,
		Synchronous:       b.master.Spec.SynchronousReplication,
	}
	switch {
	case b.Pause != nil:
		f.Why = "the cluster is paused"
	case verdicts == Pending, verdicts == Unsupported:
		f.Text = Sentence("which keeper would take over is unknown, because " + f.Why)
		return f
	case verdicts == Current && len(b.verdicts.Candidates) > 0:
		f.Candidates = b.verdicts.Candidates
		f.Successor = f.Candidates[0]
		f.Warning = b.verdicts.SuccessorWarning
		f.LossBytes = valueOrZero(b.status.Keeper(f.Successor).ReceiveLag)
		f.Text = b.describeFailover(f)
		return f
	case verdicts == Current:
		f.Why = b.verdicts.WhyNoCandidate
		f.Joining = b.joiningSuccessors()
		f.LastResort = b.verdicts.LastResort
	}

	f.Impossible = true
	f.Text = "No keeper can take over from the master. " + Sentence(f.Why)
	return f
}

// joiningSuccessors returns the keepers that may be master, and whose standbys stream and are becoming synchronous.
func (b *builder) joiningSuccessors() (uids []string) {
	for _, k := range b.status.Keepers {
		streams := k.State == Streaming || k.State == CatchingUp || k.State == Replaying
		if k.Role != Standby || k.Priority == 0 || !streams || b.soundness(k.UID).Severity() == cluster.GivesWrongResults {
			continue
		}
		if sync := b.syncOf(b.Data.DBOf(k.UID)); sync == Potential || sync == Awaited {
			uids = append(uids, k.UID)
		}
	}
	return uids
}

// describeVerdict says when the successor takes over.
func (b *builder) describeVerdict(f Failover) string {
	master, _ := b.status.masterKeeper()
	isKept := f.KeptWithoutKeeper && b.verdicts.Outage == cluster.NoOutage
	switch soundness := b.soundness(f.Successor); {
	case soundness.Severity() != cluster.Sound && f.Cause == "":
		return fmt.Sprintf("If the master fails, the best candidate is %s, which %s.", f.Successor, soundness)
	case isKept && b.status.StandbyCluster:
		return fmt.Sprintf("The master is kept while it serves clients. If it stops, %s takes over.", f.Successor)
	case isKept:
		return fmt.Sprintf("The master is kept while clients commit. If they can't, %s takes over.", f.Successor)
	case f.Waiting != "":
		return fmt.Sprintf("Although %s, the sentinel is %s. The next master would be %s.", f.Cause, f.Waiting, f.Successor)
	case f.Cause != "":
		return fmt.Sprintf("The master is being replaced, because %s. The best candidate is %s.", f.Cause, f.Successor)
	case master.IsAbsent() || master.isPostgresDown():
		return fmt.Sprintf("If the master does not recover, %s takes over.", f.Successor)
	}
	return fmt.Sprintf("If the master fails, %s takes over.", f.Successor)
}

// describeFailover says when the successor takes over, what is lost then, and how much WAL the successor must replay
// first.
func (b *builder) describeFailover(f Failover) string {
	text := b.describeVerdict(f) + " "

	switch {
	case f.Synchronous:
		text += SynchronousPromise(b.settings.PGParameters, b.Keepers[b.status.Master].Checkup)
	case f.LossBytes == 0:
		text += "Commits that it has not received are lost."
	default:
		text += "Commits that it has not received are lost: " + FormatBytes(f.LossBytes) + " of WAL by the last reports."
	}

	if f.Warning != "" {
		text += " However, " + f.Warning + "."
	}
	if delay := b.settings.ApplyDelay(); delay != "" {
		text += fmt.Sprintf(" It must first replay the WAL of the last %s (recovery_min_apply_delay).", delay)
	}
	if risk := b.describeRejoinRisk(); risk != "" {
		text += " " + risk
	}

	replay := valueOrZero(b.Keepers[f.Successor].PostgresState).Stages.Get(cluster.StageReplay)
	if backlog := describeReplayBacklog(replay); backlog != "" {
		text += fmt.Sprintf(" %s has %s.", f.Successor, backlog)
	}
	if replay.State == cluster.Stalled && replay.Cause == "" { // a promotion ends a pause or a conflict
		text += " The promotion would wait for that replay, which can take more than a minute."
	}
	return text
}
