package report

import (
	"fmt"
	"math"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
)

// Failover says what would happen if the master died now or, if it is gone already, what will
// happen.
type Failover struct {
	Successor string `json:"successor,omitempty"` // keeper UID; "" if no keeper could take over
	// Seconds until the successor serves clients: if the master's processes are killed, and if
	// its machine falls silent.
	Seconds         *Seconds `json:"seconds,omitempty"`
	SecondsIfSilent *Seconds `json:"secondsIfSilent,omitempty"`
	// LossBytes is how much of the master's WAL the successor lacked according to the last
	// reports. With synchronous replication, no acknowledged commit is lost even so.
	LossBytes   uint64 `json:"lossBytes"`
	Synchronous bool   `json:"synchronous"`
	Why         string `json:"why,omitempty"` // why there is no successor
	Text        string `json:"text"`
}

// lifeless returns the keepers and proxies that no longer report, and for how long.
func lifeless(rep Report) map[string]time.Duration {
	out := map[string]time.Duration{}
	for _, k := range rep.Keepers {
		if k.Gone() {
			out[k.UID] = time.Duration(deref(k.LastSeen))
		}
	}
	for _, p := range rep.Proxies {
		if p.State == SilentState || p.State == Gone {
			out[p.UID] = time.Duration(deref(p.LastSeen))
		}
	}
	return out
}

func (r *reader) failover(rep Report) Failover {
	if r.master == nil || r.Data.Cluster.Status.Phase != cluster.Normal {
		return Failover{Why: "the cluster has no master yet", Text: "The cluster has no master yet, so none can take over."}
	}
	in := plan.Input{View: r.View, Moment: plan.Moment{Wall: r.Now}, StoreTimeout: r.StoreTimeout}
	silent := lifeless(rep)
	f := Failover{Synchronous: r.master.Spec.SynchronousReplication}
	killed, silence := plan.Foresee(in, silent, plan.Killed), plan.Foresee(in, silent, plan.Silence)
	if f.Why = killed.Why; killed.Keeper != "" {
		f.Successor, f.LossBytes = killed.Keeper, killed.Behind
		soon, late := Seconds(killed.After), Seconds(silence.After)
		f.Seconds, f.SecondsIfSilent = &soon, &late
	} else if len(r.Data.Keepers) == 1 {
		f.Why = "it is the only keeper"
	}
	if f.Successor != "" && r.Leader == "" {
		f.Successor, f.Why = "", "no sentinel is leading"
	}
	master, _ := rep.master()
	f.Text = f.words(master)
	if db := r.Data.DBOf(f.Successor); db != nil && r.lostByMaster(db) && r.Data.Proxy.Spec.MasterDBUID != "" && !master.Gone() {
		f.Text += fmt.Sprintf(" But %s gets nothing from the master just now: it may be gone itself.", f.Successor)
	}
	return f
}

func (f Failover) words(master Keeper) string {
	if master.Gone() {
		switch {
		case f.Successor == "":
			return fmt.Sprintf("The master is %s, and no keeper can take over. %s", master.State, sentence(f.Why))
		case master.State == Dead:
			return fmt.Sprintf("The master is dead: %s takes over within a moment. %s", f.Successor, f.loss("is", "are"))
		}
		return fmt.Sprintf("If the master stays %s, %s takes over in about %s. %s", master.State, f.Successor, about(*f.SecondsIfSilent), f.loss("is", "are"))
	}
	if master.lacksPostgres() && f.Successor != "" {
		return fmt.Sprintf("If the master's PostgreSQL does not recover, %s takes over within about %s. %s", f.Successor, about(*f.SecondsIfSilent), f.loss("is", "are"))
	}
	if f.Successor == "" {
		return fmt.Sprintf("If the master died now, no keeper would take over. %s", sentence(f.Why))
	}
	when := about(*f.Seconds)
	if silent := about(*f.SecondsIfSilent); silent != when {
		when += " (" + silent + " if its machine fell silent)"
	}
	return fmt.Sprintf("If the master died now, %s would take over in about %s. %s", f.Successor, when, f.loss("would be", "would be"))
}

func (f Failover) loss(one, many string) string {
	switch {
	case f.Synchronous:
		return fmt.Sprintf("No acknowledged commit %s lost.", one)
	case f.LossBytes == 0:
		return fmt.Sprintf("Commits that it had not received by then %s lost; by the last reports it has them all.", many)
	}
	return fmt.Sprintf("Commits that it had not received by then %s lost: %s of WAL by the last reports.", many, Bytes(f.LossBytes))
}

// about rounds a time up to whole seconds, at least one.
func about(s Seconds) string {
	return fmt.Sprintf("%d s", max(1, int(math.Ceil(time.Duration(s).Seconds()))))
}

// sentence returns text with a capital first letter and a full stop.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	text = strings.ToUpper(text[:1]) + text[1:]
	if !strings.HasSuffix(text, ".") {
		text += "."
	}
	return text
}
