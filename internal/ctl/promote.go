package ctl

import (
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func (c *ctl) promote() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "turn a standby cluster into a cluster with its own master",
		RunE: c.with(0, func(st *store.Client, args []string) error {
			if err := c.refuseIfPaused(st); err != nil {
				return err
			}
			if !yes {
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			already := false
			err := c.change(st, func(cd *cluster.ClusterData) error {
				if already = cd.Cluster.Spec.Settings().Role == cluster.RoleMaster; already {
					return nil
				}
				next := *cd.Cluster.Spec
				role := cluster.RoleMaster
				next.Role = &role
				return c.updateSpec(cd, &next)
			}, func() cluster.HistoryEntry { return cluster.HistoryEntry{What: event.PromoteRequested} })
			if already {
				fmt.Fprintln(c.stderr, "cluster spec role already set to master")
			} else if waits := c.withoutSentinel(st); err == nil && waits != "" {
				fmt.Fprintln(c.stderr, waits)
			}
			return err
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}
