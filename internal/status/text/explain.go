package text

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

// Explain describes the nth latest change of master, counting from 1: its reason, what was known, how
// long it took and what may be lost. It returns false if the history has no such change.
func Explain(h cluster.History, n int, location *time.Location, s Style) (string, bool) {
	changes := status.MasterChanges(h)
	if n < 1 || n > len(changes) {
		return "", false
	}
	c := newExplanation(changes[n-1])

	var b strings.Builder
	list := func(title string, items []string) {
		b.WriteString("\n" + cluster.Printable(title) + ":\n")
		for _, item := range items {
			b.WriteString(s.lines("- "+item, "  "))
		}
	}

	b.WriteString(s.lines(fmt.Sprintf("%s: %s took over from %s%s. Decided by %s.",
		c.Elected.Time.In(location).Format(timestampLayout), c.newMaster, c.oldMaster, c.reason(), c.Elected.By), ""))
	if c.Failed != nil && c.Failed.Evidence != nil {
		list("What was known about "+c.oldMaster, c.failure.Facts)
	}
	if c.Elected.Evidence != nil {
		list("Which keepers could take over", c.election.Facts)
	}
	list("How long it took", c.phases())
	b.WriteString("\nWhat may be lost:\n" + s.lines(c.loss(), ""))
	return b.String(), true
}

// explanation is a change of master with the values that its description needs.
type explanation struct {
	status.MasterChange
	oldMaster, newMaster string         // keeper UIDs
	failure, election    event.Evidence // empty if none was recorded
}

func newExplanation(c status.MasterChange) explanation {
	return explanation{
		MasterChange: c,
		oldMaster:    cmp.Or(c.From(), "another keeper"),
		newMaster:    c.Elected.Keeper,
		failure:      evidenceOf(c.Failed),
		election:     evidenceOf(c.Elected),
	}
}

func evidenceOf(e *cluster.HistoryEntry) event.Evidence {
	if e == nil || e.Evidence == nil {
		return event.Evidence{}
	}
	return *e.Evidence
}

// reason continues the sentence "A took over from B". It has no final full stop.
func (c explanation) reason() string {
	switch {
	case c.Planned:
		if facts := evidenceOf(c.SwitchoverStarted).Facts; len(facts) > 0 {
			return " in a switchover. Reason: " + strings.Join(facts, "; ")
		}
		return " in a switchover"
	case c.Failed != nil:
		text := ". Reason: " + strings.TrimSuffix(c.Why(), ".")
		if c.Requested != nil {
			text += " (" + c.Requested.By + ")"
		}
		return text
	case c.SwitchoverFailed != nil:
		return ". Reason: a switchover was in progress, and failed: " + strings.TrimSuffix(c.SwitchoverFailed.Why, ".")
	}
	return ""
}

// knownDowntime returns how long the old master was certainly down before the sentinel declared it
// failed. It is 0 if that is unknown, or if the master was alive.
func (c explanation) knownDowntime() time.Duration {
	switch {
	case c.failure.Stopped:
		return max(0, c.Failed.Time.Sub(c.failure.LastHealthy))
	case c.failure.Lost.IsZero(), c.election.Complete:
		return 0
	}
	return max(0, c.Failed.Time.Sub(c.failure.Lost))
}

// detection describes the time until the sentinel declared the old master failed, or returns "".
// uncertainty is for how much of it it is unknown whether clients were served.
func (c explanation) detection() (text string, uncertainty time.Duration) {
	describe := func(d time.Duration, start string) string {
		return fmt.Sprintf("%s from when %s until the sentinel declared it failed", d.Round(time.Millisecond), start)
	}

	switch downtime := c.knownDowntime(); {
	case c.failure.Stopped:
		return describe(downtime, c.oldMaster+" was stopped"), 0
	case c.election.Complete: // it was alive until an operator failed it
		return "", 0
	case downtime > 0:
		return describe(downtime, "other processes lost "+c.oldMaster), 0
	case !c.failure.LastHealthy.IsZero():
		uncertainty = c.Failed.Time.Sub(c.failure.LastHealthy)
		return describe(uncertainty, c.oldMaster+" was last known to be healthy"), uncertainty
	}
	return "", 0
}

// phases returns how long each phase took, as far as that is known.
func (c explanation) phases() []string {
	var items []string
	detection, uncertainty := c.detection()
	if detection != "" {
		items = append(items, detection)
	}
	if c.UncleanShutdown != nil {
		items = append(items, c.oldMaster+" did not shut down normally, as it was told to: "+c.UncleanShutdown.Why)
	}
	if c.Fenced != nil {
		items = append(items, fmt.Sprintf("%s until every proxy had disconnected its clients and %s was elected",
			formatPhase(c.Election()), c.newMaster))
	}

	if c.Routed == nil {
		return append(items, "clients are not forwarded to it yet")
	}
	promotion := formatPhase(c.Promotion()) + " until it was promoted and clients were forwarded to it"
	if c.Fetched != nil {
		promotion += "; it first fetched " + c.Fetched.Why
	}
	items = append(items, promotion)

	if c.Writable == nil {
		return append(items, "commits wait for a synchronous standby, and the end of that is not recorded yet")
	}
	if c.CommitsWaited() {
		items = append(items, formatPhase(c.Synchronization())+" until its synchronous standbys confirmed commits")
	}

	if c.Fenced == nil {
		return items
	}
	outage, known := c.Outage()
	total := fmt.Sprintf("in total, clients %s for %s",
		outageEffect(c.CommitsWaited()), formatPhase(outage+c.knownDowntime(), known))
	if uncertainty > 0 && known {
		total += fmt.Sprintf(" to %s, depending on when %s failed", formatPhase(outage+uncertainty, true), c.oldMaster)
	}
	return append(items, total)
}

func formatPhase(d time.Duration, known bool) string {
	if !known {
		return "an unknown time (another sentinel was leading by then, and its clock may differ)"
	}
	return d.Round(time.Millisecond).String()
}

// loss says which commits the new master may lack.
func (c explanation) loss() string {
	behind := status.FormatBytes(c.election.Behind)
	switch {
	case c.Unreplicated != nil:
		return fmt.Sprintf("Only what PostgreSQL doesn't replicate, because %s was shut down normally: %s.",
			c.oldMaster, c.Unreplicated.Why)
	case c.Planned, c.election.Complete:
		return fmt.Sprintf("Nothing. %s was shut down normally, and %s had received everything before it was elected.",
			c.oldMaster, c.newMaster)
	case c.Elected.Evidence == nil:
		return "This was not recorded."
	case c.election.Synchronous:
		return "No acknowledged commit. Each commit had waited for a synchronous standby, " +
			"and only a standby with all of them could be elected."
	case c.election.Behind > 0 && c.Fetched != nil:
		return fmt.Sprintf("Commits that no standby had received. According to the last reports %s lacked %s of WAL, "+
			"and it then fetched %s. The old data of %s has the rest.", c.newMaster, behind, c.Fetched.Why, c.oldMaster)
	case c.election.Behind > 0:
		return fmt.Sprintf("Commits that %s had not received. According to the last reports it lacked %s of WAL; "+
			"anything written after those reports may be missing too. The old data of %s has these commits. "+
			"If it diverges from the new master's, it is kept there.", c.newMaster, behind, c.oldMaster)
	}
	return fmt.Sprintf("According to the last reports %s had everything. "+
		"Commits made %s may be missing, because replication was asynchronous.", c.newMaster, c.lossWindow())
}

// lossWindow says when the commits were made that no report covers.
func (c explanation) lossWindow() string {
	if c.failure.LastHealthy.IsZero() || c.failure.Stopped {
		return "just after those reports"
	}

	downtime := c.knownDowntime()
	window := (c.Failed.Time.Sub(c.failure.LastHealthy) - downtime).Round(100 * time.Millisecond)
	if downtime == 0 { // the time of the failure is unknown
		return fmt.Sprintf("in the last %s before the sentinel declared %s failed", window, c.oldMaster)
	}
	return fmt.Sprintf("in the %s between when %s was last known to be healthy and its end", window, c.oldMaster)
}
