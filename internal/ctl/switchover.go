package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// switchoverLimit is the longest time that a switchover takes after its preparation: the sum of
// the limits of its steps, and the election of another leader.
const switchoverLimit = 60 * time.Second

// withdrawnLimit is how long the command waits for the end of a switchover whose request it has
// withdrawn.
const withdrawnLimit = 15 * time.Second

func (c *ctl) switchover() *cobra.Command {
	var to, at string
	var timeout time.Duration
	var yes, force, cancel, dryRun bool
	cmd := &cobra.Command{
		Use:   "switchover",
		Short: "move the master to another keeper without losing a commit",
		RunE: c.with(0, func(st *store.Client, args []string) error {
			if timeout <= 0 {
				return fmt.Errorf("--timeout must be positive, not %s", timeout)
			}
			switch {
			case cancel && (at != "" || to != ""):
				return errors.New("--cancel can't be combined with --at or --to: only one switchover can be scheduled")
			case cancel && dryRun:
				return errors.New("--cancel can't be combined with --dry-run")
			case cancel:
				return c.unschedule(st)
			case at != "" && force:
				return errors.New("--force can't be combined with --at")
			case at != "":
				return c.schedule(st, at, to, yes, dryRun)
			}
			if err := c.refuseIfPaused(st); err != nil {
				return err
			}
			req, from, err := c.switchoverRequest(st, to, timeout, force)
			if err != nil {
				return err
			}
			if err := c.checkSwitchover(st); err != nil {
				return err
			}
			what := fmt.Sprintf("The master moves from keeper %s to %s; clients are disconnected and wait for a moment.",
				from, namedTarget(to))
			if dryRun {
				fmt.Fprintln(c.stdout, what)
				c.previewLosses(st, to)
				return nil
			}
			c.printLosses(c.stdout, st, to, inventoryTimeout)
			if !yes {
				fmt.Fprintln(c.stderr, what)
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			return c.runSwitchover(st, req, from)
		}),
	}
	cmd.Flags().StringVar(&to, "to", "", "keeper that takes over (default: the keeper of the best standby)")
	_ = cmd.RegisterFlagCompletionFunc("to", c.keeperNames(standbyKeeper)) // the flag exists
	cmd.Flags().StringVar(&at, "at", "", "schedule the switchover for this time, such as 03:00 or \"2026-12-24 03:00\"; it begins within 10 minutes of it, or not at all")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the scheduled switchover")
	cmd.Flags().DurationVar(&timeout, "timeout", 60*time.Second, "how long the preparation may take, during which clients are served")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would happen, and what would be lost")
	cmd.Flags().BoolVar(&force, "force", false, "switch over even if a proxy is silent or of 0.17; its clients then wait until it reads the store again")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// checkSwitchover returns an error if no sentinel would serve a request for a switchover.
func (c *ctl) checkSwitchover(st *store.Client) error {
	ctx, cancel := c.request()
	defer cancel()
	return st.CheckExecutor(ctx, cluster.OpSwitchover)
}

// switchoverRequest returns the request, and the keeper that has the master now.
func (c *ctl) switchoverRequest(st *store.Client, to string, timeout time.Duration, force bool) (cluster.Operation, string, error) {
	cd, _, err := c.read(st)
	if err != nil {
		return cluster.Operation{}, "", err
	}
	if err := c.usable(cd); err != nil {
		return cluster.Operation{}, "", err
	}
	if cd.Master() == nil {
		return cluster.Operation{}, "", errors.New(`the cluster has no master; see "stolonctl status"`)
	}
	from := cd.Master().Spec.KeeperUID
	switch {
	case to != "" && cd.Keepers[to] == nil:
		return cluster.Operation{}, "", fmt.Errorf(`keeper doesn't exist: %q (--to); "stolonctl status" lists the keepers`, to)
	case to == from:
		return cluster.Operation{}, "", fmt.Errorf("keeper %s already has the master (--to)", to)
	}
	return cluster.Operation{
		ID: c.newUID(), Kind: cluster.OpSwitchover, Target: cd.TargetOf(cd.Master()),
		Args: cluster.OperationArgs{To: to, Timeout: timeout, Force: force, By: c.user()},
	}, from, nil
}

// runSwitchover makes the request and prints each phase until the switchover has ended. If the
// command is interrupted or waits for too long, it withdraws the request.
func (c *ctl) runSwitchover(st *store.Client, req cluster.Operation, from string) error {
	ctx, restore := c.signals()
	defer restore()
	ctx, cancel := context.WithTimeoutCause(ctx, req.Args.Timeout+switchoverLimit, errors.New("no sentinel reported its end in time"))
	defer cancel()
	begun := c.now()
	a := account{ctl: c, st: st, last: begun, phase: asking}
	err := st.Execute(ctx, req, a.follow)
	if withdrawn, ok := errors.AsType[*store.WithdrawnError](err); ok {
		err = a.givenUp(req, withdrawn)
	}
	if err != nil {
		return err
	}
	if a.result.State != cluster.OperationSucceeded {
		return fmt.Errorf("not switched over: %s", cluster.Printable(a.result.Reason))
	}
	master := a.awaitCommits(ctx)
	to := "another keeper"
	if master != nil {
		to = "keeper " + master.Spec.KeeperUID
	}
	if master != nil && master.Status.CommitsWait {
		fmt.Fprintf(c.stdout, "switched over from keeper %s to %s, but after %.3f s commits still wait for a "+
			"synchronous standby; see \"stolonctl status\"\n", from, to, a.last.Sub(begun).Seconds())
		return nil
	}
	fmt.Fprintf(c.stdout, "switched over from keeper %s to %s in %.3f s\n", from, to, a.last.Sub(begun).Seconds())
	return nil
}

// An account prints each phase of a switchover as it begins.
type account struct {
	*ctl
	st     *store.Client
	result *cluster.Result
	last   time.Time // when the current phase began
	phase  cluster.SwitchoverPhase
}

// asking is the phase before a sentinel has accepted the request.
const asking cluster.SwitchoverPhase = "asking"

// synchronizing is the phase after the switchover in which commits wait for a synchronous standby.
const synchronizing cluster.SwitchoverPhase = "synchronizing"

// commitsPollInterval is the first pause between two reads of the cluster data in that phase.
const commitsPollInterval = 20 * time.Millisecond

// told has the names of the phases in the output.
var told = map[cluster.SwitchoverPhase]string{
	asking: "ask", cluster.Preparing: "prepare", cluster.Cutting: "cut", cluster.Stopping: "stop", cluster.Shipping: "ship",
	cluster.Electing: "promote", cluster.RollingBack: "roll back", synchronizing: "sync",
}

func (a *account) enter(next cluster.SwitchoverPhase) {
	if next == a.phase {
		return
	}
	now := a.now()
	fmt.Fprintf(a.stdout, "%-10s %6.3f s\n", told[a.phase], now.Sub(a.last).Seconds())
	a.last, a.phase = now, next
}

// follow prints the phases and reports whether the switchover has ended.
func (a *account) follow(p store.Progress) bool {
	if p.Phase != "" {
		a.enter(p.Phase)
	}
	if a.result = p.Result; a.result != nil {
		a.enter("")
	}
	return a.result != nil
}

// awaitCommits waits until the new master can acknowledge commits, or ctx ends. It returns the
// master as it was last read; nil if it could not be read.
func (a *account) awaitCommits(ctx context.Context) (master *cluster.DB) {
	for pause := commitsPollInterval; ; pause = min(pause*5/4, time.Second) {
		if cd, _, err := a.read(a.st); err == nil && cd != nil {
			master = cd.Master()
		}
		if master == nil || !master.Status.CommitsWait || ctx.Err() != nil {
			a.enter("")
			return master
		}
		a.phase = synchronizing
		mono.Sleep(ctx, pause)
	}
}

// givenUp returns the outcome of a switchover whose request was withdrawn. If clients are still
// connected, the switchover ends. Otherwise it continues, and givenUp waits for its end.
func (a *account) givenUp(op cluster.Operation, why *store.WithdrawnError) error {
	if errors.Is(why, context.Canceled) {
		why.Cause = errors.New("interrupted")
	}
	if a.phase == asking {
		return fmt.Errorf("not switched over: %w", why)
	}
	ctx, cancel := context.WithTimeout(context.Background(), withdrawnLimit)
	defer cancel()
	if a.st.Observe(ctx, op, a.follow) != nil {
		return fmt.Errorf(`the outcome of the switchover is unknown: %w; see "stolonctl status"`, why)
	}
	return nil
}
