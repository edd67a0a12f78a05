package status

import (
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

const timestampLayout = "2006-01-02 15:04:05.000"

// RenderHistory returns the newest entries of a history, the oldest of them first. last is their number, or 0 for all.
// An entry that ends an outage also shows the duration of the outage.
func RenderHistory(h cluster.History, last int, location *time.Location, s Style) string {
	if len(h) == 0 {
		return "Nothing has been recorded yet.\n"
	}

	var entries []string
	var change cluster.MasterChange
	for _, e := range h {
		if e.Change != nil {
			change = *e.Change
		}
		text := describeEntry(e)
		if (e.What == event.ProxiesRouted || e.What == event.CommitsAcknowledged) && e.Time.Equal(change.Writable) {
			text += " Clients " + change.Effect() + " for " + change.DescribeOutage(10*time.Millisecond) + "."
		}

		timestamp := e.Time.In(location).Format(timestampLayout) + "  "
		indent := strings.Repeat(" ", len(timestamp))
		entries = append(entries, timestamp+s.lines(indent+text, indent)[len(indent):])
	}

	if last > 0 {
		entries = entries[max(0, len(entries)-last):]
	}
	return strings.Join(entries, "")
}

func describeEntry(e cluster.HistoryEntry) string {
	text := e.What.Text()
	if e.Keeper != "" {
		text = e.Keeper + ": " + text
	}
	if e.IsByOperator() {
		text += ", by " + e.By
	}
	if e.Why != "" {
		text += ": " + e.Why
	}
	return strings.TrimSuffix(text, ".") + "."
}
