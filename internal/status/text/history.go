package text

import (
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

const timestampLayout = "2006-01-02 15:04:05.000"

// History returns the last entries of a history, or all if last is 0, the oldest first. An entry that
// ends an outage also has its duration, if the same sentinel recorded its start.
func History(h cluster.History, last int, location *time.Location, s Style) string {
	if len(h) == 0 {
		return "Nothing has been recorded yet.\n"
	}

	var entries []string
	var outageStart *cluster.HistoryEntry
	for i := range h {
		e := &h[i]
		text := describeEntry(e)
		switch {
		case e.What.Fences() && outageStart == nil:
			outageStart = e
		case status.EndsOutage(e):
			if outage, known := status.Elapsed(outageStart, e); known {
				effect := outageEffect(e.What == event.CommitsAcknowledged)
				text += " Clients " + effect + " for " + outage.Round(10*time.Millisecond).String() + "."
			}
			outageStart = nil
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

func describeEntry(e *cluster.HistoryEntry) string {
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

// outageEffect returns what an outage meant for clients, as the predicate of a sentence.
func outageEffect(commitsWaited bool) string {
	if commitsWaited {
		return "could not commit"
	}
	return "had no master"
}
