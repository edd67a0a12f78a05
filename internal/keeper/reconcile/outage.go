package reconcile

import (
	"fmt"
	"time"

	"stolon/internal/event"
	"stolon/internal/postgresql"
)

// Outage says why and since when the instance is down, so that its return can be recorded in the history. The zero
// value means that it is up, or is down for a reason that the history has already, such as a switchover.
type Outage struct {
	// Code is that of the event at the end of the outage.
	Code  event.Code
	Cause string
	// Since is zero if it is unknown. If Approximate is true, it is accurate only to the second.
	Since       time.Time
	Approximate bool
	// FencedForUpgrade reports that an upgrade had fenced the proxies at some time during the outage. Clients have then
	// waited since the fence, and the sentinel records for how long.
	FencedForUpgrade bool
}

// outageAtStartup returns the outage that a new keeper process finds.
func outageAtStartup(dir postgresql.DataDirStatus) Outage {
	outage := Outage{Code: event.PostgresStarted, Cause: "it had not been shut down normally"}
	if dir.WasShutDown() {
		outage.Cause = "it had been shut down normally"
		outage.Since = dir.StateTime
		outage.Approximate = true
	}
	return outage
}

// unexpectedOutage returns the outage of an instance that the keeper has not stopped.
func unexpectedOutage(dir postgresql.DataDirStatus, now time.Time) Outage {
	outage := Outage{Code: event.PostgresStartedAgain, Cause: "it had ended unexpectedly", Since: now}
	switch {
	case dir.WasShutDown():
		outage.Cause = "it had been shut down, but not by the keeper"
	case dir.ExitStatus != "":
		outage.Cause += " (" + dir.ExitStatus + ")"
	}
	return outage
}

// Summary describes an outage that ends now. primary is whether the instance has returned as a primary. It was then the
// master throughout, so its outage was also one for the clients.
func (o Outage) Summary(now time.Time, primary bool) string {
	if o.Since.IsZero() || now.Before(o.Since) { // the wall clock may have been set back
		return o.Cause
	}

	elapsed := now.Sub(o.Since)
	duration := elapsed.Round(10 * time.Millisecond).String()
	if o.Approximate {
		duration = "about " + max(time.Second, elapsed.Round(time.Second)).String()
	}

	if primary && !o.FencedForUpgrade {
		return fmt.Sprintf("%s. Clients had no master for %s", o.Cause, duration)
	}
	return fmt.Sprintf("%s. It was down for %s", o.Cause, duration)
}

// beginOutage records an outage. Whatever happens to an instance that is already down is part of the same one.
func (s *State) beginOutage(outage Outage) {
	if s.Outage.Code == "" {
		s.Outage = outage
	}
}

// OutageIsOver reports whether there is an outage that ends if the instance accepts connections.
func (s State) OutageIsOver() bool { return s.Outage.Code != "" && !s.UsersLockedOut }
