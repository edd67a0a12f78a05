package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/report"
	"stolon/internal/store"
)

func (c *ctl) restart() *cobra.Command {
	var all, pending, inPlace, dryRun, yes bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "restart [keeper uid]",
		Short: "restart PostgreSQL on one keeper, or on all: one after the other, the master last",
		RunE: c.with(1, func(st *store.Client, args []string) error {
			only := ""
			if len(args) > 0 {
				only = args[0]
			}
			switch {
			case only != "" && all, only == "" && !all && !pending:
				return errors.New("name a keeper, or use --all")
			case timeout <= 0:
				return fmt.Errorf("--timeout must be positive, not %s", timeout)
			}
			p, err := c.lookNow(st)
			if err != nil {
				return err
			}
			plan, err := p.Report.PlanRestart(only, pending, inPlace)
			if err != nil {
				return fmt.Errorf("not restarted: %w", err)
			}
			if len(plan) == 0 {
				fmt.Fprintln(c.stderr, "no PostgreSQL needs a restart")
				return nil
			}
			last := plan[len(plan)-1] // the master, if it is restarted
			if last.HandOver {
				if err := c.checkLeader(st); err != nil {
					return fmt.Errorf("not restarted: the master, keeper %s, needs a switchover (or --in-place): %w",
						last.Keeper, err)
				}
			}
			for _, step := range plan {
				if !step.HandOver && !p.State.Keepers[step.Keeper].Features.Has(cluster.Restarting) {
					return fmt.Errorf("not restarted: keeper %s runs a version that doesn't support this; restart the keeper itself instead", step.Keeper)
				}
				fmt.Fprintf(c.stdout, "%s: %s\n", step.Keeper, step.Costs)
			}
			if dryRun {
				if last.HandOver {
					c.previewLosses(st, "")
				}
				return nil
			}
			if last.HandOver {
				c.printLosses(c.stdout, st, "", inventoryTimeout)
			}
			if !yes && c.interactive() {
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			for _, step := range plan {
				if err := c.restartOne(st, step, timeout); err != nil {
					return fmt.Errorf("%s: %w; the remaining PostgreSQL instances are not restarted", step.Keeper, err)
				}
			}
			return nil
		}),
	}
	cmd.ValidArgsFunction = c.keeperNames(anyKeeper)
	cmd.Flags().BoolVar(&all, "all", false, "restart PostgreSQL on all keepers, one after the other")
	cmd.Flags().BoolVar(&pending, "pending", false, "restart only where a changed parameter waits for a restart")
	cmd.Flags().BoolVar(&inPlace, "in-place", false, "restart the master without a switchover")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would be restarted")
	cmd.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "how long each restart may take")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal)")
	return cmd
}

// restartOne restarts the PostgreSQL of one keeper and returns when it works again.
func (c *ctl) restartOne(st *store.Client, step report.Restart, timeout time.Duration) error {
	began := c.now()
	cd, _, err := c.read(st)
	if err := cmp.Or(err, c.usable(cd)); err != nil {
		return err
	}
	db := cd.DBOf(step.Keeper)
	switch {
	case db == nil:
		return errors.New("the keeper has no PostgreSQL any more")
	case step.Master != (db == cd.Master()): // the announced effect would be wrong
		return errors.New("not restarted: the master has moved in the meantime; run the command again")
	case step.HandOver:
		req, from, err := c.switchoverRequest(st, "", timeout, false)
		if err != nil {
			return err
		}
		return c.runSwitchover(st, req, from)
	}
	if err := c.recordAct(st, event.RestartRequested, step.Keeper); err != nil {
		return err
	}
	ctx, restore := c.signals()
	defer restore()
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("PostgreSQL has not returned within %s (--timeout)", timeout))
	defer cancel()
	op := cluster.Operation{ID: c.newUID(), Kind: cluster.OpRestart, Target: cd.TargetOf(db)}
	err = await(ctx, st, op, func(store.Progress) bool {
		p, err := c.lookNow(st)
		if err != nil {
			return false
		}
		// The keeper reports the request before it stops the instance, which is still healthy
		// then.
		if info := p.State.Keepers[step.Keeper]; !info.Results.Has(op) || info.Downtime != "" {
			return false
		}
		return slices.ContainsFunc(p.Report.Keepers, func(k report.Keeper) bool {
			return k.UID == step.Keeper && (k.State == report.Running || k.State == report.Streaming)
		})
	})
	if err == nil {
		fmt.Fprintf(c.stdout, "%s: restarted in %.1f s\n", step.Keeper, c.now().Sub(began).Seconds())
	}
	return err
}
