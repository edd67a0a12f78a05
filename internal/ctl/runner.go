package ctl

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// An actionPlan is a change that a command has validated and is about to make. Its texts have no final newline, and
// all are optional.
type actionPlan struct {
	// summary is always printed first.
	summary string
	// effect says what the change destroys or interrupts. announce prints it after the summary, even with --yes.
	effect string
	// move is nil unless the change moves the master. runPlan then also prints, or refuses, what is lost with it.
	move *masterMove

	prompt promptPolicy

	apply func() error
}

// promptPolicy says when the user must confirm an actionPlan. --yes skips any prompt.
type promptPolicy int

const (
	promptAlways promptPolicy = iota
	promptOnTerminal
	promptNever
)

// Descriptions of the flag --yes.
const (
	yesUsage           = "do not ask for confirmation"
	yesOnTerminalUsage = yesUsage + " (asked only on a terminal)"
)

// runPlan prints the plan, asks for confirmation, and applies it. It returns nil if the user declines.
func (e *env) runPlan(plan actionPlan) error {
	if plan.summary != "" {
		e.printf("%s\n", plan.summary)
	}
	e.announce(plan.effect)
	if plan.move != nil {
		if err := e.announceMove(*plan.move, e.prompts(plan.prompt)); err != nil {
			return err
		}
	}
	if e.dryRun {
		return nil
	}

	if e.prompts(plan.prompt) {
		if ok, err := e.confirm(); err != nil || !ok {
			return err
		}
	}
	return plan.apply()
}

// announce prints a line about what a change will do, unless effect is empty. The line goes to standard output in a dry
// run, and to standard error otherwise.
func (e *env) announce(effect string) {
	switch {
	case effect == "":
	case e.dryRun:
		e.printf("%s\n", cluster.Printable(effect))
	default:
		e.notef("%s\n", cluster.Printable(effect))
	}
}

// prompts reports whether runPlan asks for confirmation.
func (e *env) prompts(policy promptPolicy) bool {
	if e.yes || policy == promptNever {
		return false
	}
	return policy == promptAlways || e.isInteractive()
}

// confirm prompts until the answer is yes or no. Its texts are as in 0.17.
func (e *env) confirm() (bool, error) {
	in := bufio.NewReader(e.Stdin)
	for {
		e.printf("Are you sure you want to continue? [yes/no] ")
		line, err := in.ReadString('\n')
		if err != nil {
			return false, fmt.Errorf("error reading input: %w; --yes continues without asking", err)
		}
		switch line {
		case "yes\n":
			return true, nil
		case "no\n":
			e.printf("exiting\n")
			return false, nil
		}
		e.printf("Please enter 'yes' or 'no'\n")
	}
}

// keeperTimeout is how long a keeper may take to execute an operation. A keeper that is busy, for example with a base
// backup, executes the operation only afterwards.
const keeperTimeout = 30 * time.Second

// withdrawnTimeout is how long a command waits for the end of an operation that it has withdrawn.
const withdrawnTimeout = 15 * time.Second

// An execution says how to submit an operation and how long to wait for it.
type execution struct {
	op cluster.Operation
	// history is the entry that records the submission; "" for none.
	history event.Code

	timeout time.Duration
	// timeoutErr is the error after timeout. The default says that the keeper has not answered.
	timeoutErr error
	// done reports whether the wait is over. The default waits for a result.
	done func(store.Progress) bool
}

// newOperation returns an operation with a new ID.
func (e *env) newOperation(kind cluster.OperationKind, target cluster.OperationTarget) cluster.Operation {
	return cluster.Operation{ID: e.NewUID(), Kind: kind, Target: target}
}

// execute submits an operation, waits for it, and withdraws it. It returns the last progress that it has seen, even
// with an error. The error is a *store.UnknownOutcomeError unless the operation is known to have no effect.
func (e *env) execute(x execution) (store.Progress, error) {
	if x.history != "" {
		entry := cluster.HistoryEntry{What: x.history, Keeper: x.op.Target.KeeperUID}
		if err := e.updateData(func(*cluster.ClusterData) (cluster.HistoryEntry, error) { return entry, nil }); err != nil {
			return store.Progress{}, err
		}
	}

	ctx, stop := e.Signals()
	defer stop()
	return e.executeContext(ctx, x)
}

// executeContext is like execute, for a caller that handles signals itself or lets them end the process. It ignores
// x.history.
func (e *env) executeContext(ctx context.Context, x execution) (last store.Progress, err error) {
	if x.timeoutErr == nil {
		x.timeoutErr = fmt.Errorf("keeper %s has not answered within %s", x.op.Target.KeeperUID, x.timeout)
	}
	if x.done == nil {
		x.done = func(p store.Progress) bool { return p.Result != nil }
	}

	done := func(p store.Progress) bool {
		last = p
		return x.done(p)
	}

	err = e.store.Execute(ctx, x.op, x.timeout, done)
	unknown, ok := errors.AsType[*store.UnknownOutcomeError](err)
	if !ok {
		return last, err
	}
	if ctx.Err() != nil {
		unknown.Cause = errors.New("interrupted")
	} else if errors.Is(err, store.ErrNoProgress) {
		unknown.Cause = x.timeoutErr
		if x.op.Kind != cluster.OpVerifyToken && x.op.Kind != cluster.OpPreview { // these serve commands of 0.17
			unknown.Cause = e.timedOut(x.timeoutErr)
		}
	}
	if !x.op.Kind.IsForLeader() {
		return last, unknown
	}

	// The leader completes or aborts an operation that it has begun, and doesn't begin one that has been withdrawn. So a
	// further wait can still establish the outcome.
	ended := func(p store.Progress) bool { return done(p) || (unknown.Withdrawn && p.Phase == "") }
	endCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawnTimeout+e.flags.Timeout)
	defer cancel()
	if e.store.Observe(endCtx, x.op, ended) != nil {
		return last, unknown
	}
	if last.Result == nil {
		return last, unknown.Cause
	}
	return last, nil
}
