package ctl

import (
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/report"
	"stolon/internal/store"
)

// schedule stores a switchover for a later time. The sentinels carry it out without this command.
func (c *ctl) schedule(st *store.Client, at, to string, yes, dryRun bool) error {
	when, err := parseTime(at, c.now())
	if err != nil {
		return err
	}
	req, from, err := c.switchoverRequest(st, to, 0, false)
	if err != nil {
		return err
	}
	p, err := c.lookNow(st)
	if err != nil {
		return err
	}
	if !p.State.Sentinels[p.Leader].Features.Has(cluster.Scheduling) {
		return errors.New("not scheduled: no sentinel is leading, or its version doesn't support this; start or upgrade the sentinels")
	}
	what := fmt.Sprintf("the master moves from keeper %s to %s at %s", from, namedTarget(to), when.Format("2006-01-02 15:04 MST"))
	if dryRun {
		fmt.Fprintf(c.stdout, "would be scheduled: %s\n", what)
		c.previewLosses(st, to)
		return nil
	}
	c.printLosses(c.stdout, st, to, inventoryTimeout)
	if !yes {
		fmt.Fprintf(c.stderr, "In %s %s; clients are disconnected and wait for a moment.\n", report.Ago(when.Sub(c.now())), what)
		if ok, err := c.confirm(); err != nil || !ok {
			return err
		}
	}
	ctx, cancel := c.request()
	defer cancel()
	s := cluster.ScheduledSwitchover{ClusterUID: req.Target.ClusterUID, Master: req.Target.DBUID, Target: to, At: when, By: c.user()}
	if err := st.Schedule(ctx, s, c.signed(cluster.HistoryEntry{What: event.SwitchoverScheduled, Why: what})); err != nil {
		return fmt.Errorf("not scheduled: %w", err)
	}
	fmt.Fprintf(c.stdout, "scheduled: %s\n", what)
	return nil
}

// unschedule cancels the scheduled switchover.
func (c *ctl) unschedule(st *store.Client) error {
	ctx, cancel := c.request()
	defer cancel()
	was, err := st.Unschedule(ctx, c.signed(cluster.HistoryEntry{What: event.SwitchoverUnscheduled}))
	switch {
	case err != nil:
		return fmt.Errorf("not cancelled: %w", err)
	case !was:
		return errors.New("no switchover is scheduled (--cancel)")
	}
	fmt.Fprintln(c.stdout, "cancelled")
	return nil
}

func namedTarget(to string) string {
	if to == "" {
		return "the best standby"
	}
	return "keeper " + to
}

// parseTime parses a time in the future. Without a date it is the next such time of day, and
// without a zone it is local.
func parseTime(text string, now time.Time) (time.Time, error) {
	at, err := time.Parse(time.RFC3339, text)
	for _, layout := range []string{"2006-01-02 15:04", "2006-01-02T15:04"} {
		if err != nil {
			at, err = time.ParseInLocation(layout, text, now.Location())
		}
	}
	if err != nil {
		var clock time.Time
		if clock, err = time.Parse("15:04", text); err == nil {
			at = time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, now.Location())
			if !at.After(now) {
				at = at.AddDate(0, 0, 1)
			}
		}
	}
	switch {
	case err != nil:
		return time.Time{}, fmt.Errorf(`--at must be a time such as 03:00, "2026-12-24 03:00" or 2026-12-24T03:00:00Z, not %q`, text)
	case !at.After(now):
		return time.Time{}, fmt.Errorf("--at must be in the future, but %s has passed", at.Format("2006-01-02 15:04 MST"))
	}
	return at, nil
}
