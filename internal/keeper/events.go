package keeper

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/provision"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
)

// noteEvent publishes something that happened to the instance, so that it gets into the cluster's
// history.
func (c *converger) noteEvent(what event.Code, why string) {
	e := cluster.HistoryEntry{Time: cluster.Published(time.Now()), What: what, Keeper: c.uid, Why: why, By: "keeper " + c.uid}
	c.updateShared(func(s *shared) {
		e.DB = s.local.DB.UID
		kept := s.events[max(0, len(s.events)+1-cluster.MaxPublishedEvents):]
		s.events = append(append([]cluster.HistoryEntry{}, kept...), e)
	})
	c.news.Notify()
}

// An outage is why and since when the instance is down. The zero value stands for an instance that
// runs, or that is down for a reason which the history has already, such as a switchover.
type outage struct {
	what  event.Code
	why   string // of the event that tells of its end
	since time.Time
	rough bool // since is only known to the second
}

// outageBefore returns the outage that a new keeper process finds.
func outageBefore(l postgresql.DataDirStatus) outage {
	if l.State == postgresql.ShutDown || l.State == postgresql.ShutDownInRecovery {
		return outage{event.PostgresStarted, "it had been shut down normally", l.StateTime, true}
	}
	return outage{what: event.PostgresStarted, why: "it had not been shut down normally"}
}

// unexpectedOutage returns the outage of an instance that the keeper has not stopped.
func unexpectedOutage(l postgresql.DataDirStatus, now time.Time) outage {
	o := outage{what: event.PostgresStartedAgain, why: "it had ended unexpectedly", since: now}
	switch {
	case l.State == postgresql.ShutDown, l.State == postgresql.ShutDownInRecovery:
		o.why = "it had been shut down, but not by the keeper"
	case l.ExitStatus != "":
		o.why += " (" + l.ExitStatus + ")"
	}
	return o
}

// over returns the reason of the event that tells of the end of the outage. A primary that was
// started as one had been the master before, and no other has served clients since.
func (o outage) over(now time.Time, primary bool) string {
	if o.since.IsZero() || now.Before(o.since) { // the clock was changed
		return o.why
	}
	took := now.Sub(o.since).Round(10 * time.Millisecond).String()
	if o.rough {
		took = "about " + max(time.Second, now.Sub(o.since).Round(time.Second)).String()
	}
	if primary {
		return fmt.Sprintf("%s. Clients had no master for %s", o.why, took)
	}
	return fmt.Sprintf("%s. It was down for %s", o.why, took)
}

// noteOutage records why the instance is down. What the keeper did to it since it went down is
// part of the same outage.
func (c *converger) noteOutage(o outage) {
	if c.applied.outage.what == "" {
		c.applied.outage = o
	}
}

// noteIfDown records an outage that the keeper hasn't caused, at each look.
func (c *converger) noteIfDown(l postgresql.DataDirStatus) {
	first, ran := !c.applied.looked, c.applied.ran
	c.applied.looked, c.applied.ran = true, l.Running
	switch db := c.snapshot().local.DB; {
	case l.Running:
	case ran:
		c.noteOutage(unexpectedOutage(l, time.Now()))
	case first && l.Initialized && db.UID != "" && !db.Initializing:
		c.noteOutage(outageBefore(l))
	}
}

// noteServing tells of the end of an outage once users may connect again.
func (c *converger) noteServing(primary bool) {
	if o := c.applied.outage; o.what != "" && !c.applied.usersKeptOut {
		c.applied.outage = outage{}
		c.noteEvent(o.what, o.over(time.Now(), primary))
	}
}

// RecordResync counts an attempt to make the data here a standby's, and tells of one that succeeded.
func (c *converger) RecordResync(a provision.Attempt) {
	c.metrics.resyncs.WithLabelValues(string(a.Way), map[bool]string{true: "done", false: "failed"}[a.Succeeded]).Inc()
	if !a.Succeeded {
		return
	}
	if a.Way != reconcile.Copy { // the instance runs already, which is the end of an outage
		c.noteServing(false)
	}
	took := a.Duration.Round(10 * time.Millisecond)
	switch a.Way {
	case reconcile.Follow:
		c.noteEvent(event.StandbyKeptData, "it follows "+a.From)
	case reconcile.Rewind:
		c.noteEvent(event.StandbyRewound, fmt.Sprintf("it follows %s. That took %s", a.From, took))
	case reconcile.Copy:
		of := a.From
		if a.Size != "" {
			of += ", " + a.Size
		}
		c.noteEvent(event.StandbyCopied, fmt.Sprintf("of %s in %s", of, took))
	}
}
