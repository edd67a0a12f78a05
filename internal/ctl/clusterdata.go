package ctl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func (c *ctl) clusterdata() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clusterdata",
		Short: "read or write the raw cluster data",
		Args:  knownCommand,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(c.clusterdataRead(), c.clusterdataWrite())
	return cmd
}

func (c *ctl) clusterdataRead() *cobra.Command {
	var pretty bool
	cmd := &cobra.Command{
		Use:   "read",
		Short: "print the cluster data as JSON",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			cd, _, err := c.read(st)
			if err != nil {
				return err
			}
			if cd == nil {
				return c.noData()
			}
			if cd.Cluster == nil {
				return errors.New(`no cluster clusterdata available; run "stolonctl init"`)
			}
			out := store.Encode(cd)
			if pretty {
				var b bytes.Buffer
				if err := json.Indent(&b, out, "", "\t"); err != nil {
					return err
				}
				out = b.Bytes()
			}
			fmt.Fprintf(c.stdout, "%s\n", out)
			return nil
		}),
	}
	cmd.Flags().BoolVar(&pretty, "pretty", false, "indent the output")
	return cmd
}

func (c *ctl) clusterdataWrite() *cobra.Command {
	var file string
	var yes bool
	cmd := &cobra.Command{
		Use:   "write",
		Short: "write cluster data from JSON, for example into another store",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			in := c.stdin
			if file != "" && file != "-" {
				f, err := os.Open(file)
				if err != nil {
					return fmt.Errorf("cannot read file: %w", err)
				}
				defer f.Close()
				in = f
			}
			data, err := io.ReadAll(in)
			if err != nil {
				return fmt.Errorf("error while reading data: %w", err)
			}
			var cd *cluster.ClusterData
			if err := cluster.Unmarshal(data, &cd); err != nil {
				return fmt.Errorf("invalid cluster data: %w", err)
			}
			old, err := c.present(st)
			if err != nil {
				return err
			}
			if old.exists && !yes {
				return errors.New("WARNING: cluster data already available use --yes to override")
			}
			if err := cd.Validate(); err != nil {
				return fmt.Errorf("invalid cluster data: %w; nothing was written", err)
			}
			for _, why := range cd.Cluster.Spec.Overrides() {
				fmt.Fprintf(c.stderr, "WARNING: cluster spec: %s\n", why)
			}
			old.warn(c)
			// "stolonctl init" may have given up data for a new cluster. That doesn't apply to
			// the cluster that is restored here.
			kept := func(*store.State) store.Op { return store.Op{Key: st.ExtKey(cluster.ExtInit), Delete: true} }
			if err := c.replace(st, old, cd, event.ClusterDataWritten, kept); err != nil {
				return fmt.Errorf("failed to write cluster data into new store: %w", err)
			}
			fmt.Fprintln(c.stdout, "successfully wrote cluster data into the new store")
			return nil
		}),
	}
	write := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := write(cmd, args)
		if errors.As(err, new(*openError)) {
			return fmt.Errorf("failed to create new store %w", err) // 0.17's words
		}
		return err
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", `file with the cluster data, "-" or nothing for standard input`)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "overwrite existing cluster data")
	return cmd
}
