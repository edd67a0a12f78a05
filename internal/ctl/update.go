package ctl

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

func (c *ctl) update() *cobra.Command {
	var file string
	var patch, noWait, dryRun bool
	var before, after cluster.Settings
	var changed *cluster.ClusterData
	cmd := &cobra.Command{
		Use:   "update [cluster spec as JSON]",
		Short: "replace or patch the cluster spec",
		RunE: c.with(1, func(st *store.Client, args []string) error {
			data, err := c.updateInput(args, file)
			if err != nil {
				return err
			}
			if dryRun {
				return c.dryRun(st, data, patch)
			}
			err = c.change(st, func(cd *cluster.ClusterData) error {
				next, err := nextSpec(cd.Cluster.Spec, data, patch)
				if err != nil {
					return err
				}
				before = cd.Cluster.Spec.Settings()
				err = c.updateSpec(cd, next)
				after, changed = cd.Cluster.Spec.Settings(), cd
				return err
			}, func() cluster.HistoryEntry {
				return specChanged(before, after)
			})
			if err == nil {
				c.tellUnknown(data)
				c.tellBlocked(changed, before, after)
				if before.FailInterval != after.FailInterval || before.SleepInterval != after.SleepInterval {
					c.tellRaised(after)
				}
			}
			if err == nil && !noWait {
				c.tellRefused(st, before, after)
			}
			return err
		}),
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", `file with the cluster spec or patch, "-" for standard input`)
	cmd.Flags().BoolVarP(&patch, "patch", "p", false, "merge the given JSON into the spec (RFC 7386) instead of replacing it")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "do not wait until PostgreSQL has accepted changed pgParameters and pgHBA")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show the changes and the restarts that they require")
	return cmd
}

// dryRun prints what an update would do, and returns the errors that it would return.
func (c *ctl) dryRun(st *store.Client, data []byte, patch bool) error {
	cd, err := c.readSpec(st)
	if err != nil {
		return err
	}
	before := cd.Cluster.Spec
	next, err := nextSpec(before, data, patch)
	if err == nil {
		err = c.updateSpec(cd.Clone(), next)
	}
	if err != nil {
		return err
	}
	c.tellPlan(st, cd, before, next)
	c.tellUnknown(data)
	c.tellRaised(next.Settings())
	return nil
}

var errTwoSpecs = errors.New("only one of cluster spec provided as argument or file must provided (--file/-f option)")

func (c *ctl) updateInput(args []string, file string) ([]byte, error) {
	switch {
	case len(args) == 0 && file == "":
		return nil, errors.New("no cluster spec provided as argument and no file provided (--file/-f option)")
	case len(args) == 1 && file != "":
		return nil, errTwoSpecs
	case len(args) == 1:
		return []byte(args[0]), nil
	}
	return c.readInput(file)
}

func (c *ctl) updateSpec(cd *cluster.ClusterData, next *cluster.Spec) error {
	before := cd.Cluster.Spec.PGParameters
	if err := cmp.Or(cd.UpdateSpec(next, c.now()), conf.CheckNames(next.PGParameters, before)); err != nil {
		return fmt.Errorf("Cannot update cluster spec: %w", err) // 0.17's words
	}
	return nil
}

// nextSpec returns the spec that results from the input.
func nextSpec(old *cluster.Spec, data []byte, patch bool) (*cluster.Spec, error) {
	if patch {
		next, err := old.Patch(data)
		if err != nil {
			return nil, fmt.Errorf("failed to patch cluster spec: %w", err)
		}
		return next, nil
	}
	next, err := cluster.ParseSpec(data)
	if err != nil {
		return nil, fmt.Errorf("failed to unmarshal cluster spec: %w", err)
	}
	return next, nil
}
