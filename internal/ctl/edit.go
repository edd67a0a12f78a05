package ctl

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
)

func newEditCommand(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "edit",
		SuggestFor: []string{"edit-config"},
		Short:      "change the cluster spec in an editor",
		Example:    examples("stolonctl edit", `EDITOR="code --wait" stolonctl edit --dry-run`),
		RunE:       e.withStore(0, runEdit),
	}
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, yesUsage+" after showing the changes")
	cmd.Flags().BoolVar(&e.forcesSpec, "force", false, forceSpecUsage)
	cmd.Flags().BoolVar(&e.dryRun, "dry-run", false, specDryRunUsage)
	return cmd
}

func runEdit(e *env, _ []string) error {
	cd, err := e.readDataWithFullSpec()
	if err != nil {
		return err
	}
	before := cd.Cluster.Spec
	text, err := before.MarshalEditable()
	if err != nil {
		return err
	}
	file, err := writeDraft(e.flags.ClusterName, text)
	if err != nil {
		return fmt.Errorf("cannot write the file to edit: %w", err)
	}

	next, err := editUntilValid(e, cd, file, text)
	if err != nil {
		return err
	}
	if next == nil {
		e.printf("No changes.\n")
		return os.Remove(file)
	}
	previewSpecChange(e, cd, next)
	if len(before.Diff(next)) == 0 {
		return os.Remove(file)
	}

	var saveErr error
	err = e.runPlan(actionPlan{prompt: promptAlways, apply: func() error {
		saveErr = saveEditedSpec(e, before, next)
		if saveErr != nil {
			return saveErr
		}
		reportSpecChange(e, before.Settings(), next.Settings())
		change := specChange{
			clusterUID: cd.Cluster.UID, before: before, after: next, wasAutomatic: cd.Cluster.Status.AutomaticMinimum,
		}
		if change.concernsPostgres() {
			saveErr = checkRollout(e, change, false)
		}
		return saveErr
	}})
	if saveErr != nil {
		return fmt.Errorf("%w; your text is still in %s", saveErr, file)
	}
	return cmp.Or(err, os.Remove(file))
}

// writeDraft writes the text to a temporary file that no other user can read, because commands in the spec may contain
// passwords.
func writeDraft(clusterName string, text []byte) (file string, err error) {
	f, err := os.CreateTemp("", "stolon-"+strings.ReplaceAll(clusterName, "/", "-")+"-*.json")
	if err != nil {
		return "", err
	}
	_, err = f.Write(append(text, '\n'))
	return f.Name(), errors.Join(err, f.Close())
}

// editUntilValid opens the editor until the file contains a valid spec. It returns nil if the file still has the
// original text.
func editUntilValid(e *env, cd *cluster.ClusterData, file string, original []byte) (*cluster.Spec, error) {
	for {
		if err := e.Edit(file); err != nil {
			return nil, fmt.Errorf("the editor failed, and nothing was written: %w; your text is still in %s", err, file)
		}
		text, err := daemon.ReadSpecFile(file)
		if err != nil {
			return nil, fmt.Errorf("cannot read the edited file: %w", err)
		}
		if bytes.Equal(bytes.TrimSpace(text), original) {
			return nil, nil
		}

		next, err := parseEditedSpec(e, cd, text)
		if err == nil {
			return next, nil
		}
		e.notef("%s: %v\nIf you continue, the editor opens the file again.\n", file, err)
		if ok, err := e.confirm(); err != nil || !ok {
			return nil, fmt.Errorf("nothing was written; your text is still in %s", file)
		}
	}
}

// parseEditedSpec returns the spec in the text if it is a valid change of cd. Unknown fields are an error.
func parseEditedSpec(e *env, cd *cluster.ClusterData, text []byte) (*cluster.Spec, error) {
	input, err := cluster.ParseSpecInput(text)
	if err != nil {
		return nil, err
	}
	next, err := cluster.ParseSpec(input.JSON)
	if err := cmp.Or(err, checkKnownFields(input.JSON)); err != nil {
		return nil, input.Locate(err)
	}
	return next, input.Locate(e.setSpec(cd.Clone(), next))
}

// saveEditedSpec writes next, unless the stored spec is no longer before.
func saveEditedSpec(e *env, before, next *cluster.Spec) error {
	return e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		if len(before.Diff(cd.Cluster.Spec)) > 0 {
			return cluster.HistoryEntry{},
				errors.New("another user has changed the cluster spec in the meantime; nothing was written")
		}
		err := e.setSpec(cd, next)
		return specChangeEntry(before.Settings(), next.Settings()), err
	})
}
