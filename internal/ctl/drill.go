package ctl

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/drill"
	"stolon/internal/mono"
	"stolon/internal/status/live"
)

const (
	// baselineRows is the number of rows that must be acknowledged before the change of master, and again after it.
	// baselineTimeout limits each of the two waits.
	baselineRows    = 100
	baselineTimeout = time.Minute
)

type drillOptions struct {
	connInfo string
	to       string
	discard  bool
	observe  bool
	duration time.Duration
}

func newDrillCommand(e *env) *cobra.Command {
	o := &drillOptions{}
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "measure a change of master: how long writes wait, and whether an acknowledged row is missing",
		Example: examples(
			"export PGPASSFILE=~/.pgpass",
			`stolonctl drill --connect "host=db.example port=5432 user=app dbname=app"`,
			`stolonctl drill --observe --duration 5m --connect "host=db.example user=app dbname=app"`,
		),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.checkFlags(args); err != nil {
				return err
			}
			if o.observe { // without the store, which the operator may be about to stop
				return observeWrites(e, o.connInfo, o.duration)
			}
			return e.withStore(0, o.run)(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.connInfo, "connect", "", `connection string for a proxy, such as `+
		`"host=db port=5432 user=app dbname=app"; libpq's environment variables, such as PGPASSFILE, supply the rest`)
	flags.StringVar(&o.to, "to", "", toUsage)
	flags.BoolVar(&o.discard, discardFlag, false, discardUsage)
	flags.BoolVar(&o.observe, "observe", false,
		"cause no switchover, but write until interrupted, and print each pause while you cause a fault yourself")
	flags.DurationVar(&o.duration, "duration", 0, "with --observe, stop after this time")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesOnTerminalUsage)
	completeFlag(cmd, "to", keeperNames(e, exceptMaster))
	return cmd
}

func (o *drillOptions) checkFlags(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("too many arguments: %q", args)
	case o.observe && o.to != "":
		return errors.New("--observe moves no master; omit --to or --observe")
	case !o.observe && o.duration != 0:
		return errors.New("--duration applies only to --observe; add that, or omit --duration")
	case o.duration < 0:
		return errors.New("--duration is negative; use a value such as 5m, or omit it to write until interrupted")
	}
	return nil
}

func (o *drillOptions) run(e *env, _ []string) error {
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	switchover, err := o.validate(e, s)
	if err != nil {
		return fmt.Errorf("drill not started: %w", err)
	}

	return e.runPlan(actionPlan{
		summary: fmt.Sprintf("This command creates the table %s in the database of --connect and writes rows to it. "+
			"Then the master moves from keeper %s to another keeper, so all clients are disconnected and wait for a "+
			"moment. At the end it drops the table.", drill.Table, switchover.Target.KeeperUID),
		move:   &masterMove{snapshot: s, successor: o.to, refusesLoss: !o.discard},
		prompt: promptOnTerminal,
		apply:  func() error { return runDrill(e, o.connInfo, switchover) },
	})
}

// validate checks that the drill is safe and possible, and returns the switchover that it would submit.
func (o *drillOptions) validate(e *env, s live.Snapshot) (cluster.Operation, error) {
	failover := s.Status.Failover
	if s.State.Pause != nil {
		return cluster.Operation{}, pausedError(s.State.Pause)
	}
	if failover.Impossible {
		return cluster.Operation{}, fmt.Errorf("no other keeper could take over: %s", cluster.Printable(failover.Why))
	}
	op, err := newSwitchover(e, cluster.OperationArgs{
		To: o.to, Timeout: cluster.DefaultPrepareTimeout, DiscardUnreplicated: o.discard,
	})
	if err != nil {
		return op, err
	}
	return op, e.checkLeader()
}

// runDrill runs the switchover while a client writes rows, and prints what that client has measured.
func runDrill(e *env, connInfo string, switchover cluster.Operation) error {
	writer, err := drill.Start(connInfo, nil)
	if err != nil {
		return fmt.Errorf("drill not started: %w", err)
	}

	drillErr := awaitBaseline(e, writer, time.Time{})
	if drillErr == nil {
		// Clients may have been disconnected even if the change has failed, so the rows after it are always awaited.
		changeErr := runSwitchover(e, switchover)
		drillErr = errors.Join(changeErr, awaitBaseline(e, writer, time.Now()))
	}

	return errors.Join(finishDrill(e, writer), drillErr)
}

// observeWrites writes rows until a signal arrives or the duration has passed, unless that is 0.
func observeWrites(e *env, connInfo string, duration time.Duration) error {
	ctx, stop := e.Signals() // before the table exists, so that an interrupt never leaves it behind
	stop = sync.OnceFunc(stop)
	defer stop()

	printPause := func(p drill.Pause) {
		e.printf("%s writes paused for %.2f s\n", p.Began.Format(time.TimeOnly), p.Duration.Seconds())
	}
	writer, err := drill.Start(connInfo, printPause)
	if err != nil {
		return fmt.Errorf("drill not started: %w", err)
	}
	e.notef("Writing to the table %s. Cause a fault now, and press Ctrl-C to end. Pauses of %s or more are printed.\n",
		drill.Table, drill.MinPause)

	if duration == 0 {
		<-ctx.Done()
	} else {
		mono.Sleep(ctx, duration)
	}
	stop() // another signal ends the process
	e.notef("Checking the acknowledged rows.\n")
	return finishDrill(e, writer)
}

// finishDrill stops the writer, prints what it has measured, and then drops the table, which may have to wait for a
// synchronous standby. It fails if an acknowledged row is missing.
func finishDrill(e *env, writer *drill.Writer) error {
	result, err := writer.Finish()
	if p := result.Unfinished; p.Duration > 0 {
		e.printf("%s writes paused, and had not resumed after %.2f s\n", p.Began.Format(time.TimeOnly), p.Duration.Seconds())
	}
	e.printf("%d rows were acknowledged; the longest pause was %.2f s\n", result.Rows, result.LongestGap.Seconds())
	if len(result.Errors) == 0 {
		e.printf("there was no error\n")
	}
	for _, message := range cluster.SortedKeys(result.Errors) {
		e.printf("error: %s (count: %d)\n", cluster.Printable(message), result.Errors[message])
	}
	if err != nil {
		return err
	}

	if missing := result.Missing; len(missing) > 0 {
		e.printf("%d ACKNOWLEDGED ROWS ARE MISSING, the first with number %d and the last with number %d\n",
			len(missing), missing[0], missing[len(missing)-1])
		loss := errors.New("drill failed: acknowledged rows are missing")
		return &exitError{code: 1, err: errors.Join(loss, writer.DropTable())}
	}
	e.printf("no acknowledged row is missing\n")
	return writer.DropTable()
}

// awaitBaseline waits until baselineRows rows have been acknowledged after since.
func awaitBaseline(e *env, writer *drill.Writer, since time.Time) error {
	ctx, stop := e.Signals()
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	return writer.Await(ctx, since, baselineRows)
}
