package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
)

type updateOptions struct {
	file   string
	patch  bool
	noWait bool
	strict bool
}

func newUpdateCommand(e *env) *cobra.Command {
	o := &updateOptions{}
	cmd := &cobra.Command{
		Use:   "update [cluster spec as JSON or YAML]",
		Short: "replace or patch the cluster spec",
		Example: examples(
			`stolonctl update --patch '{"failInterval": "10s"}'`,
			`stolonctl update --patch --dry-run '{"pgParameters": {"max_connections": 300}}'`,
			"stolonctl update --patch 'pgParameters: {work_mem: 16MB}'",
			"stolonctl update --strict --file spec.yaml",
		),
		RunE: e.withStore(1, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.file, "file", "f", "", `file with the cluster spec or patch, "-" for standard input`)
	flags.BoolVarP(&o.patch, "patch", "p", false, "merge the fields into the spec (RFC 7386) instead of replacing it")
	flags.BoolVar(&o.noWait, "no-wait", false,
		"keep changed pgParameters, pgHBA and pgIdent without waiting until PostgreSQL has accepted them")
	flags.BoolVar(&o.strict, "strict", false, "refuse unknown fields, and fail unless PostgreSQL accepts all values")
	flags.BoolVar(&e.forcesSpec, "force", false, forceSpecUsage)
	flags.BoolVar(&e.dryRun, "dry-run", false, specDryRunUsage)
	return cmd
}

func (o *updateOptions) run(e *env, args []string) error {
	input, err := o.readInput(e, args)
	if err != nil {
		return err
	}
	cd, err := e.readDataWithFullSpec()
	if err != nil {
		return err
	}
	updated := cd.Clone()
	notices, err := o.apply(e, updated, input.JSON)
	if err != nil {
		return input.Locate(err)
	}
	warnUnknownFields(e, input.JSON)
	for _, notice := range notices {
		e.announce(notice)
	}
	if e.dryRun {
		previewSpecChange(e, cd, updated.Cluster.Spec)
		return nil
	}

	before, after := cd.Cluster.Spec.Settings(), updated.Cluster.Spec.Settings()
	warnOfSpecChange(e, cd, after)
	if removed := removedParameters(before, after); len(removed) > 0 && !o.patch {
		e.announce("Without --patch, these pgParameters are removed: " + strings.Join(removed, ", ") + ".")
	}
	if after.AutomaticPgRestart {
		e.notef("%s", describeRestarts(e, cd, updated.Cluster.Spec))
	}

	// The input is applied again, because another user may have changed the spec since it was read.
	var change specChange
	var fixesMinimum bool
	err = e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		previous, wasAutomatic := cd.Cluster.Spec, cd.Cluster.Status.AutomaticMinimum
		if _, err := o.apply(e, cd, input.JSON); err != nil {
			return cluster.HistoryEntry{}, err
		}
		change = specChange{clusterUID: cd.Cluster.UID, before: previous, after: cd.Cluster.Spec, wasAutomatic: wasAutomatic}
		fixesMinimum = wasAutomatic && !cd.Cluster.Status.AutomaticMinimum
		return specChangeEntry(previous.Settings(), change.after.Settings()), nil
	})
	if err != nil {
		return err
	}

	if fixesMinimum && change.isEmpty() {
		e.notef("minSynchronousStandbys keeps its value, and no longer follows the number of keepers\n")
	} else {
		reportSpecChange(e, change.before.Settings(), change.after.Settings())
	}
	if change.isEmpty() && !o.noWait {
		if err := o.awaitEarlierUpdate(e, change, input.JSON); err != nil {
			return err
		}
	}
	if o.strict || (!o.noWait && change.concernsPostgres()) {
		return checkRollout(e, change, o.strict)
	}
	if !after.AutomaticPgRestart {
		e.notef("%s", describeRestarts(e, cd, updated.Cluster.Spec))
	}
	return nil
}

// awaitEarlierUpdate is for an input whose values the spec already has. They may be those of another command that is
// about to take them back, so it waits for the keepers' reports, and fails if the values are gone.
func (o *updateOptions) awaitEarlierUpdate(e *env, c specChange, input []byte) error {
	var deadline time.Time
	if awaitRollout(e, c, false).hasObjection {
		deadline = time.Now().Add(rolloutTimeout) // the other command needs a moment to react
	}
	for range pollWithBackoff(context.Background(), rolloutPollInterval, time.Second) {
		cd, err := e.readDataWithFullSpec()
		if err != nil {
			return err
		}
		wanted, _, err := applySpecInput(input, cd.Cluster.Spec, o.patch)
		if err != nil {
			return err
		}
		if gone := cd.Cluster.Spec.Settings().Changes(wanted.Settings()); len(gone) > 0 {
			return fmt.Errorf("another command has meanwhile changed the cluster spec, or restored the previous one, so "+
				"this is not in force: %s; repeat the command", cluster.Printable(strings.Join(gone, ", ")))
		}
		if time.Now().After(deadline) {
			break
		}
	}
	return nil
}

// readInput returns the spec or patch, unless it has a field that is refused.
func (o *updateOptions) readInput(e *env, args []string) (input cluster.SpecInput, _ error) {
	if o.strict && o.noWait {
		return input, errors.New("--strict waits until PostgreSQL has checked the values; omit it or --no-wait")
	}
	input, err := readSpecInput(e, args, o.file)
	if err != nil {
		return input, err
	}

	checkFields := cluster.CheckNearMisses
	if o.strict {
		checkFields = checkKnownFields
	}
	if err := checkFields(input.JSON); err != nil {
		return input, fmt.Errorf("nothing was written: %w", input.Locate(err))
	}
	return input, nil
}

// apply changes the spec in cd as input says. notices name the results that input doesn't show.
func (o *updateOptions) apply(e *env, cd *cluster.ClusterData, input []byte) (notices []string, _ error) {
	next, notices, err := applySpecInput(input, cd.Cluster.Spec, o.patch)
	if err != nil {
		return nil, err
	}
	if cluster.NamesMinimum(input) {
		cd.Cluster.Status.AutomaticMinimum = false
	}
	if leavesMinimumOfZero(input, next) {
		notices = append(notices, "minSynchronousStandbys is still 0, so writes continue while there is no standby. "+
			`To make them wait: stolonctl update --patch '{"minSynchronousStandbys":1}'`)
	}

	err = e.setSpec(cd, next)
	if err != nil && !o.patch && next.InitMode == nil {
		err = fmt.Errorf("%w\nThis would replace the whole cluster spec. To change only these fields, add --patch", err)
	}
	return notices, err
}

// leavesMinimumOfZero reports whether input asks for synchronous replication without a minimum, and next has one of 0.
// Its author probably expects the field's default, which is 1.
func leavesMinimumOfZero(input []byte, next *cluster.Spec) bool {
	given, err := cluster.ParseSpec(input)
	if err != nil || !given.Settings().SynchronousReplication {
		return false
	}
	return given.MinSynchronousStandbys == nil && next.Settings().MinSynchronousStandbys == 0
}
