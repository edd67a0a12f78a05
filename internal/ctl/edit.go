package ctl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func (c *ctl) edit() *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use:   "edit",
		Short: "change the cluster spec in an editor",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			cd, err := c.readSpec(st)
			if err != nil {
				return err
			}
			before := cd.Cluster.Spec
			text, err := before.MarshalEditable()
			if err != nil {
				return err
			}
			file, err := draft(c.ClusterName, text)
			if err != nil {
				return fmt.Errorf("cannot write the file to edit: %w", err)
			}
			next, err := c.editUntilValid(cd, file, text)
			if next == nil || err != nil {
				return err
			}
			c.tellPlan(st, cd, before, next)
			if dryRun || len(before.Diff(next)) == 0 {
				return os.Remove(file)
			}
			if !yes {
				if ok, err := c.confirm(); err != nil || !ok {
					return cmp.Or(err, os.Remove(file))
				}
			}
			if err := c.putSpec(st, before, next); err != nil {
				return fmt.Errorf("%w; your text is still in %s", err, file)
			}
			return os.Remove(file)
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation after showing the changes")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show the changes and the restarts that they require")
	return cmd
}

// readSpec reads the cluster data, and restores the fields of the spec that a program of 0.17 has
// removed.
func (c *ctl) readSpec(st *store.Client) (*cluster.ClusterData, error) {
	cd, _, err := c.read(st)
	if err == nil {
		err = c.usable(cd)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.request()
	defer cancel()
	kept, err := st.NewFieldsRecord().Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot get cluster data: %w", err)
	}
	cd.Cluster.RestoreNewFields(kept.Value) // a leading sentinel of this version does the same
	return cd, nil
}

// draft writes the text to a file that no other user may read, because commands in it may contain
// passwords.
func draft(name string, text []byte) (file string, err error) {
	f, err := os.CreateTemp("", "stolon-"+strings.ReplaceAll(name, "/", "-")+"-*.json")
	if err != nil {
		return "", err
	}
	_, err = f.Write(append(text, '\n'))
	return f.Name(), errors.Join(err, f.Close())
}

// editUntilValid opens the editor until the file contains a valid spec. It returns nil if the
// user has changed nothing.
func (c *ctl) editUntilValid(cd *cluster.ClusterData, file string, before []byte) (*cluster.Spec, error) {
	for {
		if err := c.editor(file); err != nil {
			return nil, fmt.Errorf("the editor failed, and nothing was written: %w; your text is still in %s", err, file)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("cannot read what was edited: %w", err)
		}
		if bytes.Equal(bytes.TrimSpace(text), before) {
			fmt.Fprintln(c.stdout, "No changes.")
			return nil, os.Remove(file)
		}
		next, err := c.checkSpec(cd, text)
		if err == nil {
			return next, nil
		}
		fmt.Fprintf(c.stderr, "%s: %v\nIf you continue, the editor opens the file again.\n", file, err)
		ok, answer := c.confirm()
		if answer != nil || !ok {
			return nil, fmt.Errorf("nothing was written; your text is still in %s", file)
		}
	}
}

// checkSpec returns the spec in the text, or an error with the line.
func (c *ctl) checkSpec(cd *cluster.ClusterData, text []byte) (*cluster.Spec, error) {
	next, err := cluster.ParseSpec(text)
	if unknown := cluster.UnknownFields(text); err == nil && len(unknown) > 0 {
		err = fmt.Errorf("unknown field %s; \"stolonctl spec --explain all\" lists all fields", unknown[0])
	}
	if err == nil {
		err = c.updateSpec(cd.Clone(), next)
	}
	if n := lineOf(text, err); n > 0 {
		err = fmt.Errorf("line %d: %w", n, err)
	}
	return next, err
}

// lineOf returns the line that an error is about, counted from 1, or 0 if unknown.
func lineOf(text []byte, err error) int {
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		return 1 + bytes.Count(text[:min(int(syntax.Offset), len(text))], []byte("\n"))
	}
	if err == nil {
		return 0
	}
	// Other errors name the field, so look for its key.
	for i, line := range bytes.Split(text, []byte("\n")) {
		_, key, quoted := strings.Cut(string(line), `"`)
		key, _, ended := strings.Cut(key, `"`)
		if quoted && ended && key != "" && mentions(err.Error(), key) {
			return i + 1
		}
	}
	return 0
}

// mentions reports whether the text contains the word.
func mentions(text, word string) bool {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(` .:,;"'`, r) })
	return slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, word) })
}

// putSpec writes the spec, unless it has changed in the store since before was read.
func (c *ctl) putSpec(st *store.Client, before, next *cluster.Spec) error {
	return c.change(st, func(cd *cluster.ClusterData) error {
		if len(before.Diff(cd.Cluster.Spec)) > 0 {
			return errors.New("another user has changed the cluster spec in the meantime; nothing was written")
		}
		return c.updateSpec(cd, next)
	}, func() cluster.HistoryEntry { return specChanged(before.Settings(), next.Settings()) })
}

// specChanged returns the history's entry for a changed spec. If nothing has changed, the entry
// is empty, and is not written.
func specChanged(before, after cluster.Settings) cluster.HistoryEntry {
	changes := before.Changes(after)
	if len(changes) == 0 {
		return cluster.HistoryEntry{} // only unknown fields or unchanged values were given
	}
	return cluster.HistoryEntry{What: event.SpecChanged, Why: strings.Join(changes, ", ")}
}

// openEditor opens the file in the user's editor and waits until that has ended.
func openEditor(getenv func(string) string, file string) error {
	editor := cmp.Or(getenv("VISUAL"), getenv("EDITOR"), "vi")
	cmd := exec.Command("sh", "-c", editor+` "$1"`, editor, file) // it may have arguments
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}
