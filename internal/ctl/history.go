package ctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/user"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/report"
	"stolon/internal/sentinel"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

func (c *ctl) history() *cobra.Command {
	var format, output string
	var last, explain, export int
	cmd := &cobra.Command{
		Use:   "history",
		Short: "show what was done to the cluster, when, why and by whom",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			if last < 0 {
				return fmt.Errorf("--last must not be negative, not %d", last)
			}
			if format != "text" && format != "json" {
				return fmt.Errorf("unknown format %q (--format); use text or json", format)
			}
			if explain < 0 {
				return fmt.Errorf("--explain must not be negative, not %d", explain)
			}
			if export < 0 {
				return fmt.Errorf("--export must not be negative, not %d", export)
			}
			ctx, cancel := c.request()
			defer cancel()
			h, err := st.History(ctx)
			if err != nil {
				return fmt.Errorf("cannot %w", err)
			}
			if h == nil {
				if cd, err := st.Get(ctx, st.ClusterDataKey()); err == nil && cd == nil {
					return c.noData() // most likely the cluster's name is wrong
				}
				h = cluster.History{} // an empty list in JSON
			}
			if export > 0 {
				return c.exportDecisions(st, h, export, output)
			}
			if explain > 0 {
				text, ok := report.Explain(h, explain, c.now().Location(), c.style())
				if !ok {
					return noSuchChange("--explain", explain, h)
				}
				fmt.Fprint(c.stdout, text)
				return nil
			}
			if format == "text" {
				fmt.Fprint(c.stdout, report.History(h, last, c.now().Location(), c.style()))
				return nil
			}
			if last > 0 && last < len(h) {
				h = h[len(h)-last:]
			}
			fmt.Fprintf(c.stdout, "%s\n", store.Encode(h))
			return nil
		}),
	}
	cmd.Flags().StringVarP(&format, "format", "f", "text", "output format: text or json")
	cmd.Flags().IntVarP(&last, "last", "n", 30, "number of entries to print, counted from the newest; 0 prints all")
	cmd.Flags().IntVar(&explain, "explain", 0, "explain a change of master: 1 is the last one, 2 the one before it")
	cmd.Flags().IntVar(&export, "export", 0, "write the data on which a change of master was decided, without secrets, to a file for the developers; numbered as for --explain")
	cmd.Flags().StringVarP(&output, "output", "o", "", `with --export: file to write, "-" for standard output (default stolon-decision-CLUSTER-TIME.json)`)
	return cmd
}

func noSuchChange(flag string, n int, h cluster.History) error {
	return fmt.Errorf("%s %d: the history has only %d changes of master", flag, n, len(report.MasterChanges(h)))
}

// exportDecisions writes the recorded decisions of the nth latest change of master to a file.
func (c *ctl) exportDecisions(st *store.Client, h cluster.History, n int, output string) error {
	all := report.MasterChanges(h)
	if n > len(all) {
		return noSuchChange("--export", n, h)
	}
	ctx, cancel := c.request()
	defer cancel()
	decisions, err := st.Decisions(ctx)
	if err != nil {
		return fmt.Errorf("cannot read the store: %w", err)
	}
	var recordings []*plan.Recording
	for _, d := range decisions {
		if !all[n-1].Includes(d.Time) {
			continue
		}
		r, err := sentinel.UnpackRecording(d)
		if err != nil {
			return err
		}
		recordings = append(recordings, r)
	}
	at := all[n-1].Elected.Time
	if len(recordings) == 0 {
		return fmt.Errorf("the data for the change of master at %s is not available: it is stored a few seconds after each change, and only for the last few", at.In(c.now().Location()).Format(time.DateTime))
	}
	text, err := json.MarshalIndent(recordings, "", " ")
	if err != nil {
		return fmt.Errorf("cannot encode the decision: %w", err)
	}
	if output == "-" {
		fmt.Fprintf(c.stdout, "%s\n", text)
		return nil
	}
	name := cmp.Or(output, c.fileName("stolon-decision", at)+".json")
	err = createFile("decision", name, func(w io.Writer) error {
		_, err := w.Write(append(text, '\n'))
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(c.stdout, "%s\nTo repeat the decision, run this in a checkout of stolon: go test ./tests/sim -v -replay FILE\n", name)
	return nil
}

// signed returns the entry with the time and the user.
func (c *ctl) signed(e cluster.HistoryEntry) cluster.HistoryEntry {
	e.Time, e.By = c.now(), c.user()
	return e
}

// userAndHost returns who runs this program and where, such as "ann@db1". With sudo, it is the
// user who called sudo.
func userAndHost() string {
	name := os.Getenv("SUDO_USER")
	if u, err := user.Current(); name == "" && err == nil {
		name = u.Username
	}
	host, _ := os.Hostname() // "" if unknown
	return cmp.Or(name, "?") + "@" + cmp.Or(host, "?")
}
