package ctl

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/status"
	"stolon/internal/store"
)

type historyOptions struct {
	format  string
	last    int
	explain int
}

func newHistoryCommand(e *env) *cobra.Command {
	o := &historyOptions{}
	cmd := &cobra.Command{
		Use:   "history",
		Short: "show what was done to the cluster, when, why and by whom",
		Example: examples(
			"stolonctl history",
			"stolonctl history --explain 1",
			"stolonctl history --last 0 --format json",
		),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.format, "format", "f", "text", "output format: text or json")
	flags.IntVarP(&o.last, "last", "n", 30, "number of entries to print, counted from the newest; 0 prints all")
	flags.IntVar(&o.explain, "explain", 0, "explain a change of master: 1 is the last one, 2 the one before it")
	completeFlag(cmd, "format", fixedValues("text", "json"))
	return cmd
}

func (o *historyOptions) validate() error {
	notNegative := func(flag string, n int) error {
		if n < 0 {
			return fmt.Errorf("%s must not be negative, not %d", flag, n)
		}
		return nil
	}
	return cmp.Or(
		notNegative("--last", o.last),
		checkTextOrJSON(o.format),
		notNegative("--explain", o.explain),
	)
}

func (o *historyOptions) run(e *env, _ []string) error {
	if err := o.validate(); err != nil {
		return err
	}
	history, err := readHistory(e)
	if err != nil {
		return err
	}

	switch {
	case o.explain > 0:
		changes := history.MasterChanges()
		if o.explain > len(changes) {
			return fmt.Errorf("--explain %d: the history has only %d changes of master", o.explain, len(changes))
		}
		e.printf("%s", status.RenderExplanation(changes[o.explain-1], e.Now().Location(), e.style()))
	case o.format == "text":
		e.printf("%s", status.RenderHistory(history, o.last, e.Now().Location(), e.style()))
	default:
		if o.last > 0 && o.last < len(history) {
			history = history[len(history)-o.last:]
		}
		e.printf("%s\n", store.Encode(history))
	}
	return nil
}

// readHistory returns the history. The result is never nil, so that an empty history is [] in JSON.
func readHistory(e *env) (cluster.History, error) {
	ctx, cancel := e.requestContext()
	defer cancel()
	history, err := e.store.History(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot %w", err)
	}
	if history != nil {
		return history, nil
	}

	if _, revision, err := e.store.ClusterData(ctx); err == nil && revision == 0 {
		return nil, e.noDataError() // most likely the cluster's name is wrong
	}
	return cluster.History{}, nil
}
