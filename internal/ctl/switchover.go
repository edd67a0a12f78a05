package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// switchoverProgressTimeout is how long a switchover may make no progress. That includes the time that another sentinel
// needs to take over from a failed leader.
const switchoverProgressTimeout = time.Minute

// toUsage describes the flag --to.
const toUsage = "keeper that takes over (default: the keeper of the best standby)"

// The flag with which an operator accepts the losses of cluster.Inventory.Refusal.
const (
	discardFlag  = "discard-unreplicated"
	discardUsage = "move the master even if that loses a logical replication slot, or the rows of an unlogged table"
)

type switchoverOptions struct {
	to      string
	timeout time.Duration
	force   bool
	discard bool
	at      string
	cancel  bool
}

func newSwitchoverCommand(e *env) *cobra.Command {
	o := &switchoverOptions{}
	cmd := &cobra.Command{
		Use:        "switchover",
		SuggestFor: []string{"failover"},
		Short:      "move the master to another keeper without losing a commit",
		Example: examples(
			"stolonctl switchover",
			"stolonctl switchover --dry-run",
			"stolonctl switchover --to keeper1 --yes",
			"stolonctl switchover --at 03:00",
		),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.to, "to", "", toUsage)
	flags.StringVar(&o.at, "at", "", `schedule the switchover for this time, such as 03:00 or "2026-12-24 03:00"; `+
		"it begins within 10 minutes of it, or not at all")
	flags.BoolVar(&o.cancel, "cancel", false, "cancel the scheduled switchover")
	flags.DurationVar(&o.timeout, "timeout", cluster.DefaultPrepareTimeout,
		"how long the preparation may take, during which clients are served, "+
			"and how long the command then waits for the new master to acknowledge commits")
	flags.BoolVar(&e.dryRun, "dry-run", false, "only show what would happen, and what would be lost")
	flags.BoolVar(&o.force, "force", false,
		"switch over even if the target could not serve all clients or would give wrong results, "+
			"or a proxy is silent or runs 0.17")
	flags.BoolVar(&o.discard, discardFlag, false, discardUsage)
	flags.BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	completeFlag(cmd, "to", keeperNames(e, exceptMaster))
	return cmd
}

func (o *switchoverOptions) validate(e *env) error {
	switch {
	case o.timeout <= 0:
		return fmt.Errorf("--timeout must be positive, not %s", o.timeout)
	case o.cancel && (o.at != "" || o.to != ""):
		return errors.New("--cancel can't be combined with --at or --to: only one switchover can be scheduled")
	case o.cancel && e.dryRun:
		return errors.New("--cancel can't be combined with --dry-run")
	case o.at != "" && o.force:
		return errors.New("--force can't be combined with --at")
	default:
		return nil
	}
}

func (o *switchoverOptions) run(e *env, _ []string) error {
	if err := o.validate(e); err != nil {
		return err
	}
	if o.cancel {
		return cancelScheduledSwitchover(e)
	}
	if o.at != "" {
		return o.schedule(e)
	}

	if err := e.checkNotPaused(); err != nil {
		return err
	}
	op, err := newSwitchover(e, cluster.OperationArgs{
		To: o.to, Timeout: o.timeout, Force: o.force, DiscardUnreplicated: o.discard,
	})
	if err != nil {
		return err
	}
	ctx, cancel := e.requestContext()
	defer cancel()
	if err := e.store.CheckExecutor(ctx, op.Kind); err != nil {
		return err
	}
	s, err := e.loadSnapshot() // a real run needs it only to list the losses
	if e.dryRun {
		if err != nil {
			return err
		}
		s = e.testConnections(s, o.to, false)
		if err := predictSwitchover(s, op.Args); errors.Is(err, errNoVerdict) {
			return err
		} else if err != nil {
			return fmt.Errorf("would not be switched over: %w", err)
		}
	}

	effect := fmt.Sprintf("The master moves from keeper %s to %s; clients are disconnected and wait for a moment.",
		op.Target.KeeperUID, describeSuccessor(o.to))
	return e.runPlan(actionPlan{
		effect: effect,
		move:   &masterMove{snapshot: s, successor: o.to, refusesLoss: !o.discard},
		prompt: promptAlways,
		apply:  func() error { return runSwitchover(e, op) },
	})
}

func describeSuccessor(keeper string) string {
	if keeper == "" {
		return "the best standby"
	}
	return "keeper " + keeper
}

// newSwitchover returns an operation that moves the current master.
func newSwitchover(e *env, args cluster.OperationArgs) (cluster.Operation, error) {
	cd, err := e.readData()
	if err != nil {
		return cluster.Operation{}, err
	}
	master := cd.Master()
	switch {
	case master == nil:
		return cluster.Operation{}, errors.New(`the cluster has no master; see "stolonctl status"`)
	case args.To != "" && cd.Keepers[args.To] == nil:
		return cluster.Operation{},
			fmt.Errorf(`keeper doesn't exist: %q (--to); %s`, args.To, keeperHint(cd, args.To))
	case args.To == master.Spec.KeeperUID:
		return cluster.Operation{}, fmt.Errorf("keeper %s already has the master (--to)", args.To)
	}

	op := e.newOperation(cluster.OpSwitchover, cd.TargetOf(master))
	op.Args = args
	op.Args.By = e.User()
	return op, nil
}

// runSwitchover submits the switchover and prints each phase until it has ended. If the command is interrupted or
// times out, it withdraws the operation.
func runSwitchover(e *env, op cluster.Operation) error {
	ctx, stop := e.Signals()
	defer stop()

	phases := newPhaseLog(e)
	_, err := e.executeContext(ctx, phases.execution(op))
	if err == nil && phases.result.State != cluster.OperationSucceeded {
		err = errors.New(cluster.Printable(phases.result.Reason))
	}
	if err != nil {
		return switchoverError(e, op, err)
	}

	ctx, cancel := context.WithTimeout(ctx, op.Args.Timeout)
	defer cancel()
	master := awaitCommits(ctx, e, phases)

	move := fmt.Sprintf("switched over from keeper %s to another keeper", op.Target.KeeperUID)
	if master != nil {
		move = fmt.Sprintf("switched over from keeper %s to keeper %s", op.Target.KeeperUID, master.Spec.KeeperUID)
	}
	if warning := phases.result.Warning; warning != "" {
		e.warnf("the test of the new master has shown that %s", cluster.Printable(warning))
	}
	if losses := phases.result.Losses; losses != "" {
		e.warnf("not replicated, and lost with the old master: %s", cluster.Printable(losses))
	}
	if master != nil && master.Status.CommitsWait {
		return fmt.Errorf("%s, but after %.3f s %w", move, phases.total().Seconds(), errCommitsWait)
	}
	e.printf("%s in %.3f s\n", move, phases.total().Seconds())
	return nil
}

// switchoverError describes a switchover that was not seen to succeed. The master may still have moved, either in a
// failover, or because the leader died after the election and before it stored the result.
func switchoverError(e *env, op cluster.Operation, err error) error {
	if _, ok := errors.AsType[*store.UnknownOutcomeError](err); ok {
		return err
	}
	if cd, _ := e.readData(); cd != nil && cd.Master() != nil && cd.Master().Spec.KeeperUID != op.Target.KeeperUID {
		return &store.UnknownOutcomeError{Cause: fmt.Errorf("%w; but keeper %s has the master now, perhaps by a failover",
			err, cd.Master().Spec.KeeperUID)}
	}
	return fmt.Errorf("not switched over: %w", err)
}
