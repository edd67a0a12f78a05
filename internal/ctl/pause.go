package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// pauseAckTimeout is how long "pause" waits until the keepers acknowledge the pause. A keeper that is taking a base
// backup acknowledges it only after the backup.
const pauseAckTimeout = 15 * time.Second

// minuteLayout formats the times of pauses and scheduled switchovers.
const minuteLayout = "2006-01-02 15:04 MST"

type pauseOptions struct {
	duration time.Duration
}

func newPauseCommand(e *env) *cobra.Command {
	o := &pauseOptions{}
	cmd := &cobra.Command{
		Use:     "pause",
		Short:   "stop automatic failover and leave PostgreSQL alone while you work on the cluster",
		Example: examples("stolonctl pause --for 2h"),
		RunE:    e.withStore(0, o.run),
	}
	cmd.Flags().DurationVar(&o.duration, "for", 0, `duration, such as 2h; 0 means until "stolonctl resume"`)
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, yesOnTerminalUsage)
	return cmd
}

func (o *pauseOptions) run(e *env, _ []string) error {
	if o.duration < 0 {
		return fmt.Errorf("--for must not be negative, not %s", o.duration)
	}
	if _, err := e.readData(); err != nil {
		return err
	}
	return e.runPlan(actionPlan{
		prompt: promptOnTerminal,
		effect: fmt.Sprintf("No failed master is replaced, and no stopped PostgreSQL is restarted, %s.", o.period()),
		apply:  func() error { return o.pause(e) },
	})
}

// period describes how long the pause lasts.
func (o *pauseOptions) period() string {
	if o.duration > 0 {
		return fmt.Sprintf(`for %s, or until "stolonctl resume"`, o.duration)
	}
	return `until "stolonctl resume"`
}

func (o *pauseOptions) pause(e *env) error {
	pause := cluster.Pause{ID: e.NewUID(), Since: e.Now(), By: e.User()}
	if o.duration > 0 {
		pause.Until = pause.Since.Add(o.duration)
	}

	ctx, cancel := e.requestContext()
	defer cancel()
	entry := e.signed(cluster.HistoryEntry{What: event.Paused, Why: o.period()})
	if err := e.store.Pause(ctx, pause, checkPausable, entry); err != nil {
		return err
	}

	busy := awaitPauseAcks(e, pause.ID)
	if o.duration > 0 && pauseHasEnded(e, pause.ID) {
		return fmt.Errorf("the pause has ended already: a sentinel ends it by its own clock, and by that it is %s or "+
			"later; set the clocks, or pause without --for", pause.Until.UTC().Format(minuteLayout))
	}
	e.printf("paused %s\n", o.period())
	for _, activity := range busy {
		e.notef("%s; after that it leaves PostgreSQL alone\n", cluster.Printable(activity))
	}
	return nil
}

func checkPausable(st *store.State) error {
	if reason := plan.PauseRefusal(st.View, st.Sentinels); reason != "" {
		return errors.New("not paused: " + cluster.Printable(reason))
	}
	return nil
}

// pauseHasEnded reports whether the pause is known to be over.
func pauseHasEnded(e *env, id string) bool {
	st, err := e.readState()
	return err == nil && (st.Pause == nil || st.Pause.ID != id)
}

// awaitPauseAcks waits until every running keeper has acknowledged the pause, for at most pauseAckTimeout. It returns
// the activity of each keeper that has not acknowledged it.
func awaitPauseAcks(e *env, id string) (busy []string) {
	ctx, stop := e.Signals()
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, pauseAckTimeout)
	defer cancel()

	for infos := range e.store.WatchKeepers(ctx) {
		busy = nil
		for _, uid := range cluster.SortedKeys(infos) {
			if info := infos[uid]; info.Paused != id && !info.Stopping {
				busy = append(busy, fmt.Sprintf("keeper %s: %s", uid, cmp.Or(info.Activity, "it has not answered yet")))
			}
		}
		if len(busy) == 0 {
			break
		}
	}
	return busy
}
