package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/drill"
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
}

func newDrillCommand(e *env) *cobra.Command {
	o := &drillOptions{}
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "measure a change of master: how long writes wait, and whether an acknowledged row is missing",
		Example: examples(
			"export PGPASSFILE=~/.pgpass",
			`stolonctl drill --connect "host=db.example port=5432 user=app dbname=app"`,
		),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.connInfo, "connect", "", `connection string for a proxy, such as `+
		`"host=db port=5432 user=app dbname=app"; libpq's environment variables, such as PGPASSFILE, supply the rest`)
	flags.StringVar(&o.to, "to", "", toUsage)
	flags.BoolVarP(&e.yes, "yes", "y", false, yesOnTerminalUsage)
	completeFlag(cmd, "to", keeperNames(e, exceptMaster))
	return cmd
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
		move:   &masterMove{snapshot: s, successor: o.to},
		prompt: promptOnTerminal,
		apply:  func() error { return runDrill(e, o.connInfo, switchover) },
	})
}

// validate checks that the drill is safe and possible, and returns the switchover that it would submit.
func (o *drillOptions) validate(e *env, s live.Snapshot) (cluster.Operation, error) {
	failover := s.Report.Failover
	if s.State.Pause != nil {
		return cluster.Operation{}, pausedError(s.State.Pause)
	}
	if failover.Impossible {
		return cluster.Operation{}, fmt.Errorf("no other keeper could take over: %s", cluster.Printable(failover.Why))
	}
	op, err := newSwitchover(e, cluster.OperationArgs{To: o.to, Timeout: cluster.DefaultPrepareTimeout})
	if err != nil {
		return op, err
	}
	return op, e.checkLeader()
}

// runDrill runs the switchover while a client writes rows, and prints what that client has measured.
func runDrill(e *env, connInfo string, switchover cluster.Operation) error {
	writer, err := drill.Start(connInfo)
	if err != nil {
		return fmt.Errorf("drill not started: %w", err)
	}

	drillErr := awaitBaseline(e, writer, time.Time{})
	if drillErr == nil {
		// Clients may have been disconnected even if the change has failed, so the rows after it are always awaited.
		changeErr := runSwitchover(e, switchover)
		drillErr = errors.Join(changeErr, awaitBaseline(e, writer, time.Now()))
	}

	result, err := writer.Finish()
	if err != nil {
		return errors.Join(drillErr, err)
	}
	e.printf("%d rows were acknowledged; the longest pause was %.2f s\n", result.Rows, result.LongestGap.Seconds())
	if missing := result.Missing; len(missing) > 0 {
		return &exitError{code: 1, err: errors.Join(drillErr,
			fmt.Errorf("%d ACKNOWLEDGED ROWS ARE MISSING, the first with number %d", len(missing), missing[0]))}
	}
	e.printf("no acknowledged row is missing\n")
	return drillErr
}

// awaitBaseline waits until baselineRows rows have been acknowledged after since.
func awaitBaseline(e *env, writer *drill.Writer, since time.Time) error {
	ctx, stop := e.Signals()
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	return writer.Await(ctx, since, baselineRows)
}
