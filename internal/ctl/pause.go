package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/report"
	"stolon/internal/sentinel"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// heedLimit is how long "pause" waits until the keepers confirm that they leave PostgreSQL alone.
// A keeper that is copying data confirms it after the copy.
const heedLimit = 15 * time.Second

func (c *ctl) pause() *cobra.Command {
	var yes bool
	var last time.Duration
	cmd := &cobra.Command{
		Use:   "pause",
		Short: "stop automatic failover and leave PostgreSQL alone while you work on the cluster",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			if last < 0 {
				return fmt.Errorf("--for must not be negative, not %s", last)
			}
			until := `until "stolonctl resume"`
			if last > 0 {
				until = fmt.Sprintf("for %s, or until \"stolonctl resume\"", last)
			}
			if cd, _, err := c.read(st); err != nil {
				return err
			} else if err := c.usable(cd); err != nil {
				return err
			}
			if !yes && c.interactive() {
				fmt.Fprintf(c.stderr, "No failed master is replaced, and no stopped PostgreSQL is restarted, %s.\n", until)
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			p := cluster.Pause{ID: c.newUID(), Since: c.now(), By: c.user()}
			if last > 0 {
				p.Until = p.Since.Add(last)
			}
			ctx, cancel := c.request()
			defer cancel()
			err := st.Pause(ctx, p, func(state *store.State) error {
				if why := plan.WhyNotPaused(sentinel.View(state), state.Sentinels); why != "" {
					return errors.New("not paused: " + cluster.Printable(why))
				}
				return nil
			}, c.signed(cluster.HistoryEntry{What: event.Paused, Why: until}))
			if err != nil {
				return err
			}
			busy := c.awaitHeed(st, p.ID)
			if last > 0 && c.hasEnded(st, p.ID) {
				return fmt.Errorf("the pause has ended already: a sentinel ends it by its own clock, and by that it is %s or later; set the clocks, or pause without --for", p.Until.UTC().Format("2006-01-02 15:04 MST"))
			}
			fmt.Fprintf(c.stdout, "paused %s\n", until)
			for _, who := range busy {
				fmt.Fprintf(c.stderr, "%s; after that it leaves PostgreSQL alone\n", cluster.Printable(who))
			}
			return nil
		}),
	}
	cmd.Flags().DurationVar(&last, "for", 0, "duration, such as 2h; 0 means until \"stolonctl resume\"")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal)")
	return cmd
}

// hasEnded reports whether the pause is known to be over.
func (c *ctl) hasEnded(st *store.Client, id string) bool {
	ctx, cancel := c.request()
	defer cancel()
	state, err := st.State(ctx)
	return err == nil && (state.Pause == nil || state.Pause.ID != id)
}

// awaitHeed waits until every running keeper has confirmed the pause. It returns what the others
// are still doing.
func (c *ctl) awaitHeed(st *store.Client, id string) (busy []string) {
	ctx, restore := c.signals()
	defer restore()
	ctx, cancel := context.WithTimeout(ctx, heedLimit)
	defer cancel()
	var mirror store.Mirror
	for ch := range st.Watch(ctx, st.KeeperKey("")) {
		mirror.Apply(ch)
		busy = nil
		infos := st.Decode(mirror.Snapshot()).Keepers
		for _, uid := range cluster.SortedKeys(infos) {
			if info := infos[uid]; info.Paused != id && !info.Stopping {
				does := info.Activity
				if does == "" {
					does = "it has not answered yet"
				}
				busy = append(busy, fmt.Sprintf("keeper %s: %s", uid, does))
			}
		}
		if len(busy) == 0 {
			break
		}
	}
	return busy
}

func (c *ctl) resume() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "resume",
		Short: "end a pause",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			if risk := c.riskOfResuming(st); risk != "" && !yes {
				if !c.interactive() {
					return fmt.Errorf("not resumed: %s; use --yes to resume anyway", risk)
				}
				fmt.Fprintln(c.stderr, strings.ToUpper(risk[:1])+risk[1:]+".")
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			ctx, cancel := c.request()
			defer cancel()
			was, err := st.Resume(ctx, c.signed(cluster.HistoryEntry{What: event.Resumed}))
			switch {
			case err != nil:
				return fmt.Errorf("cannot resume: %w", err)
			case was == nil:
				fmt.Fprintln(c.stderr, "the cluster is not paused")
			default:
				fmt.Fprintf(c.stdout, "resumed after %s\n", c.now().Sub(was.Since).Round(time.Second))
			}
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation, even if the master's keeper is not running")
	return cmd
}

// refuseIfPaused returns an error if the cluster is paused, because no sentinel would carry out
// the command. If the store can't be read, it returns nil, and the command itself reports why.
func (c *ctl) refuseIfPaused(st *store.Client) error {
	ctx, cancel := c.request()
	defer cancel()
	state, err := st.State(ctx)
	if err != nil || state.Pause == nil {
		return nil
	}
	return errors.New(cluster.PausedBy(state.Pause.By))
}

// riskOfResuming returns a warning if the end of the pause would cause a failover: if the
// master's keeper isn't running, the master is replaced although its PostgreSQL may be serving
// clients. It returns "" if there is no such risk.
func (c *ctl) riskOfResuming(st *store.Client) string {
	p, err := c.lookNow(st)
	if err != nil || p.Report.Paused == nil {
		return "" // the command itself reports this
	}
	for _, k := range p.Report.Keepers {
		if k.Role == report.Master && k.Gone() {
			return fmt.Sprintf("the master's keeper, %s, is not running (%s): if it isn't started within failInterval, another keeper takes over", k.UID, k.State)
		}
	}
	return ""
}
