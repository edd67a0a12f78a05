package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/report"
	"stolon/internal/store"
)

// onKeeper returns a command that edits the cluster data for one keeper. It calls may first,
// which can refuse. The function after, which may returns, returns what to print after the edit
// ("" for nothing).
func (c *ctl) onKeeper(what event.Code, use, short string, may func(st *store.Client, uid string) (after func() string, ok bool, err error), edit func(cd *cluster.ClusterData, uid string) error) *cobra.Command {
	return &cobra.Command{
		Use:   use + " <keeper uid>",
		Short: short,
		RunE: c.with(1, func(st *store.Client, args []string) error {
			if len(args) == 0 {
				return errors.New(`keeper uid required; "stolonctl status" lists the keepers`)
			}
			after, ok, err := may(st, args[0])
			if err != nil || !ok {
				return err
			}
			err = c.change(st, func(cd *cluster.ClusterData) error {
				if cd.Keepers[args[0]] == nil {
					return fmt.Errorf(`keeper doesn't exist: %q; "stolonctl status" lists the keepers`, args[0])
				}
				return edit(cd, args[0])
			}, func() cluster.HistoryEntry { return cluster.HistoryEntry{What: what, Keeper: args[0]} })
			if errors.As(err, new(*unusableError)) {
				return fmt.Errorf("cannot get cluster data: %w", err) // 0.17's words
			}
			if err != nil {
				return err
			}
			if text := after(); text != "" {
				fmt.Fprintln(c.stderr, text)
			}
			return nil
		}),
	}
}

// keeperNow returns the report's part about a keeper, and about a failover. The keeper is nil if
// it doesn't exist or the store can't be read; the command itself reports why.
func (c *ctl) keeperNow(st *store.Client, uid string) (*report.Keeper, report.Failover) {
	p, err := c.lookNow(st)
	if err != nil {
		return nil, report.Failover{}
	}
	for _, k := range p.Report.Keepers {
		if k.UID == uid {
			return &k, p.Report.Failover
		}
	}
	return nil, report.Failover{}
}

// lookNow returns the cluster as it is in the store now.
func (c *ctl) lookNow(st *store.Client) (picture, error) {
	ctx, cancel := c.request()
	defer cancel()
	snap, err := st.List(ctx, st.Base())
	if err != nil {
		return picture{}, err
	}
	return c.lookAt(ctx, st, snap, report.In{})
}

// interactive reports whether a user at a terminal can answer questions. Scripts for 0.17 are not
// asked.
func (c *ctl) interactive() bool {
	_, is := c.screen()
	f, file := c.stdin.(*os.File)
	return is && (!file || term.IsTerminal(int(f.Fd())))
}

// checkLeader returns store.ErrOldLeader or store.ErrNoSentinel if no sentinel would serve a
// request. Commands call it before they change anything.
func (c *ctl) checkLeader(st *store.Client) error {
	ctx, cancel := c.request()
	defer cancel()
	return st.CheckLeader(ctx)
}

// withoutSentinel returns a warning if no sentinel is running that could carry out the command,
// and "" otherwise. The next sentinel that starts will do it.
func (c *ctl) withoutSentinel(st *store.Client) string {
	if !errors.Is(c.checkLeader(st), store.ErrNoSentinel) {
		return ""
	}
	return "WARNING: no sentinel is running, so this takes effect when one is started"
}

func (c *ctl) failkeeper() *cobra.Command {
	var yes, dryRun bool
	cmd := c.onKeeper(event.FailkeeperRequested, "failkeeper", "treat a keeper as failed once, so that another keeper becomes the master", func(st *store.Client, uid string) (func() string, bool, error) {
		after := func() string { return c.withoutSentinel(st) }
		if err := c.refuseIfPaused(st); err != nil {
			return nil, false, err
		}
		k, failover := c.keeperNow(st, uid)
		movesMaster := k != nil && k.Role == report.Master && failover.Successor != ""
		// Scripts for 0.17 expect no standard output, and no message at all from a cluster of 0.17.
		if movesMaster && !dryRun && !k.Gone() && c.takesInventory(st, uid) {
			c.printLosses(c.stderr, st, "", urgentInventoryTimeout)
		}
		if !dryRun && (yes || !c.interactive()) {
			if k != nil && k.Role == report.Master && failover.Successor == "" {
				text := "WARNING: " + cluster.Printable(ifFailed(*k, failover))
				after = func() string { return cmp.Or(c.withoutSentinel(st), text) }
			}
			return after, true, nil
		}
		if dryRun {
			if k == nil {
				return nil, false, fmt.Errorf(`keeper doesn't exist, or the state of the cluster is unknown: %q; see "stolonctl status"`, uid)
			}
			fmt.Fprintln(c.stdout, cluster.Printable(ifFailed(*k, failover)))
			if movesMaster {
				c.previewLosses(st, "")
			}
			return nil, false, nil
		}
		if k == nil || k.Role != report.Master {
			return after, true, nil
		}
		fmt.Fprintln(c.stderr, cluster.Printable(ifFailed(*k, failover)))
		if !k.Gone() {
			fmt.Fprintln(c.stderr, `If the master is healthy, use "stolonctl switchover" instead. It first makes sure that the other keeper can take over.`)
		}
		ok, err := c.confirm()
		return after, ok, err
	}, func(cd *cluster.ClusterData, uid string) error {
		cd.Keepers[uid].Status.ForceFail = true
		return nil
	})
	cmd.ValidArgsFunction = c.keeperNames(anyKeeper)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal, and only for the master)")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would happen")
	return cmd
}

// ifFailed returns the effect of failkeeper on the keeper, in a sentence.
func ifFailed(k report.Keeper, failover report.Failover) string {
	switch {
	case k.Role == report.Spare:
		return fmt.Sprintf("Keeper %s has no PostgreSQL, so nothing will change.", k.UID)
	case k.Role != report.Master && k.Sync == report.SyncStandby:
		return fmt.Sprintf("Keeper %s has a synchronous standby. Another standby takes its place, if there is one. The master stays.", k.UID)
	case k.Role != report.Master:
		return fmt.Sprintf("Keeper %s has a standby for which no commit waits, so no client notices.", k.UID)
	case failover.Successor == "":
		return fmt.Sprintf("Keeper %s has the master, and no keeper can take over, so nothing will change: %s.", k.UID, failover.Why)
	}
	return fmt.Sprintf("Keeper %s has the master. %s takes over, and clients are disconnected.", k.UID, failover.Successor)
}
