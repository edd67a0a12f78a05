package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

type restartOptions struct {
	all     bool
	pending bool
	inPlace bool
	discard bool
	timeout time.Duration
}

func newRestartCommand(e *env) *cobra.Command {
	o := &restartOptions{}
	cmd := &cobra.Command{
		Use:   "restart [keeper uid]",
		Short: "restart PostgreSQL on one keeper, or on all: one after the other",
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
	flags.BoolVar(&o.discard, discardFlag, false, discardUsage+"; by default the master is then restarted in place")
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
	case o.inPlace && o.discard:
		return errors.New("--in-place moves no master, and so discards nothing; omit one of the two flags")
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

	request := plan.RestartRequest{Pending: o.pending, InPlace: o.inPlace}
	if keeper != "" {
		request.Keepers, request.Single = []string{keeper}, true
	}
	s, restarts, err := o.prepare(e, request)
	if err == nil && !o.discard && wouldLoseData(e, s, restarts) {
		e.notef("The master is restarted in place, which keeps its logical slots and the rows of its unlogged tables.\n")
		request.InPlace = true
		s, restarts, err = o.prepare(e, request)
	}
	if err != nil {
		return fmt.Errorf("not restarted: %w", err)
	}
	warnOfSkipped(e, restarts)
	if len(restarts.Steps) == 0 {
		e.notef("no PostgreSQL needs a restart\n")
		return nil
	}

	var move *masterMove
	var summary []string
	for _, step := range restarts.Steps {
		if step.Method == plan.RestartBySwitchover {
			s = e.testConnections(s, "", false)
			if err := checkRestartBySwitchover(e, s); err != nil {
				return fmt.Errorf("not restarted: the master, keeper %s, needs a switchover (or --in-place): %w",
					step.Keeper, err)
			}
			move = &masterMove{snapshot: s}
		}
		summary = append(summary, step.Keeper+": "+describeImpact(step))
	}

	run := rollingRestart{e: e, timeout: o.timeout, discard: o.discard, request: request, confirmed: restarts.Steps}
	run.request.Keepers = restarts.Keepers()
	for _, k := range s.Status.Keepers {
		if isFarBehind(k) {
			run.request.Lagging = append(run.request.Lagging, k.UID)
		}
	}
	return e.runPlan(actionPlan{
		summary: strings.Join(summary, "\n"),
		move:    move,
		prompt:  promptOnTerminal,
		apply:   run.apply,
	})
}

// prepare returns the plan that the operator is asked to confirm. The keepers get some time to apply a spec that has
// just changed.
func (o *restartOptions) prepare(e *env, request plan.RestartRequest) (live.Snapshot, plan.RestartPlan, error) {
	request.IgnoreLag = true
	s, restarts, err := awaitRestartPlan(e, request, min(o.timeout, plan.RestartWaitTimeout), planObstacle)

	switch {
	case err != nil:
	case len(restarts.Steps) > 0:
		err = testLogins(e, s.State.Data, request)
	case request.Single && s.State.Data.Keepers[request.Keepers[0]] == nil:
		err = errors.New("this keeper doesn't exist; " + keeperHint(s.State.Data, request.Keepers[0]))
	case request.Pending:
	case len(restarts.Skipped) > 0:
		err = fmt.Errorf(`%s; see "stolonctl status", or restart the keeper itself instead`, restarts.Skipped[0])
	default:
		err = errors.New(`there is no PostgreSQL to restart; see "stolonctl status"`)
	}
	return s, restarts, err
}

// testLogins has the standbys log in at the master, and returns an error if the restarts would end a stream that could
// not be established again.
func testLogins(e *env, cd *cluster.ClusterData, request plan.RestartRequest) error {
	timeout := cd.Cluster.Spec.Settings().RequestTimeout.Duration + plan.RestartWaitTimeout
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	op := e.newOperation(cluster.OpTestConnections, cd.TargetOf(cd.Master()))
	withdraw, err := e.store.Submit(ctx, op)
	if err != nil {
		e.warnf("new connections to the master were not tested: %v", err)
		return nil
	}
	defer func() { _ = withdraw() }() // otherwise it expires

	request.LoginRequest = func(*cluster.DB) string { return op.ID }
	_, _, err = awaitRestartPlan(e, request, timeout, planObstacle)
	return err
}

func planObstacle(p plan.RestartPlan) *plan.RestartObstacle { return p.Obstacle }

// awaitRestartPlan returns the first plan for which obstacleOf returns nil. It returns an error at once if a restart
// has failed or the cluster is paused, and for another obstacle after the timeout.
func awaitRestartPlan(
	e *env, request plan.RestartRequest, timeout time.Duration, obstacleOf func(plan.RestartPlan) *plan.RestartObstacle,
) (s live.Snapshot, restarts plan.RestartPlan, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	lagCtx, cancelLag := context.WithTimeout(ctx, min(timeout/2, plan.RestartWaitTimeout))
	defer cancelLag()

	for range poll(ctx, snapshotPollInterval) {
		s, err = e.loadSnapshot()
		switch {
		case err != nil && request.Restarted == "":
			return s, restarts, err
		case err != nil:
			continue // a short outage of the store doesn't end a rolling restart
		case s.Invalid != nil:
			return s, restarts, s.Invalid
		case s.State.Pause != nil:
			return s, restarts, pausedError(s.State.Pause)
		}

		if verdicts := s.State.Sentinels[s.Leader].Verdicts; verdicts != nil {
			request.Silent = verdicts.SilentKeepers
		}
		request.IgnoreLag = request.IgnoreLag || lagCtx.Err() != nil
		restarts = plan.Restarts(s.State.View, request)
		obstacle := obstacleOf(restarts)
		if obstacle == nil {
			return s, restarts, nil
		}

		err = fmt.Errorf(`%s; see "stolonctl status"`, cluster.Printable(obstacle.String()))
		if obstacle.IsFailure() {
			return s, restarts, err
		}
	}
	return s, restarts, e.timedOut(err)
}

func warnOfSkipped(e *env, restarts plan.RestartPlan) {
	for _, skipped := range restarts.Skipped {
		e.warnf("%s, so it is skipped", skipped)
	}
}

// describeImpact says what clients notice of the step.
func describeImpact(step plan.RestartStep) string {
	const inPlace = "clients are disconnected and wait until it is back"
	switch {
	case step.Method == plan.RestartMasterFirst:
		return inPlace + "; no other keeper takes over, because a lower limit takes effect on the master first"
	case step.Method == plan.RestartMaster:
		return inPlace
	case step.Method == plan.RestartBySwitchover && step.WritesWait:
		return "another keeper takes over; clients are disconnected, and writes wait until it is back as a standby"
	case step.Method == plan.RestartBySwitchover:
		return "another keeper takes over; clients are disconnected and wait for a moment"
	case step.WritesWait:
		return "its read-only sessions end, and writes wait until it is back"
	}
	return "its read-only sessions end; the master's clients notice nothing"
}

// wouldLoseData reports whether the plan has a switchover that would lose logical slots or unlogged rows.
func wouldLoseData(e *env, s live.Snapshot, restarts plan.RestartPlan) bool {
	isSwitchover := func(step plan.RestartStep) bool { return step.Method == plan.RestartBySwitchover }
	if !slices.ContainsFunc(restarts.Steps, isSwitchover) {
		return false
	}
	result, _ := e.preview(s, nil, previewTimeout) // without an answer, the leading sentinel's check remains
	return e.predictLoss(s, result.Inventory, "") != ""
}

// checkRestartBySwitchover returns why the switchover that restarts the master would be refused, or nil. The command
// checks this before it restarts any standby.
func checkRestartBySwitchover(e *env, s live.Snapshot) error {
	if err := e.checkLeader(); err != nil {
		return err
	}
	err := predictSwitchover(s, cluster.OperationArgs{})
	if err == nil || errors.Is(err, errNoVerdict) { // the leader then decides when it is asked
		return nil
	}
	if why, isForcible := strings.CutSuffix(err.Error(), cluster.ForceHint); isForcible { // restart has no --force
		return errors.New(why + `; "stolonctl switchover --force" would move it anyway`)
	}
	return err
}

// A rollingRestart executes the steps that the operator has confirmed. It asks plan.Restarts again before each step.
type rollingRestart struct {
	e         *env
	timeout   time.Duration
	discard   bool // cluster.OperationArgs.DiscardUnreplicated
	confirmed []plan.RestartStep
	// request names the keepers that are left.
	request plan.RestartRequest
}

func (r *rollingRestart) apply() error {
	e := r.e
	s, restarts, err := awaitRestartPlan(e, r.request, r.timeout, r.obstacle)
	if err != nil {
		return fmt.Errorf("not restarted: %w", err)
	}

	for len(restarts.Steps) > 0 {
		warnOfSkipped(e, restarts)
		r.recordLagging(s.State.View)
		step, start := restarts.Steps[0], e.Now()
		r.request.Restarted, r.request.Keepers = step.Keeper, restarts.Keepers()[1:]

		err := r.restart(s.State.Data, step)
		if err == nil && step.Method == plan.RestartBySwitchover {
			return nil // it is the last step
		}
		if err == nil {
			s, restarts, err = awaitRestartPlan(e, r.request, r.timeout, r.obstacle)
		}
		if err != nil && len(r.request.Keepers) > 0 {
			err = fmt.Errorf("%w; PostgreSQL is not restarted on %s", err, strings.Join(r.request.Keepers, ", "))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step.Keeper, err)
		}
		e.printf("%s: restarted in %.1f s%s\n",
			step.Keeper, e.Now().Sub(start).Seconds(), lagNote(s.Status.Keeper(step.Keeper)))
	}
	warnOfSkipped(e, restarts)
	return e.verifyCommits(r.timeout)
}

// recordLagging records the standbys that are still catching up at the end of a wait, so that later steps don't wait
// for them again.
func (r *rollingRestart) recordLagging(view cluster.View) {
	for {
		obstacle := plan.Restarts(view, r.request).Obstacle
		if obstacle == nil || obstacle.Cause != plan.IsCatchingUp || slices.Contains(r.request.Lagging, obstacle.Keeper) {
			return
		}
		r.request.Lagging = append(r.request.Lagging, obstacle.Keeper)
	}
}

// obstacle returns the plan's obstacle. The next step also waits while it would block writes, unless the operator has
// confirmed that.
func (r *rollingRestart) obstacle(p plan.RestartPlan) *plan.RestartObstacle {
	if p.Obstacle != nil || len(p.Steps) == 0 {
		return p.Obstacle
	}
	next := p.Steps[0]
	if next.WritesWait && slices.Contains(r.confirmed, plan.RestartStep{Keeper: next.Keeper, Method: next.Method}) {
		return &plan.RestartObstacle{Keeper: next.Keeper, Cause: plan.CommitsNeedIt}
	}
	return nil
}

// restart executes one step, and returns when the keeper has attempted to start PostgreSQL again.
func (r *rollingRestart) restart(cd *cluster.ClusterData, step plan.RestartStep) error {
	e := r.e
	isSame := func(other plan.RestartStep) bool { return other.Keeper == step.Keeper && other.Method == step.Method }
	if !slices.ContainsFunc(r.confirmed, isSame) { // the effect that was confirmed would be wrong
		return errors.New("not restarted: the master has moved in the meantime, or the spec has changed; " +
			"run the command again")
	}
	if step.Method == plan.RestartBySwitchover {
		op, err := newSwitchover(e, cluster.OperationArgs{Timeout: r.timeout, DiscardUnreplicated: r.discard})
		if err != nil {
			return err
		}
		return runSwitchover(e, op)
	}

	op := e.newOperation(cluster.OpRestart, cd.TargetOf(cd.DBOf(step.Keeper)))
	_, err := e.execute(execution{
		op:         op,
		history:    event.RestartRequested,
		timeout:    r.timeout,
		timeoutErr: fmt.Errorf("PostgreSQL on %s has not returned within %s (--timeout)", step.Keeper, r.timeout),
		done: func(store.Progress) bool {
			// The keeper publishes the result, together with Downtime, while the instance is still healthy.
			st, err := e.readState()
			return err == nil && st.Keepers[step.Keeper].Results.Has(op) && st.Keepers[step.Keeper].Downtime == ""
		},
	})
	return err
}
