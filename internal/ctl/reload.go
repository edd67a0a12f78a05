package ctl

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func (c *ctl) reload() *cobra.Command {
	var all, yes bool
	cmd := &cobra.Command{
		Use:   "reload [keeper uid]",
		Short: "make PostgreSQL read its configuration again, on one keeper or on all",
		RunE: c.with(1, func(st *store.Client, args []string) error {
			if all == (len(args) > 0) {
				return errors.New("name a keeper, or use --all")
			}
			p, err := c.lookNow(st)
			if err != nil {
				return err
			}
			keepers := args
			if all {
				keepers = keepersWithDB(p.State.Data)
			}
			for _, uid := range keepers {
				switch {
				case p.State.Data.DBOf(uid) == nil:
					return fmt.Errorf(`not reloaded: keeper %s has no PostgreSQL; "stolonctl status" lists the keepers`, cluster.Printable(uid))
				case !p.State.Keepers[uid].Features.Has(cluster.Reloading):
					return fmt.Errorf("not reloaded: keeper %s is not running, or its version doesn't support this; start or upgrade it", uid)
				}
			}
			for _, uid := range keepers {
				fmt.Fprintf(c.stdout, "%s: PostgreSQL will read its configuration again; no client notices\n", uid)
			}
			if !yes && c.interactive() {
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			for _, uid := range keepers {
				problems, err := c.reloadOne(st, p.State.Data, uid)
				if err != nil {
					return fmt.Errorf("%s: not reloaded: %w", uid, err)
				}
				fmt.Fprintf(c.stdout, "%s: reloaded\n", uid)
				for _, problem := range problems {
					fmt.Fprintf(c.stderr, "%s: %s\n", uid, cluster.Printable(problem.String()))
				}
			}
			return nil
		}),
	}
	cmd.ValidArgsFunction = c.keeperNames(anyKeeper)
	cmd.Flags().BoolVar(&all, "all", false, "reload PostgreSQL on all keepers")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal)")
	return cmd
}

func keepersWithDB(cd *cluster.ClusterData) []string {
	var out []string
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if cd.DBOf(uid) != nil {
			out = append(out, uid)
		}
	}
	return out
}

// reloadOne asks the keeper for a reload and returns when it is done. problems has what doesn't
// apply, such as a parameter that PostgreSQL refuses.
func (c *ctl) reloadOne(st *store.Client, cd *cluster.ClusterData, uid string) (problems []event.Problem, err error) {
	op := cluster.Operation{ID: c.newUID(), Kind: cluster.OpReload, Target: cd.TargetOf(cd.DBOf(uid))}
	err = c.askKeeper(st, op, keeperLimit, func(info cluster.KeeperInfo) bool {
		problems = info.Problems
		return info.Results.Has(op)
	})
	return problems, err
}
