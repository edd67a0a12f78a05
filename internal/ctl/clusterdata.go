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

func newClusterDataCommand(e *env) *cobra.Command {
	cmd := newCommandGroup(&cobra.Command{
		Use:     "clusterdata",
		Short:   "read or write the raw cluster data",
		Example: examples("stolonctl clusterdata read >backup.json"),
	})
	cmd.AddCommand(newClusterDataReadCommand(e), newClusterDataWriteCommand(e))
	return cmd
}

type clusterDataReadOptions struct {
	pretty bool
}

func newClusterDataReadCommand(e *env) *cobra.Command {
	o := &clusterDataReadOptions{}
	cmd := &cobra.Command{
		Use:     "read",
		Short:   "print the cluster data as JSON",
		Example: examples("stolonctl clusterdata read >backup.json", "stolonctl clusterdata read --pretty"),
		RunE:    e.withStore(0, o.run),
	}
	cmd.Flags().BoolVar(&o.pretty, "pretty", false, "indent the output")
	return cmd
}

func (o *clusterDataReadOptions) run(e *env, _ []string) error {
	cd, err := e.readRawData() // invalid data is printed too, so that it can be repaired
	if err != nil {
		return err
	}
	if cd == nil {
		return e.noDataError()
	}
	if cd.Cluster == nil {
		return errors.New(`no cluster clusterdata available; run "stolonctl init"`) // as in 0.17
	}

	out := store.Encode(cd)
	if o.pretty {
		var indented bytes.Buffer
		if err := json.Indent(&indented, out, "", "\t"); err != nil {
			return err
		}
		out = indented.Bytes()
	}
	e.printf("%s\n", out)
	return nil
}

type clusterDataWriteOptions struct {
	file string
}

func newClusterDataWriteCommand(e *env) *cobra.Command {
	o := &clusterDataWriteOptions{}
	cmd := &cobra.Command{
		Use:     "write",
		Short:   "write cluster data from JSON, for example into another store",
		Example: examples("stolonctl clusterdata write --file backup.json"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := e.withStore(0, o.run)(cmd, args)
			if _, ok := errors.AsType[*openError](err); ok {
				return fmt.Errorf("failed to create new store %w", err) // as in 0.17
			}
			return err
		},
	}
	cmd.Flags().StringVarP(&o.file, "file", "f", "", `file with the cluster data, "-" or nothing for standard input`)
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, "overwrite existing cluster data")
	return cmd
}

func (o *clusterDataWriteOptions) run(e *env, _ []string) error {
	cd, err := o.readInput(e)
	if err != nil {
		return err
	}
	old, err := e.readExistingData()
	if err != nil {
		return err
	}
	if old.exists() && !e.yes {
		return legacyError("WARNING: cluster data already available use --yes to override")
	}
	if err := cd.Validate(); err != nil {
		return fmt.Errorf("invalid cluster data: %w; nothing was written", err)
	}

	for _, override := range cd.Cluster.Spec.Overrides() {
		e.warnf("cluster spec: %s", override)
	}
	e.printf("%s", old.removalWarning())
	if old.hasCluster() {
		e.notef("This replaces the data of %s with that of %s.\n", e.describeCluster(old.data), e.describeCluster(cd))
	}

	// DiscardData is not set: the permission to discard data that "stolonctl init" once gave to the keepers must not apply
	// to a restored cluster.
	err = e.replaceData(old, store.Replacement{Data: cd, Entry: cluster.HistoryEntry{What: event.ClusterDataWritten}})
	if err != nil {
		return fmt.Errorf("failed to write cluster data into new store: %w", err)
	}
	e.printf("successfully wrote cluster data into the new store\n")
	return nil
}

// readInput reads and decodes the cluster data. Its errors are as in 0.17.
func (o *clusterDataWriteOptions) readInput(e *env) (*cluster.ClusterData, error) {
	in := e.Stdin
	if o.file != "" && o.file != "-" {
		f, err := os.Open(o.file)
		if err != nil {
			return nil, fmt.Errorf("cannot read file: %w", err)
		}
		defer func() { _ = f.Close() }() // the file is only read
		in = f
	}
	data, err := io.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("error while reading data: %w", err)
	}

	var cd *cluster.ClusterData
	if err := cluster.Unmarshal(data, &cd); err != nil {
		return nil, fmt.Errorf("invalid cluster data: %w", err)
	}
	return cd, nil
}
