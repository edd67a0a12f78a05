package ctl

import (
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func (c *ctl) spec() *cobra.Command {
	var defaults, schema bool
	var explain string
	cmd := &cobra.Command{
		Use:   "spec",
		Short: "print the cluster spec",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			cd, err := c.readSpec(st)
			if err != nil {
				return err
			}
			var out []byte
			if defaults {
				out, err = cd.Cluster.Spec.MarshalSettings()
			} else {
				out, err = cd.Cluster.Spec.MarshalSet()
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(c.stdout, "%s\n", out)
			c.tellRaised(cd.Cluster.Spec.Settings())
			return nil
		}),
	}
	show := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch { // these need no cluster
		case explain != "":
			return c.explain(explain)
		case schema:
			fmt.Fprintf(c.stdout, "%s", cluster.SpecSchema())
			return nil
		}
		return show(cmd, args)
	}
	cmd.Flags().StringVar(&explain, "explain", "", "explain a field such as failInterval or newConfig.locale, or \"all\" fields")
	cmd.Flags().BoolVar(&schema, "schema", false, "print the JSON schema of the cluster spec, for editors")
	cmd.Flags().BoolVar(&defaults, "defaults", false, "print all fields, including defaults")
	return cmd
}
