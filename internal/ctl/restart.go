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
	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

// catchUpTimeout is how long a rolling restart waits for a restarted standby that is far behind. The restart then
// continues, because the standby may never catch up.
const catchUpTimeout = 30 * time.Second

type restartOptions struct {
	all     bool
	pending bool
	inPlace bool
	timeout time.Duration
}

func newRestartCommand(e *env) *cobra.Command {
	o := &restartOptions{}
	cmd := &cobra.Command{
		Use:   "restart [keeper uid]",
		Short: "restart PostgreSQL on one keeper, or on all: one after the other, the master last",
		Example: examples(
			"stolonctl restart --all --dry-run",
			"stolonctl restart --pending",
			"stolonctl restart keeper1",
		),
		ValidArgsFunction: keeperNames(e, allKeepers),
		RunE:              e.withStore(1, o.run),
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.all, "all", false, "restart PostgreSQL on all keepers, one after the other")
	flags.BoolVar(&o.pending, "pending", false, "restart only where a changed parameter waits for a restart")
	flags.BoolVar(&o.inPlace, "in-place", false, "restart the master without a switchover")
	flags.BoolVar(&e.dryRun, "dry-run", false, "only show what would be restarted")
	flags.DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long each restart may take")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesOnTerminalUsage)
	return cmd
}

func (o *restartOptions) validate(keeper string) error {
	switch {
	case keeper != "" && o.all:
		return errNoKeeperSelected
	case keeper == "" && !o.all && !o.pending:
		return errNoKeeperSelected
	case o.timeout <= 0:
		return fmt.Errorf("--timeout must be positive, not %s", o.timeout)
	default:
		return nil
	}
}

func (o *restartOptions) run(e *env, args []string) error {
	keeper := ""
	if len(args) > 0 {
		keeper = args[0]
	}
	if err := o.validate(keeper); err != nil {
		return err
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}

	steps, err := s.Report.PlanRestart(keeper, o.pending, o.inPlace)
	if err != nil {
		return fmt.Errorf("not restarted: %w", err)
	}
	if len(steps) == 0 {
		e.notef("no PostgreSQL needs a restart\n")
		return nil
	}
	last := steps[len(steps)-1] // the master, if it is restarted
	var move *masterMove
	if last.Switchover {
		if err := checkRestartBySwitchover(e, s); err != nil {
			return fmt.Errorf("not restarted: the master, keeper %s, needs a switchover (or --in-place): %w",
				last.Keeper, err)
		}
		move = &masterMove{snapshot: s}
	}

	var summary []string
	for _, step := range steps {
		if !step.Switchover && s.State.Keepers[step.Keeper].Protocol.IsLegacy() {
			return fmt.Errorf("not restarted: keeper %s runs a version that doesn't support this; "+
				"restart the keeper itself instead", step.Keeper)
		}
		summary = append(summary, step.Keeper+": "+step.Impact)
	}

	return e.runPlan(actionPlan{
		summary: strings.Join(summary, "\n"),
		move:    move,
		prompt:  promptOnTerminal,
		apply: func() error {
			for _, step := range steps {
				if err := o.restart(e, step, isFarBehind(s.Report.Keeper(step.Keeper))); err != nil {
					return fmt.Errorf("%s: %w; the remaining PostgreSQL instances are not restarted", step.Keeper, err)
				}
			}
			return nil
		},
	})
}

// checkRestartBySwitchover returns why the switchover that restarts the master would be refused, or nil. The command
// checks this before it restarts any standby.
func checkRestartBySwitchover(e *env, s live.Snapshot) error {
	if err := e.checkLeader(); err != nil {
		return err
	}
	if err := predictSwitchover(s, cluster.OperationArgs{}); !errors.Is(err, errNoVerdict) {
		return err
	}
	return nil // the leader decides when it is asked
}

// restart restarts the PostgreSQL of one keeper, and returns when PostgreSQL works again. The next step may depend on a
// restarted standby, so restart also waits for the standby to catch up, unless it was far behind before.
func (o *restartOptions) restart(e *env, step status.RestartStep, wasFarBehind bool) error {
	start := e.Now()
	cd, err := e.readData()
	if err != nil {
		return err
	}
	db := cd.DBOf(step.Keeper)
	switch {
	case db == nil:
		return errors.New("the keeper has no PostgreSQL any more")
	case step.Master != (db == cd.Master()): // the effect that was confirmed would be wrong
		return errors.New("not restarted: the master has moved in the meantime; run the command again")
	case step.Switchover:
		op, err := newSwitchover(e, cluster.OperationArgs{Timeout: o.timeout})
		if err != nil {
			return err
		}
		return runSwitchover(e, op)
	}

	op := e.newOperation(cluster.OpRestart, cd.TargetOf(db))
	var restarted status.Keeper
	_, err = e.execute(execution{
		op:         op,
		history:    event.RestartRequested,
		timeout:    o.timeout,
		timeoutErr: fmt.Errorf("PostgreSQL on %s has not returned within %s (--timeout)", step.Keeper, o.timeout),
		done: func(store.Progress) (ok bool) {
			restarted, ok = hasRestarted(e, op)
			return ok
		},
	})
	if err != nil {
		return err
	}

	if !step.Master && !wasFarBehind {
		restarted = awaitCatchUp(e, restarted)
	}
	e.printf("%s: restarted in %.1f s%s\n", step.Keeper, e.Now().Sub(start).Seconds(), lagNote(restarted))
	return nil
}

// hasRestarted reports whether the instance works again after the restart op, and returns its keeper's state.
func hasRestarted(e *env, op cluster.Operation) (status.Keeper, bool) {
	s, err := e.loadSnapshot()
	if err != nil {
		return status.Keeper{}, false
	}
	info, k := s.State.Keepers[op.Target.KeeperUID], s.Report.Keeper(op.Target.KeeperUID)

	// A standby connects to the master only when it has replayed the WAL that it had at its start, which may take hours.
	replaysOwnWAL := k.State == status.NotStreaming && info.PostgresState.ReplayPos == 0
	// The keeper publishes the result, together with Downtime, while the instance is still healthy.
	return k, info.Results.Has(op) && info.Downtime == "" && (k.IsServing() || replaysOwnWAL)
}

// awaitCatchUp waits until the standby of keeper k streams with little lag, for at most catchUpTimeout. It returns the
// last known state of the keeper.
func awaitCatchUp(e *env, k status.Keeper) status.Keeper {
	if k.State == status.Streaming {
		return k
	}

	ctx, cancel := context.WithTimeout(context.Background(), catchUpTimeout)
	defer cancel()
	for range poll(ctx, snapshotPollInterval) {
		if s, err := e.loadSnapshot(); err == nil && s.Report.Keeper(k.UID).Role == status.Standby {
			k = s.Report.Keeper(k.UID)
		}
		if k.State == status.Streaming {
			break
		}
	}
	return k
}
