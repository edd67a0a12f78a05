package ctl

import (
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

// schedule stores a switchover for a later time. The sentinels execute it without this command.
func (o *switchoverOptions) schedule(e *env) error {
	at, err := parseFutureTime(o.at, e.Now())
	if err != nil {
		return err
	}
	op, err := newSwitchover(e, cluster.OperationArgs{To: o.to})
	if err != nil {
		return err
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	if !s.State.Sentinels[s.Leader].Protocol.IsExtended() {
		return fmt.Errorf("not scheduled: %w", errUnsupportedLeader)
	}

	scheduled := cluster.ScheduledSwitchover{
		ClusterUID: op.Target.ClusterUID, Master: op.Target.DBUID, Target: o.to, At: at, By: e.User(),
		DiscardUnreplicated: o.discard,
	}
	move := fmt.Sprintf("the master moves from keeper %s to %s at %s",
		op.Target.KeeperUID, describeSuccessor(o.to), at.Format(minuteLayout))
	effect := fmt.Sprintf("In %s %s; clients are disconnected and wait for a moment.",
		status.FormatDuration(at.Sub(e.Now())), move)
	if earlier := s.Status.Scheduled; earlier != nil {
		effect += fmt.Sprintf(" This replaces the switchover that %s has scheduled for %s.",
			earlier.By, earlier.At.In(at.Location()).Format(minuteLayout))
	}
	if err := predictSwitchover(s, op.Args); err != nil && !errors.Is(err, errNoVerdict) {
		e.warnf("at present this switchover would be refused: %v", err)
	}

	return e.runPlan(actionPlan{
		effect: effect,
		move:   &masterMove{snapshot: s, successor: o.to, refusesLoss: !o.discard},
		prompt: promptAlways,
		apply: func() error {
			ctx, cancel := e.requestContext()
			defer cancel()
			entry := e.signed(cluster.HistoryEntry{What: event.SwitchoverScheduled, Why: move})
			if err := e.store.Schedule(ctx, scheduled, entry); err != nil {
				return fmt.Errorf("not scheduled: %w", err)
			}
			e.printf("scheduled: %s\n", move)
			return nil
		},
	})
}

func cancelScheduledSwitchover(e *env) error {
	ctx, cancel := e.requestContext()
	defer cancel()
	found, err := e.store.Unschedule(ctx, e.signed(cluster.HistoryEntry{What: event.SwitchoverUnscheduled}))
	if err != nil {
		return fmt.Errorf("not cancelled: %w", err)
	}
	if !found {
		return errors.New("no switchover is scheduled (--cancel)")
	}
	e.printf("cancelled\n")
	return nil
}

// parseFutureTime parses the value of --at.
func parseFutureTime(text string, now time.Time) (time.Time, error) {
	at, ok := parseTime(text, now)
	if !ok {
		return time.Time{}, fmt.Errorf(
			`--at must be a time such as 03:00, "2026-12-24 03:00" or 2026-12-24T03:00:00Z, not %q`, text)
	}
	if !at.After(now) {
		return time.Time{}, fmt.Errorf("--at must be in the future, but %s has passed", at.Format(minuteLayout))
	}
	return at, nil
}

// parseTime parses a time. A time without a zone is local, and a time without a date is the next occurrence of that
// time of day.
func parseTime(text string, now time.Time) (time.Time, bool) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		_, err := at.MarshalText() // time.Parse accepts offsets that can't be stored, such as +24:00
		return at, err == nil
	}
	for _, layout := range []string{"2006-01-02 15:04", "2006-01-02T15:04"} {
		if at, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return at, true
		}
	}

	clock, err := time.Parse("15:04", text)
	if err != nil {
		return time.Time{}, false
	}
	at := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, now.Location())
	if !at.After(now) {
		at = at.AddDate(0, 0, 1)
	}
	return at, true
}
