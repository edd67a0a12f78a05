package status

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// RenderExplanation describes a change of master: its reason, what was known, how long it took and what may be lost.
func RenderExplanation(c cluster.MasterChange, location *time.Location, s Style) string {
	c.From = cmp.Or(c.From, "another keeper")
	headline := fmt.Sprintf("%s: %s took over from %s", c.Elected.In(location).Format(timestampLayout), c.To, c.From)
	if c.Planned {
		headline += " in a switchover"
	}
	if c.Why != "" {
		headline += ". Reason: " + strings.TrimSuffix(c.Why, ".")
	}

	text := s.lines(headline+". Decided by "+c.By+".", "")
	list := func(title string, items []string) {
		if len(items) > 0 {
			text += "\n" + cluster.Printable(title) + ":\n"
		}
		for _, item := range items {
			text += s.lines("- "+item, "  ")
		}
	}
	list("What was known about "+c.From, c.Failure.Facts)
	list("Which keepers could take over", c.Election.Facts)
	list("How long it took", describePhases(c))
	return text + "\nWhat may be lost:\n" + s.lines(describeLoss(c)+describeUnreplicatedLoss(c), "")
}

// describeFailure names the event from which cluster.MasterChange.DetectionTime is counted.
func describeFailure(c cluster.MasterChange) string {
	switch {
	case c.Failure.Stopped:
		return c.From + " was stopped"
	case !c.Failure.Lost.IsZero():
		return "other processes lost contact with " + c.From
	}
	return c.From + " was last known to be healthy"
}

// describePhases returns an item for each phase of the change of master, with its duration.
func describePhases(c cluster.MasterChange) []string {
	var items []string
	add := func(d time.Duration, text string) { items = append(items, formatPhase(d)+" "+text) }

	undetected, certain := c.DetectionTime()
	if undetected > 0 {
		add(undetected, "from when "+describeFailure(c)+" until the sentinel declared it failed")
	}
	if why := c.Entries.Last(event.UncleanMasterShutdown).Why; why != "" {
		items = append(items, c.From+" did not shut down normally, as it was told to: "+why)
	}
	add(c.ElectionTime(), "until every proxy had disconnected its clients and "+c.To+" was elected")

	if c.Routed.IsZero() {
		return append(items, "clients have not been forwarded to it")
	}
	promotion := "until it was promoted and clients were forwarded to it"
	if fetched := c.Entries.Last(event.FetchedWAL); fetched.Keeper == c.To {
		promotion += "; it first fetched " + fetched.Why
	}
	add(c.PromotionTime(), promotion)

	if c.Writable.IsZero() {
		return append(items, "commits wait for a synchronous standby, and the end of that is not recorded")
	}
	if c.SynchronizationTime() > 0 {
		add(c.SynchronizationTime(), "until its synchronous standbys confirmed commits")
	}

	total := c.DescribeOutage(time.Millisecond)
	if !certain {
		total += ", depending on when " + c.From + " failed"
	}
	return append(items, "in total, clients "+c.Effect()+" for "+total)
}

func formatPhase(d time.Duration) string { return d.Round(time.Millisecond).String() }

// describeUnreplicatedLoss returns sentences about the slots and tables that the new master has found to be lost. It
// returns "" if the old master has listed its losses.
func describeUnreplicatedLoss(c cluster.MasterChange) (text string) {
	if c.Entries.Last(event.UnreplicatedDataLost).Why != "" {
		return ""
	}
	if slots := c.Entries.Last(event.LogicalSlotsLost).Why; slots != "" {
		text += " These logical slots were lost: " + slots + "."
	}
	if tables := c.Entries.Last(event.UnloggedTablesEmptied).Why; tables != "" {
		text += " These unlogged tables and sequences were emptied: " + tables + "."
	}
	return text
}

// describeLoss says which commits the new master may lack.
func describeLoss(c cluster.MasterChange) string {
	switch unreplicated := c.Entries.Last(event.UnreplicatedDataLost).Why; {
	case unreplicated != "":
		return fmt.Sprintf("Only what PostgreSQL doesn't replicate, because %s was shut down normally: %s.",
			c.From, unreplicated)
	case c.Planned, c.Election.Complete:
		return fmt.Sprintf("Nothing. %s was shut down normally, and %s had received everything before it was elected.",
			c.From, c.To)
	case c.Election.Synchronous && !c.Election.CommitGuard:
		return fmt.Sprintf("%s had reported no commit guard, so commits whose wait for a standby was cancelled may be "+
			"lost, and so may the rows of subscriptions and commits with synchronous_commit off or local.", c.From)
	case c.Election.Synchronous:
		return "No acknowledged commit. Each commit had waited for a synchronous standby, " +
			"and only a standby with all of them could be elected. But a commit with synchronous_commit off or local " +
			"has not waited, and may be lost. For a subscription, that applies only to local."
	}
	return fmt.Sprintf("Commits that %s had not received, because replication was asynchronous. When it was elected, "+
		"it lacked %s of the WAL up to the last known position of %s, and it may lack any later WAL. "+
		"These commits remain in the old data of %[3]s, unless usePgrewind discards them when it rejoins.",
		c.To, FormatBytes(c.Election.Behind), c.From)
}
