package report

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
)

// Scheduled is a switchover that an operator has scheduled.
type Scheduled struct {
	At time.Time `json:"at"`
	To string    `json:"to,omitempty"` // keeper UID; "" for the keeper of the best standby
	By string    `json:"by"`
}

func (r *reader) scheduled() *Scheduled {
	if r.View.Scheduled == nil {
		return nil
	}
	return &Scheduled{At: r.View.Scheduled.At, To: r.View.Scheduled.Target, By: r.View.Scheduled.By}
}

// note describes the scheduled switchover in a sentence.
func (s Scheduled) note(now time.Time) string {
	to := "the best standby"
	if s.To != "" {
		to = s.To
	}
	when := "in " + Ago(s.At.Sub(now))
	if now.After(s.At) {
		when = "due; it begins as soon as nothing prevents it, by " + s.At.Add(cluster.MaxScheduleDelay).UTC().Format("15:04 MST") + " at the latest"
	}
	return fmt.Sprintf("A switchover to %s is scheduled for %s (%s), by %s. To cancel it: stolonctl switchover --cancel",
		to, s.At.UTC().Format("2006-01-02 15:04 MST"), when, s.By)
}
