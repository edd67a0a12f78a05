package ctl

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/doctor"
	"stolon/internal/redact"
	"stolon/internal/report"
	"stolon/internal/store"
	"stolon/internal/version"
)

func (c *ctl) report() *cobra.Command {
	var output, httpConfigFile string
	cmd := &cobra.Command{
		Use:   "report",
		Short: "write an archive for a bug report, without secrets",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			client, err := newDaemonClient(httpConfigFile)
			if err != nil {
				return fmt.Errorf("invalid --http-config-file %s (see doc/metrics.md): %w", httpConfigFile, err)
			}
			title := c.fileName("stolon-report", c.now())
			name := cmp.Or(output, title+".tar.gz")
			if output == "-" {
				return c.writeReport(st, client, title, c.stdout)
			}
			if err := createFile("report", name, func(w io.Writer) error { return c.writeReport(st, client, title, w) }); err != nil {
				return err
			}
			fmt.Fprintf(c.stdout, "%s\nIt contains no commands, passwords or connection strings, but names, addresses, other settings and log lines of stolon. Check it before you send it.\nPostgreSQL's log isn't in it. It is in the output of the keepers, or where log_directory says.\n", name)
			return nil
		}),
	}
	cmd.Flags().StringVarP(&output, "output", "o", "", `file to write, "-" for standard output (default stolon-report-CLUSTER-TIME.tar.gz)`)
	cmd.Flags().StringVar(&httpConfigFile, "http-config-file", "",
		"file with the TLS settings and credentials for daemons that have a --web-config-file, in promtool's format")
	return cmd
}

// fileName returns a file name for this cluster and time, without the extension.
func (c *ctl) fileName(what string, at time.Time) string {
	return what + "-" + strings.ReplaceAll(c.ClusterName, "/", "-") + "-" + at.UTC().Format("20060102T150405Z")
}

// createFile creates a new file that only its owner may read. If write fails, it removes the
// file.
func createFile(what, name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("cannot write the %s: %w; --output names another file", what, err)
	}
	if err := errors.Join(write(f), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

// writeReport writes the archive to to. All files are in a directory named title.
func (c *ctl) writeReport(st *store.Client, client *daemonClient, title string, to io.Writer) error {
	b, err := c.gather(st, client)
	if err != nil {
		return err
	}
	archive, err := b.pack(title, c.now())
	if err == nil {
		_, err = to.Write(archive)
	}
	if err != nil {
		return fmt.Errorf("cannot write the report: %w", err)
	}
	return nil
}

// bundle has the files of a report.
type bundle struct{ files []file }

type file struct {
	name string
	text []byte
}

// add adds a file, or if err is not nil, a file that says why it is missing.
func (b *bundle) add(name, text string, err error) {
	if err != nil {
		name, text = name+".missing", err.Error()+"\n"
	}
	b.files = append(b.files, file{name, []byte(text)})
}

// gather collects the files. It fails only if the store doesn't answer.
func (c *ctl) gather(st *store.Client, client *daemonClient) (*bundle, error) {
	ctx, cancel := c.request()
	defer cancel()
	snap, err := st.List(ctx, st.Base())
	if err != nil {
		return nil, fmt.Errorf("cannot read the store: %w", err)
	}
	if len(snap.KVs) == 0 {
		return nil, c.noData()
	}
	var scrub redact.Redactor
	content := map[string]json.RawMessage{}
	for range 2 { // a key may quote a secret of a later one
		for _, kv := range snap.KVs {
			content[strings.TrimPrefix(kv.Key, st.Base())] = scrub.JSON(kv.Value)
		}
	}
	// They are optional, and not every store lists them.
	if decisions, err := st.Decisions(ctx); err == nil && len(decisions) > 0 {
		content["ext/"+cluster.ExtDecisions] = scrub.JSON(store.Encode(decisions))
	}
	b := &bundle{}
	all, err := json.MarshalIndent(content, "", "  ")
	b.add("store.json", string(all)+"\n", err)

	plain := report.Style{Width: 120}
	state := st.Decode(snap)
	b.add("history.txt", scrub.Text(report.History(state.History(), 0, time.UTC, plain)), nil)
	b.add("stolonctl.version", version.String()+"\n", nil)
	daemons := servers(state)
	for _, page := range []string{"metrics", "logs"} {
		for i, a := range client.fetchAll(daemons, page) {
			b.add(page+"/"+daemons[i].name()+".txt", scrub.Text(a.text), a.err)
		}
	}
	facts, err := c.facts(st)
	if err != nil {
		b.add("status.txt", "", errors.New(scrub.Text(err.Error())))
		return b, nil
	}
	status, err := json.MarshalIndent(facts.Report, "", "  ")
	b.add("status.txt", scrub.Text(facts.Report.Text(plain)), nil)
	b.add("status.json", string(scrub.JSON(status))+"\n", err)
	b.add("doctor.txt", scrub.Text(doctor.Text(c.ClusterName, doctor.Examine(facts), plain)), nil)
	members, err := json.MarshalIndent(facts.Store, "", "  ")
	b.add("store-members.json", string(scrub.JSON(members))+"\n", err)
	spec, err := facts.Data.Cluster.Spec.MarshalSettings()
	b.add("spec-with-defaults.json", string(scrub.JSON(spec))+"\n", err)
	return b, nil
}

// pack returns the files as a compressed tar archive, in the directory dir.
func (b *bundle) pack(dir string, now time.Time) ([]byte, error) {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	t := tar.NewWriter(z)
	for _, f := range b.files {
		if err := t.WriteHeader(&tar.Header{Name: dir + "/" + f.name, Mode: 0o600, Size: int64(len(f.text)), ModTime: now}); err != nil {
			return nil, err
		}
		if _, err := t.Write(f.text); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(t.Close(), z.Close()); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
