package status

import (
	"fmt"
	"math"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
)

// Failover says what would happen if the master died now or, if it has already failed, what will happen.
type Failover struct {
	Successor string `json:"successor,omitempty"` // keeper UID; "" if no keeper could take over
	// Seconds is the time until the successor serves clients if the master's processes are killed.
	Seconds *Seconds `json:"seconds,omitempty"`
	// SecondsIfSilent is that time if the master's machine stops responding.
	SecondsIfSilent *Seconds `json:"secondsIfSilent,omitempty"`
	// LossBytes is how much of the master's WAL the successor lacked according to the last reports.
	// With synchronous replication, that WAL contains no acknowledged commit.
	LossBytes uint64 `json:"lossBytes"`
	// ReplayBytes is the WAL that the successor must replay before its promotion. Both times include that, at
	// its current rate if that is known.
	ReplayBytes uint64 `json:"replayBytes,omitempty"`
	Synchronous bool   `json:"synchronous"`
	Why         string `json:"why,omitempty"` // why there is no successor
	Text        string `json:"text"`
}

// forecast simulates a failure of the master.
func (b *builder) forecast() Failover {
	if !b.isInitialized() {
		return Failover{
			Why:  "the cluster has no master yet",
			Text: "The cluster has no master yet, so none can take over.",
		}
	}

	in := plan.Input{View: b.View, Wall: b.Now, StoreTimeout: b.StoreTimeout}
	absent := absentProcesses(b.report)
	ifKilled := plan.SimulateFailover(in, absent, plan.Crash)
	ifSilent := plan.SimulateFailover(in, absent, plan.Partition)

	f := Failover{Synchronous: b.master.Spec.SynchronousReplication, Why: ifKilled.Why}
	var backlog string
	if ifKilled.Keeper != "" {
		replay := valueOrZero(b.Keepers[ifKilled.Keeper].PostgresState).Stages.Get(cluster.StageReplay)
		backlog = describeReplayBacklog(replay)
		f.ReplayBytes = replay.Backlog
		f.Successor = ifKilled.Keeper
		f.LossBytes = ifKilled.Behind
		f.Seconds = seconds(ifKilled.After + replayTime(replay))
		f.SecondsIfSilent = seconds(ifSilent.After + replayTime(replay))
	} else if len(b.Data.Keepers) == 1 {
		f.Why = "it is the only keeper"
	}
	if f.Successor != "" && b.Leader == "" {
		f.Successor = ""
		f.Why = "no sentinel is leading"
	}

	master, _ := b.report.masterKeeper()
	f.Text = f.describe(master)
	if f.Successor != "" && backlog != "" {
		f.Text += fmt.Sprintf(" %s has %s.", f.Successor, backlog)
	}
	masterServes := !b.Data.IsFenced() && !master.IsAbsent()
	if db := b.Data.DBOf(f.Successor); db != nil && masterServes && b.isDisconnectedFromMaster(db) {
		f.Text += fmt.Sprintf(" But %s is not connected to the master: it may have failed itself.", f.Successor)
	}
	return f
}

// absentProcesses returns how long each absent keeper and proxy has been silent, by UID.
func absentProcesses(rep Report) map[string]time.Duration {
	silence := map[string]time.Duration{}
	for _, k := range rep.Keepers {
		if k.IsAbsent() {
			silence[k.UID] = k.LastSeen.Duration()
		}
	}
	for _, p := range rep.Proxies {
		if p.State.IsAbsent() {
			silence[p.UID] = p.LastSeen.Duration()
		}
	}
	return silence
}

func (f Failover) describe(master Keeper) string {
	if f.Successor == "" {
		if master.IsAbsent() {
			return fmt.Sprintf("The master is %s, and no keeper can take over. %s", master.State, Sentence(f.Why))
		}
		return "If the master died now, no keeper would take over. " + Sentence(f.Why)
	}

	loss := f.describeLoss("is", "are")
	ifSilent := roundUp(f.SecondsIfSilent)
	switch {
	case master.State == KeeperDead:
		return fmt.Sprintf("The master is dead: %s takes over shortly. %s", f.Successor, loss)
	case master.IsAbsent():
		return fmt.Sprintf("If the master stays %s, %s takes over in about %d s. %s",
			master.State, f.Successor, ifSilent, loss)
	case master.isPostgresDown():
		return fmt.Sprintf("If the master's PostgreSQL does not recover, %s takes over within about %d s. %s",
			f.Successor, ifSilent, loss)
	}

	when := fmt.Sprintf("%d s", roundUp(f.Seconds))
	if ifSilent != roundUp(f.Seconds) {
		when += fmt.Sprintf(" (%d s if its machine fell silent)", ifSilent)
	}
	return fmt.Sprintf("If the master died now, %s would take over in about %s. %s",
		f.Successor, when, f.describeLoss("would be", "would be"))
}

// describeLoss says which commits a failover loses. Its arguments are the forms of the verb "to be".
func (f Failover) describeLoss(singular, plural string) string {
	if f.Synchronous {
		return "No acknowledged commit " + singular + " lost."
	}
	text := "Commits that it had not received by then " + plural + " lost"
	if f.LossBytes == 0 {
		return text + "; by the last reports it has them all."
	}
	return text + ": " + FormatBytes(f.LossBytes) + " of WAL by the last reports."
}

// roundUp returns a duration in whole seconds, at least one.
func roundUp(s *Seconds) int { return max(1, int(math.Ceil(s.Duration().Seconds()))) }
