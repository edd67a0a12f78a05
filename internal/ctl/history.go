package ctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/sentinel"
	statustext "stolon/internal/status/text"
	"stolon/internal/store"
)

type historyOptions struct {
	format  string
	last    int
	explain int
	export  int
	output  string
}

func newHistoryCommand(e *env) *cobra.Command {
	o := &historyOptions{}
	cmd := &cobra.Command{
		Use:   "history",
		Short: "show what was done to the cluster, when, why and by whom",
		Example: examples(
			"stolonctl history",
			"stolonctl history --explain 1",
			"stolonctl history --export 1",
			"stolonctl history --last 0 --format json",
		),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.format, "format", "f", "text", "output format: text or json")
	flags.IntVarP(&o.last, "last", "n", 30, "number of entries to print, counted from the newest; 0 prints all")
	flags.IntVar(&o.explain, "explain", 0, "explain a change of master: 1 is the last one, 2 the one before it")
	flags.IntVar(&o.export, "export", 0, "write the data on which a change of master was decided, without secrets, "+
		"to a file for the developers; numbered as for --explain")
	flags.StringVarP(&o.output, "output", "o", "",
		`with --export: file to write, "-" for standard output (default stolon-decision-CLUSTER-TIME.json)`)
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
		notNegative("--export", o.export),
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
	case o.export > 0:
		return o.exportDecisions(e, history)
	case o.explain > 0:
		change, err := selectChange(history, "--explain", o.explain)
		if err != nil {
			return err
		}
		e.printf("%s", statustext.Explain(change, e.Now().Location(), e.style()))
	case o.format == "text":
		e.printf("%s", statustext.History(history, o.last, e.Now().Location(), e.style()))
	default:
		if o.last > 0 && o.last < len(history) {
			history = history[len(history)-o.last:]
		}
		e.printf("%s\n", store.Encode(history))
	}
	return nil
}

// readHistory returns the history, which is not nil, so that JSON has an empty list.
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

// selectChange returns the nth latest change of master, counting from 1.
func selectChange(history cluster.History, flag string, n int) (cluster.MasterChange, error) {
	changes := history.MasterChanges()
	if n > len(changes) {
		return cluster.MasterChange{}, fmt.Errorf("%s %d: the history has only %d changes of master", flag, n, len(changes))
	}
	return changes[n-1], nil
}

// exportDecisions writes the recorded decisions of one change of master to a file.
func (o *historyOptions) exportDecisions(e *env, history cluster.History) error {
	change, err := selectChange(history, "--export", o.export)
	if err != nil {
		return err
	}

	recordings, err := readRecordings(e, change)
	if err != nil {
		return err
	}
	if len(recordings) == 0 {
		return fmt.Errorf("the data for the change of master at %s is not available: it is stored a few seconds after "+
			"each change, and only for the last few", change.Elected.In(e.Now().Location()).Format(time.DateTime))
	}
	text, err := json.MarshalIndent(recordings, "", " ")
	if err != nil {
		return fmt.Errorf("cannot encode the decision: %w", err)
	}

	if o.output == "-" {
		e.printf("%s\n", text)
		return nil
	}
	name := cmp.Or(o.output, outputName("stolon-decision", e.flags.ClusterName, change.Elected)+".json")
	err = createOutputFile("decision", name, func(w io.Writer) error {
		_, err := w.Write(append(text, '\n'))
		return err
	})
	if err != nil {
		return err
	}
	e.printf("%s\nTo repeat the decision, run this in a checkout of stolon: go test ./tests/sim -v -replay FILE\n", name)
	return nil
}

// readRecordings returns the recorded decisions of a change of master. It doesn't decode them, which
// would drop the fields of another version.
func readRecordings(e *env, change cluster.MasterChange) ([]json.RawMessage, error) {
	ctx, cancel := e.requestContext()
	defer cancel()
	decisions, err := e.store.Decisions(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot read the store: %w", err)
	}

	var recordings []json.RawMessage
	for _, decision := range decisions {
		if decision.Time.Before(change.Fenced) || decision.Time.After(change.Elected) {
			continue
		}
		recording, err := sentinel.RecordingJSON(decision)
		if err != nil {
			return nil, err
		}
		recordings = append(recordings, recording)
	}
	return recordings, nil
}
