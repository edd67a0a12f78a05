package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/drill"
	"stolon/internal/event"
	"stolon/internal/store"
)

const (
	// baselineRows is the number of rows that are written before and after the change of master, within
	// baselineTimeout.
	baselineRows    = 100
	baselineTimeout = time.Minute
	// crashTimeout limits a crash and its consequences: the keeper leaves PostgreSQL down for up to 30 s, and then it
	// has to recover.
	crashTimeout = 2 * time.Minute
)

type drillOptions struct {
	planOptions
	connInfo  string
	to        string
	kill      bool
	allowLoss bool
}

func newDrillCommand(e *env) *cobra.Command {
	o := &drillOptions{}
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "measure a change of master: how long writes wait, and whether an acknowledged row is missing",
		Example: examples(
			"export PGPASSFILE=~/.pgpass",
			`stolonctl drill --connect "host=db.example port=5432 user=app dbname=app"`,
			`stolonctl drill --kill --connect "host=db.example port=5432 user=app dbname=app"`,
		),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.connInfo, "connect", "", `connection string for a proxy, such as `+
		`"host=db port=5432 user=app dbname=app"; libpq's environment variables, such as PGPASSFILE, supply the rest`)
	flags.BoolVar(&o.kill, "kill", false,
		"kill the master's PostgreSQL, so that another keeper takes over, instead of switching over")
	flags.BoolVar(&o.allowLoss, "allow-loss", false,
		"with --kill: accept that the last commits may be lost, as replication is asynchronous")
	flags.StringVar(&o.to, "to", "", toUsage)
	flags.BoolVarP(&o.yes, "yes", "y", false, yesOnTerminalUsage)
	completeFlag(cmd, "to", keeperNames(e, exceptMaster))
	return cmd
}

func (o *drillOptions) run(e *env, _ []string) error {
	if o.kill && o.to != "" {
		return errors.New("--to can't be combined with --kill: after a crash the sentinel chooses the next master")
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	switchover, err := o.validate(e, s)
	if err != nil {
		return fmt.Errorf("drill not started: %w", err)
	}

	master := switchover.Target
	effect := "the master moves from keeper " + master.KeeperUID + " to another keeper"
	changeMaster := func() error { return runSwitchover(e, switchover) }
	if o.kill {
		master.BootUUID = s.State.Keepers[master.KeeperUID].BootUUID
		effect = "PostgreSQL on the master, keeper " + master.KeeperUID + ", is killed and another keeper takes over"
		changeMaster = func() error { return crashMaster(e, master) }
	}

	return e.runPlan(actionPlan{
		summary: fmt.Sprintf("This command creates the table %s in the database of --connect and writes rows to it. "+
			"Then %s, so all clients are disconnected and wait for a moment. At the end it drops the table.",
			drill.Table, effect),
		movesMaster: true,
		successor:   o.to,
		prompt:      promptOnTerminal,
		apply:       func() error { return runDrill(e, o.connInfo, changeMaster) },
	}, o.planOptions)
}

// validate checks that the drill is safe and possible, and returns the switchover that it would submit.
func (o *drillOptions) validate(e *env, s snapshot) (cluster.Operation, error) {
	failover := s.Report.Failover
	if s.State.Pause != nil {
		return cluster.Operation{}, pausedError(s.State.Pause)
	}
	if failover.Successor == "" {
		return cluster.Operation{}, fmt.Errorf("no other keeper could take over: %s", cluster.Printable(failover.Why))
	}
	op, err := newSwitchover(e, cluster.OperationArgs{To: o.to, Timeout: defaultPrepareTimeout})
	if err != nil {
		return op, err
	}

	if master := op.Target.KeeperUID; o.kill && !supports(s.State.Keepers[master], cluster.OpCrash) {
		return op, fmt.Errorf("keeper %s runs a version that doesn't support --kill; upgrade it, or leave out --kill",
			master)
	}
	if o.kill && !failover.Synchronous && !o.allowLoss {
		return op, errors.New("replication is asynchronous, so a crash may lose the last commits of all clients; " +
			"add --allow-loss to accept that, or leave out --kill")
	}
	return op, e.checkLeader()
}

// runDrill calls changeMaster while a client writes rows, and prints what that client has measured.
func runDrill(e *env, connInfo string, changeMaster func() error) error {
	writer, err := drill.Start(connInfo)
	if err != nil {
		return fmt.Errorf("drill not started: %w", err)
	}

	drillErr := awaitBaseline(e, writer, time.Time{})
	if drillErr == nil {
		// Clients may have been disconnected even if the change has failed, so the rows after it are always awaited.
		changeErr := changeMaster()
		drillErr = errors.Join(changeErr, awaitBaseline(e, writer, time.Now()))
	}

	result, err := writer.Finish()
	if err != nil {
		return errors.Join(drillErr, err)
	}
	e.printf("%d rows were acknowledged; the longest pause was %.2f s\n", result.Rows, result.LongestGap.Seconds())
	if missing := result.Missing; len(missing) > 0 {
		return errors.Join(drillErr,
			fmt.Errorf("%d ACKNOWLEDGED ROWS ARE MISSING, the first with number %d", len(missing), missing[0]))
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

// crashMaster makes the master's keeper kill its PostgreSQL, and returns when another keeper has the master.
func crashMaster(e *env, target cluster.OperationTarget) error {
	oldMaster := target.KeeperUID
	newMaster := oldMaster
	_, err := e.execute(execution{
		op:      e.newOperation(cluster.OpCrash, target),
		history: event.CrashRequested,
		timeout: crashTimeout,
		done: func(p store.Progress) bool {
			if cd, err := e.readRawData(); err == nil && cd != nil && cd.Master() != nil {
				newMaster = cd.Master().Spec.KeeperUID
			}
			postgres := p.Keepers[oldMaster].PostgresState
			restarted := p.Result != nil && postgres != nil && postgres.Healthy
			return newMaster != oldMaster || restarted
		},
	})
	if err == nil && newMaster == oldMaster {
		err = fmt.Errorf(`PostgreSQL was started again on keeper %s; "stolonctl history" may show why`, oldMaster)
	}
	if err != nil {
		return fmt.Errorf("no failover was seen: %w", err)
	}
	e.printf("PostgreSQL was killed on keeper %s; keeper %s has the master now\n", oldMaster, newMaster)
	return nil
}
