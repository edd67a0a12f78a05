package report

import (
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// History returns the last entries of a history as text, the oldest one first, with times in
// the given location. If last is 0, it returns all entries. Where commits can be acknowledged
// again, it says how long the outage was, if the same sentinel disconnected the clients.
func History(h cluster.History, last int, location *time.Location, s Style) string {
	if len(h) == 0 {
		return "Nothing has been recorded yet.\n"
	}
	const layout = "2006-01-02 15:04:05.000"
	indent := strings.Repeat(" ", len(layout)+2)
	var b strings.Builder
	var cut *cluster.HistoryEntry // the entry with which the outage began; nil if there is none
	for i, e := range h {
		text := e.What.Text()
		if e.Keeper != "" {
			text = e.Keeper + ": " + text
		}
		if !strings.HasPrefix(e.By, "sentinel ") && !strings.HasPrefix(e.By, "proxy ") && e.By != "keeper "+e.Keeper {
			text += ", by " + e.By
		}
		if e.Why != "" {
			text += ": " + e.Why
		}
		text = strings.TrimSuffix(text, ".") + "."
		switch {
		case e.What.Fences() && cut == nil:
			cut = &h[i]
		case endsOutage(&h[i]):
			if outage, known := between(cut, &h[i]); known {
				effect := outageText(e.What == event.CommitsAcknowledged)
				text += " Clients " + effect + " for " + outage.Round(10*time.Millisecond).String() + "."
			}
			cut = nil
		}
		if last > 0 && i < len(h)-last {
			continue // it was needed only to know since when clients had no master
		}
		b.WriteString(e.Time.In(location).Format(layout) + "  " + wrap(indent+cluster.Printable(text), s.Width, indent)[len(indent):] + "\n")
	}
	return b.String()
}

// outageText returns what an outage meant for clients, as the predicate of a sentence.
func outageText(commitsWaited bool) string {
	if commitsWaited {
		return "could not commit"
	}
	return "had no master"
}
