package ctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/status"
	"stolon/internal/status/live"
)

// statusFormats are the values of "status --format". The first two are those of 0.17, and never change.
var statusFormats = []string{"text", "json", "table", "json-v2", "yaml"}

// statusFormatVariable is the environment variable with the default format.
const statusFormatVariable = "STOLONCTL_STATUS_FORMAT"

type statusOptions struct {
	format string
	watch  bool
}

func newStatusCommand(e *env) *cobra.Command {
	o := &statusOptions{}
	cmd := &cobra.Command{
		Use:        "status",
		SuggestFor: []string{"list", "ls", "topology", "members"},
		Short:      "show the state of the cluster, what is wrong, and what to do about it",
		Example: examples(
			"stolonctl status",
			"stolonctl status --watch",
			"stolonctl status --format json-v2 | jq -r .condition",
		),
		RunE: e.withStore(0, o.run),
	}
	cmd.Flags().StringVarP(&o.format, "format", "f", "", "table, text, json, json-v2 or yaml; text and json are as in "+
		"0.17 (default: "+statusFormatVariable+", or else table on a terminal and text elsewhere)")
	cmd.Flags().BoolVarP(&o.watch, "watch", "w", false, "keep running, and show each change")
	completeFlag(cmd, "format", fixedValues(statusFormats...))
	return cmd
}

func (o *statusOptions) run(e *env, _ []string) error {
	defaultFormat := "text"
	if e.isTerminal() {
		defaultFormat = "table"
	}
	format := cmp.Or(o.format, e.Getenv(statusFormatVariable), defaultFormat)
	if !slices.Contains(statusFormats, format) {
		return fmt.Errorf("unrecognised output format %s; it can be %s", format, strings.Join(statusFormats, ", "))
	}
	if o.watch {
		return watchStatus(e, format)
	}

	s, err := e.loadVerifiedSnapshot()
	if format == "json" && s.State != nil && !s.State.HasData() {
		e.printf("{}\n") // with exit code 0, this means "no cluster yet" to scripts for 0.17
		return nil
	}
	if err != nil {
		return err
	}
	out, err := renderStatus(s, format, e.style())
	if err != nil {
		return err
	}
	e.printf("%s", out)
	return nil
}

// renderStatus returns the status in one of statusFormats. Package status builds the status and renders the table;
// status_legacy.go has the formats of 0.17.
func renderStatus(s live.Snapshot, format string, style status.Style) (string, error) {
	switch {
	case format == "json":
		out, err := json.MarshalIndent(newLegacyStatus(s), "", "\t")
		return string(out) + "\n", err
	case format == "json-v2":
		out, err := json.MarshalIndent(s.Status, "", "  ")
		return string(out) + "\n", err
	case format == "yaml":
		return status.YAML(s.Status)
	case format == "table" && s.Invalid == nil: // only the text format can show invalid cluster data
		return status.RenderStatus(s.Status, style), nil
	default:
		return newLegacyStatus(s).text(s.State.Data), nil
	}
}
