package report

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
)

// Explain describes the nth latest change of master (1 is the last one): its reason, what was
// known, how long it took and what may be lost. It reports false if the history has no such
// change.
func Explain(h cluster.History, n int, location *time.Location, s Style) (string, bool) {
	all := MasterChanges(h)
	if n < 1 || n > len(all) {
		return "", false
	}
	c := all[n-1]
	var b strings.Builder
	paragraph := func(format string, args ...any) {
		b.WriteString(wrap(cluster.Printable(fmt.Sprintf(format, args...)), s.Width, "") + "\n")
	}
	list := func(title string, facts []string) {
		b.WriteString("\n" + title + ":\n")
		for _, f := range facts {
			b.WriteString(wrap("- "+cluster.Printable(f), s.Width, "  ") + "\n")
		}
	}
	old, why := cmp.Or(c.From(), "another keeper"), "."
	switch {
	case c.Planned:
		why = " in a switchover"
		if c.Begun != nil && c.Begun.Evidence != nil {
			why += ". Reason: " + strings.Join(c.Begun.Evidence.Facts, "; ")
		}
		why += "."
	case c.Failed != nil:
		why = ". Reason: " + strings.TrimSuffix(c.Why(), ".")
		if c.Asked != nil {
			why += " (" + c.Asked.By + ")"
		}
		why += "."
	case c.GivenUp != nil:
		why = ". Reason: a switchover was under way, and failed: " + strings.TrimSuffix(c.GivenUp.Why, ".") + "."
	}
	paragraph("%s: %s took over from %s%s Decided by %s.", c.Elected.Time.In(location).Format("2006-01-02 15:04:05.000"), c.Elected.Keeper, old, why, c.Elected.By)
	if c.Failed != nil && c.Failed.Evidence != nil {
		list("What was known about "+cluster.Printable(old), c.Failed.Evidence.Facts)
	}
	if c.Elected.Evidence != nil {
		list("Which keepers could take over", c.Elected.Evidence.Facts)
	}
	list("How long it took", c.phases(old))
	b.WriteString("\nWhat may be lost:\n")
	paragraph("%s", c.loss(old))
	return b.String(), true
}

// phases returns how long each phase took, as far as that is known.
func (c MasterChange) phases(old string) []string {
	var out []string
	lost, before := c.lost(), time.Duration(0) // before: for how long clients may have failed without anybody noticing
	switch {
	case c.Failed == nil || c.Failed.Evidence == nil:
	case c.Failed.Evidence.Stopped:
		out = append(out, fmt.Sprintf("%s from when %s was stopped until the sentinel gave it up", lost.Round(time.Millisecond), old))
	case c.Elected.Evidence != nil && c.Elected.Evidence.Complete: // it was alive until an operator failed it
	case lost > 0:
		out = append(out, fmt.Sprintf("%s from when other processes lost %s until the sentinel gave it up", lost.Round(time.Millisecond), old))
	case !c.Failed.Evidence.Heard.IsZero():
		before = c.Failed.Time.Sub(c.Failed.Evidence.Heard)
		out = append(out, fmt.Sprintf("%s from when %s was last known to be healthy until the sentinel gave it up", before.Round(time.Millisecond), old))
	}
	if c.NotShutDown != nil {
		out = append(out, fmt.Sprintf("%s did not shut down normally, as it was told to: %s", old, c.NotShutDown.Why))
	}
	if c.Cut != nil {
		out = append(out, fmt.Sprintf("%s until every proxy had disconnected its clients and %s was elected", took(c.Election()), c.Elected.Keeper))
	}
	if c.Routed == nil {
		return append(out, "clients are not forwarded to it yet")
	}
	promotion := took(c.Promotion()) + " until it was promoted and clients were forwarded to it"
	if c.Fetched != nil {
		promotion += "; it first fetched " + c.Fetched.Why
	}
	out = append(out, promotion)
	if c.Writable == nil {
		return append(out, "commits wait for a synchronous standby, and the end of that is not recorded yet")
	}
	if c.CommitsWaited() {
		out = append(out, took(c.Synchronization())+" until its synchronous standbys confirmed commits")
	}
	if c.Cut != nil {
		outage, known := c.Outage()
		text := "in total, clients " + outageText(c.CommitsWaited()) + " for " + took(outage+lost, known)
		if before > 0 && known {
			text += fmt.Sprintf(" to %s, depending on when %s failed", took(before+outage, true), old)
		}
		out = append(out, text)
	}
	return out
}

// lost returns how long before the sentinel gave up the old master other processes had lost
// it, or its keeper had stopped it; 0 if that isn't known, or if it was alive.
func (c MasterChange) lost() time.Duration {
	if c.Failed == nil || c.Failed.Evidence == nil {
		return 0
	}
	a := c.Failed.Evidence
	switch {
	case a.Stopped:
		return max(0, c.Failed.Time.Sub(a.Heard))
	case a.Lost.IsZero() || c.Elected.Evidence != nil && c.Elected.Evidence.Complete:
		return 0
	}
	return max(0, c.Failed.Time.Sub(a.Lost))
}

func took(d time.Duration, known bool) string {
	if !known {
		return "an unknown time (another sentinel was leading by then, and its clock may differ)"
	}
	return d.Round(time.Millisecond).String()
}

// loss says which commits the elected master may lack.
func (c MasterChange) loss(old string) string {
	a := c.Elected.Evidence
	switch {
	case c.Unreplicated != nil:
		return fmt.Sprintf("Only what PostgreSQL doesn't replicate, because %s was shut down normally: %s.",
			old, c.Unreplicated.Why)
	case c.Planned, a != nil && a.Complete:
		return fmt.Sprintf("Nothing. %s was shut down normally, and %s had received everything before it was elected.", old, c.Elected.Keeper)
	case a == nil:
		return "This was not recorded."
	case a.Synchronous:
		return "No acknowledged commit. Each commit had waited for a synchronous standby, and only a standby with all of them could be elected."
	case a.Behind > 0 && c.Fetched != nil:
		return fmt.Sprintf("Commits that no standby had received. According to the last reports %s lacked %s of WAL, "+
			"and it then fetched %s. The old data of %s has the rest.",
			c.Elected.Keeper, Bytes(a.Behind), c.Fetched.Why, old)
	case a.Behind > 0:
		return fmt.Sprintf("Commits that %s had not received. According to the last reports it lacked %s of WAL; anything written after those reports may be missing too. The old data of %s has these commits. If it diverges from the new master's, it is kept there.", c.Elected.Keeper, Bytes(a.Behind), old)
	}
	since := "made just after those reports"
	if f := c.Failed; f != nil && f.Evidence != nil && !f.Evidence.Heard.IsZero() && !f.Evidence.Stopped {
		unknown := f.Time.Add(-c.lost()).Sub(f.Evidence.Heard).Round(100 * time.Millisecond).String()
		since = "made in the " + unknown + " between when " + old + " was last known to be healthy and its end"
		if c.lost() == 0 { // nobody knows when it failed
			since = "made in the last " + unknown + " before the sentinel gave " + old + " up"
		}
	}
	return fmt.Sprintf("According to the last reports %s had everything. Commits %s may be missing, because replication was asynchronous.", c.Elected.Keeper, since)
}
