package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/drill"
	"stolon/internal/store"
)

const (
	// calm is the number of rows that are written before and after the change of master.
	calm = 100
	// calmLimit is how long these rows may take.
	calmLimit = time.Minute
	// crashLimit is how long a crash and its consequences may take: the keeper leaves PostgreSQL down
	// for up to 30 s, and then it has to recover.
	crashLimit = 2 * time.Minute
)

func (c *ctl) drill() *cobra.Command {
	var connect, to string
	var yes, kill, loss bool
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "measure a change of master: how long writes wait, and whether an acknowledged row is missing",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			if kill && to != "" {
				return errors.New("--to can't be combined with --kill: after a crash the sentinel chooses the next master")
			}
			p, err := c.lookNow(st)
			if err != nil {
				return err
			}
			switch {
			case p.Report.Paused != nil:
				return errors.New("drill not started: " + cluster.PausedBy(p.Report.Paused.By))
			case p.Report.Failover.Successor == "":
				return fmt.Errorf("drill not started: no other keeper could take over: %s", cluster.Printable(p.Report.Failover.Why))
			}
			req, from, err := c.switchoverRequest(st, to, time.Minute, false)
			if err != nil {
				return fmt.Errorf("drill not started: %w", err)
			}
			what, do := "the master moves from keeper "+from+" to another keeper", func() error { return c.runSwitchover(st, req, from) }
			if kill {
				switch {
				case !p.State.Keepers[from].Features.Has(cluster.Crashing):
					return fmt.Errorf("drill not started: keeper %s runs a version that doesn't support --kill; upgrade it, or leave out --kill", from)
				case !p.Report.Failover.Synchronous && !loss:
					return errors.New("drill not started: replication is asynchronous, so a crash may lose the last commits of all clients; add --allow-loss to accept that, or leave out --kill")
				}
				what, do = "PostgreSQL on the master, keeper "+from+", is killed and another keeper takes over", func() error { return c.crash(st, p, from) }
			}
			if err := c.checkLeader(st); err != nil {
				return fmt.Errorf("drill not started: %w", err)
			}
			fmt.Fprintf(c.stdout, "This command creates the table %s in the database of --connect and writes rows to it. Then %s, so all clients are disconnected and wait for a moment. At the end it drops the table.\n", drill.Table, what)
			c.printLosses(c.stdout, st, to, inventoryTimeout)
			if !yes && c.interactive() {
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			w, err := drill.Begin(connect)
			if err != nil {
				return fmt.Errorf("drill not started: %w", err)
			}
			return c.judge(w, c.exercise(w, do))
		}),
	}
	cmd.Flags().StringVar(&connect, "connect", "", `connection string for a proxy, such as "host=db port=5432 user=app dbname=app"; libpq's environment variables, such as PGPASSFILE, supply the rest`)
	cmd.Flags().BoolVar(&kill, "kill", false, "kill the master's PostgreSQL, so that another keeper takes over, instead of switching over")
	cmd.Flags().BoolVar(&loss, "allow-loss", false, "with --kill: accept that the last commits may be lost, as replication is asynchronous")
	cmd.Flags().StringVar(&to, "to", "", "keeper that takes over (default: the keeper of the best standby)")
	_ = cmd.RegisterFlagCompletionFunc("to", c.keeperNames(standbyKeeper)) // the flag exists
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal)")
	return cmd
}

// crash has the master's keeper kill its PostgreSQL, and returns when another keeper has the master.
func (c *ctl) crash(st *store.Client, p picture, from string) error {
	op := cluster.Operation{ID: c.newUID(), Kind: cluster.OpCrash, Target: p.State.Data.TargetOf(p.State.Data.DBOf(from))}
	op.Target.BootUUID = p.State.Keepers[from].BootUUID
	if err := c.recordAct(st, "crash asked for, as a drill", from); err != nil {
		return err
	}
	to := from
	err := c.askKeeper(st, op, crashLimit, func(info cluster.KeeperInfo) bool {
		if cd, _, err := c.read(st); err == nil && cd != nil && cd.Master() != nil {
			to = cd.Master().Spec.KeeperUID
		}
		returned := info.Results.Has(op) && info.PostgresState != nil && info.PostgresState.Healthy
		return to != from || returned
	})
	if err == nil && to == from {
		err = fmt.Errorf(`PostgreSQL was started again on keeper %s; "stolonctl history" may show why`, from)
	}
	if err != nil {
		return fmt.Errorf("no failover was seen: %w", err)
	}
	fmt.Fprintf(c.stdout, "PostgreSQL was killed on keeper %s; keeper %s has the master now\n", from, to)
	return nil
}

// exercise calls do while rows are written without a disturbance before and after it. It awaits the
// rows after it also if do has failed, because clients may have been disconnected by then.
func (c *ctl) exercise(w *drill.Writer, do func() error) error {
	await := func(then time.Time) error {
		ctx, restore := c.signals()
		defer restore()
		ctx, cancel := context.WithTimeout(ctx, calmLimit)
		defer cancel()
		return w.Await(ctx, then, calm)
	}
	if err := await(time.Time{}); err != nil {
		return err
	}
	err := do()
	return errors.Join(err, await(time.Now()))
}

// judge stops the writer and prints what it has measured. failed is why the exercise was not
// completed, nil if it was.
func (c *ctl) judge(w *drill.Writer, failed error) error {
	r, err := w.End()
	if err != nil {
		return errors.Join(failed, err)
	}
	fmt.Fprintf(c.stdout, "%d rows were acknowledged; the longest pause was %.2f s\n", r.Rows, r.Pause.Seconds())
	if len(r.Missing) > 0 {
		return errors.Join(failed, fmt.Errorf("%d ACKNOWLEDGED ROWS ARE MISSING, the first with number %d", len(r.Missing), r.Missing[0]))
	}
	fmt.Fprintln(c.stdout, "no acknowledged row is missing")
	return failed
}
