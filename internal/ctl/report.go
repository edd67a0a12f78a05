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
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/log"
	"stolon/internal/status"
)

// bundleWidth is the width of the text files in a bundle.
const bundleWidth = 120

type reportOptions struct {
	output string
}

func newReportCommand(e *env) *cobra.Command {
	o := &reportOptions{}
	cmd := &cobra.Command{
		Use:     "report",
		Short:   "write an archive for a bug report, without secrets",
		Example: examples("stolonctl report", "stolonctl report --output - | tar -tz"),
		RunE:    e.withStore(0, o.run),
	}
	cmd.Flags().StringVarP(&o.output, "output", "o", "",
		`file to write, "-" for standard output (default stolon-report-CLUSTER-TIME.tar.gz)`)
	return cmd
}

func (o *reportOptions) run(e *env, _ []string) error {
	dir := outputName("stolon-report", e.flags.ClusterName, e.Now())
	write := func(w io.Writer) error {
		b, err := collectBundle(e)
		if err != nil {
			return err
		}
		archive, err := b.archive(dir, e.Now())
		if err == nil {
			_, err = w.Write(archive)
		}
		if err != nil {
			return fmt.Errorf("cannot write the report: %w", err)
		}
		return nil
	}
	if o.output == "-" {
		return write(e.Stdout)
	}

	name := cmp.Or(o.output, dir+".tar.gz")
	if err := createOutputFile("report", name, write); err != nil {
		return err
	}
	e.printf("%s\nIt contains no commands, passwords or connection strings, but names, addresses and other settings. "+
		"Check it before you send it.\nIt contains no logs: add those of the daemons and of PostgreSQL.\n", name)
	return nil
}

// A bundle holds the files of a report. Its redactor removes from each file the secrets that it has seen so far.
type bundle struct {
	redactor log.Redactor
	files    []bundleFile
}

type bundleFile struct {
	name    string
	content string
}

// collectBundle collects the files. It fails only if the store is unreachable or empty.
func collectBundle(e *env) (*bundle, error) {
	ctx, cancel := e.requestContext()
	defer cancel()
	st, err := e.store.State(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot read the store: %w", err)
	}
	if st.Newest == 0 {
		return nil, e.noDataError()
	}

	b := &bundle{}
	b.addStore(e.store.Dump(st)) // first, so that the redactor knows all secrets
	b.addText("history.txt", status.RenderHistory(st.History(), 0, time.UTC, status.Style{Width: bundleWidth}), nil)
	b.add("stolonctl.version", daemon.Version()+"\n", nil)
	b.addDiagnosis(e)
	return b, nil
}

// add adds a file without redaction or, if err is not nil, a file that says why it is missing.
func (b *bundle) add(name, content string, err error) {
	if err != nil {
		name, content = name+".missing", err.Error()+"\n"
	}
	b.files = append(b.files, bundleFile{name, content})
}

func (b *bundle) addText(name, text string, err error) {
	b.add(name, b.redactor.Text(text), err)
}

func (b *bundle) addJSON(name string, document []byte, err error) {
	b.add(name, string(b.redactor.JSON(document))+"\n", err)
}

func (b *bundle) addStore(values map[string][]byte) {
	redacted := map[string]json.RawMessage{}
	for range 2 { // a value may quote a secret that only a later one defines
		for _, key := range cluster.SortedKeys(values) {
			redacted[key] = b.redactor.JSON(values[key])
		}
	}
	document, err := json.MarshalIndent(redacted, "", "  ")
	b.add("store.json", string(document)+"\n", err)
}

// addDiagnosis adds the output of status and doctor.
func (b *bundle) addDiagnosis(e *env) {
	facts, err := collectFacts(e)
	if err != nil {
		b.add("status.txt", "", errors.New(b.redactor.Text(err.Error())))
		return
	}
	style := status.Style{Width: bundleWidth}

	b.addText("status.txt", status.RenderStatus(facts.Status, style), nil)
	document, err := json.MarshalIndent(facts.Status, "", "  ")
	b.addJSON("status.json", document, err)
	b.addText("doctor.txt", status.RenderFindings(e.flags.ClusterName, status.Examine(facts), style), nil)
	document, err = json.MarshalIndent(facts.Store, "", "  ")
	b.addJSON("store-members.json", document, err)
	document, err = facts.Data.Cluster.Spec.MarshalSettings()
	b.addJSON("spec-with-defaults.json", document, err)
}

// archive returns the files as a compressed tar archive, in the directory dir.
func (b *bundle) archive(dir string, now time.Time) ([]byte, error) {
	var out bytes.Buffer
	compressor := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressor)
	for _, f := range b.files {
		header := &tar.Header{Name: dir + "/" + f.name, Mode: 0o600, Size: int64(len(f.content)), ModTime: now}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := io.WriteString(archive, f.content); err != nil {
			return nil, err
		}
	}
	if err := archive.Close(); err != nil {
		return nil, err
	}
	if err := compressor.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
