package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/look"
	"stolon/internal/report"
	"stolon/internal/store"
)

// statusFormats are the values of "status --format". The first two are those of 0.17, and never
// change.
var statusFormats = []string{"text", "json", "table", "json-v2", "yaml"}

// formatVariable is the environment variable with the default format.
const formatVariable = "STOLONCTL_STATUS_FORMAT"

func (c *ctl) status() *cobra.Command {
	var format string
	var watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "show the state of the cluster, what is wrong, and what to do about it",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			format, err := c.statusFormat(format)
			if err != nil {
				return err
			}
			if watch {
				return c.watchStatus(st, format)
			}
			now, err := c.look(st)
			if now.State != nil && now.State.Data == nil && now.State.DataErr == nil && format == "json" {
				// Scripts of 0.17 take this, with exit code 0, for "no cluster yet".
				fmt.Fprintln(c.stdout, "{}")
				return nil
			}
			if err != nil {
				return err
			}
			out, err := c.show(now, format)
			if err != nil {
				return err
			}
			fmt.Fprint(c.stdout, out)
			return nil
		}),
	}
	cmd.Flags().StringVarP(&format, "format", "f", "", "table, text, json, json-v2 or yaml; text and json are as in 0.17 (default: "+formatVariable+", or else table on a terminal and text elsewhere)")
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep running, and show each change")
	return cmd
}

// statusFormat returns the requested format, or the one that suits the output.
func (c *ctl) statusFormat(flag string) (string, error) {
	format := flag
	if format == "" {
		format = c.getenv(formatVariable)
	}
	if format == "" {
		format = "text"
		if _, is := c.screen(); is {
			format = "table"
		}
	}
	if !slices.Contains(statusFormats, format) {
		return "", fmt.Errorf("unrecognised output format %s; it can be %s", format, strings.Join(statusFormats, ", "))
	}
	return format, nil
}

// screen returns the width of the terminal on standard output, and whether there is one.
func (c *ctl) screen() (width int, is bool) {
	if c.terminal == nil {
		return 0, false
	}
	return c.terminal()
}

// style returns the style of text for people.
func (c *ctl) style() report.Style {
	width, terminal := c.screen()
	return report.Style{Width: max(width, 80), Colour: terminal && c.getenv("NO_COLOR") == "" && c.getenv("TERM") != "dumb"}
}

// picture is the state of the cluster at one moment.
type picture struct {
	look.Picture
	quiet time.Duration // how long the store has been watched without a write
}

// look returns the state of the cluster. If every process seems to be late, either this machine's
// clock is ahead, or the store accepts no writes. To find out, look reads again until a process
// has written, or should have.
func (c *ctl) look(st *store.Client) (picture, error) {
	var first int64 // revision
	began := time.Now()
	for {
		ctx, cancel := c.request()
		// One snapshot, so that all parts of the output agree.
		snap, err := st.List(ctx, st.Base())
		if err != nil {
			cancel()
			err = fmt.Errorf("cannot get cluster data: %w", err)
			if _, silent := errors.AsType[*store.NoAnswerError](err); silent {
				err = fmt.Errorf("%w\nIf the store is down, the proxies disconnect all clients after proxyTimeout (15s by default) until it is back. PostgreSQL keeps running: repair the store, and leave PostgreSQL alone", err)
			}
			return picture{}, err
		}
		if first == 0 {
			first = lastWrite(snap)
		}
		quiet := time.Since(began)
		if lastWrite(snap) != first {
			quiet = 0
		}
		p, err := c.lookAt(ctx, st, snap, report.In{Quiet: quiet})
		cancel()
		if err != nil || p.Report.ClockOffset <= 0 || lastWrite(snap) != first {
			return p, err
		}
		time.Sleep(lookAgainEvery)
	}
}

const lookAgainEvery = 250 * time.Millisecond

// lastWrite returns the revision of the newest key in a snapshot.
func lastWrite(snap store.Snapshot) (revision int64) {
	for _, kv := range snap.KVs {
		revision = max(revision, kv.Revision)
	}
	return revision
}

// lookAt returns the state of the cluster in a snapshot. The caller sets Quiet and Back in in.
func (c *ctl) lookAt(ctx context.Context, st *store.Client, snap store.Snapshot, in report.In) (picture, error) {
	in.Name, in.Now, in.StoreTimeout = c.ClusterName, c.now(), c.StoreTimeout
	at, err := look.At(ctx, st, snap, in)
	p := picture{Picture: at, quiet: in.Quiet}
	switch {
	case err == nil:
		return p, nil
	case errors.Is(err, look.ErrNoCluster):
		return p, c.noData()
	case at.State.DataErr != nil:
		return p, cannotGet(err)
	}
	return p, cmp.Or(c.usable(at.State.Data), err)
}

// show returns the picture in the given format.
func (c *ctl) show(p picture, format string) (string, error) {
	old := of017(p.State, p.Leader, p.Report.Problems)
	var out []byte
	var err error
	switch format {
	case "json":
		out, err = json.MarshalIndent(old, "", "\t")
	case "json-v2":
		out, err = json.MarshalIndent(p.Report, "", "  ")
	case "yaml":
		return report.YAML(p.Report)
	case "table":
		if p.Broken == nil {
			return p.Report.Text(c.style()), nil
		}
		fallthrough
	default:
		var b strings.Builder
		old.print(&b, p.State.Data)
		return b.String(), nil
	}
	return string(out) + "\n", err
}
