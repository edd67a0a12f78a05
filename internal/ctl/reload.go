package ctl

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
)

// errNoKeeperSelected is the error of commands that take either a keeper or --all.
var errNoKeeperSelected = errors.New("name a keeper, or use --all")

type reloadOptions struct {
	all bool
}

func newReloadCommand(e *env) *cobra.Command {
	o := &reloadOptions{}
	cmd := &cobra.Command{
		Use:               "reload [keeper uid]",
		Short:             "make PostgreSQL read its configuration again, on one keeper or on all",
		Example:           examples("stolonctl reload --all", "stolonctl reload keeper1"),
		ValidArgsFunction: keeperNames(e, allKeepers),
		RunE:              e.withStore(1, o.run),
	}
	cmd.Flags().BoolVar(&o.all, "all", false, "reload PostgreSQL on all keepers")
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, yesOnTerminalUsage)
	return cmd
}

func (o *reloadOptions) run(e *env, args []string) error {
	if o.all == (len(args) > 0) {
		return errNoKeeperSelected
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	cd := s.State.Data
	keepers := args
	if o.all {
		keepers = keepersWithDB(cd)
	}

	var summary []string
	for _, uid := range keepers {
		if cd.DBOf(uid) == nil {
			return fmt.Errorf(`not reloaded: keeper %s has no PostgreSQL; "stolonctl status" lists the keepers`,
				cluster.Printable(uid))
		}
		if !s.State.Keepers[uid].Protocol.IsExtended() {
			return fmt.Errorf("not reloaded: %w", unsupportedKeeperError(uid))
		}
		summary = append(summary, uid+": PostgreSQL will read its configuration again; no client notices")
	}

	return e.runPlan(actionPlan{
		summary: strings.Join(summary, "\n"),
		prompt:  promptOnTerminal,
		apply: func() error {
			for _, uid := range keepers {
				if err := reload(e, cd.TargetOf(cd.DBOf(uid))); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

// reload reloads one instance, and prints its keeper's problems, such as a parameter that PostgreSQL rejects.
func reload(e *env, target cluster.OperationTarget) error {
	uid := target.KeeperUID
	progress, err := e.execute(execution{op: e.newOperation(cluster.OpReload, target), timeout: keeperTimeout})
	if err != nil {
		return fmt.Errorf("%s: not reloaded: %w", uid, err)
	}

	e.printf("%s: reloaded\n", uid)
	for _, problem := range progress.Keepers[uid].Problems {
		e.notef("%s: %s\n", uid, cluster.Printable(problem.String()))
	}
	return nil
}
