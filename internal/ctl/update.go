package ctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

const (
	// rolloutTimeout is how long a command waits until the keepers report whether PostgreSQL accepts a change. The keepers
	// normally need a fraction of a second.
	rolloutTimeout = 3 * time.Second
	// rolloutPollInterval is how often the command reads the keepers' reports meanwhile.
	rolloutPollInterval = 50 * time.Millisecond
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
		"do not wait until PostgreSQL has accepted changed pgParameters, pgHBA and pgIdent")
	flags.BoolVar(&o.strict, "strict", false, "refuse unknown fields, and fail if PostgreSQL rejects a value")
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
	err = e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		before = cd.Cluster.Spec.Settings()
		if _, err := o.apply(e, cd, input.JSON); err != nil {
			return cluster.HistoryEntry{}, err
		}
		after = cd.Cluster.Spec.Settings()
		return specChangeEntry(before, after), nil
	})
	if err != nil {
		return err
	}

	reportSpecChange(e, before, after)
	if o.strict {
		return verifyRollout(e, before, after)
	}
	if !o.noWait && !hasPostgresConfig(before, after.PGParameters, after.PGHBA, after.PGIdent) {
		awaitRollout(e, after, false)
	} else if !after.AutomaticPgRestart {
		e.notef("%s", describeRestarts(e, cd, updated.Cluster.Spec))
	}
	return nil
}

// readInput returns the spec or patch, after the checks that --strict makes before it writes.
func (o *updateOptions) readInput(e *env, args []string) (input cluster.SpecInput, _ error) {
	if o.strict && o.noWait {
		return input, errors.New("--strict waits until PostgreSQL has checked the values; omit it or --no-wait")
	}
	input, err := readSpecInput(e, args, o.file)
	if err != nil || !o.strict {
		return input, err
	}
	if err := checkKnownFields(input.JSON); err != nil {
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
	if leavesMinimumOfZero(input, next) {
		notices = append(notices, "minSynchronousStandbys stays 0, so writes continue while there is no standby. "+
			`To make them wait: stolonctl update --patch '{"minSynchronousStandbys":1}'`)
	}

	err = setSpec(cd, next, e.Now())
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

// hasPostgresConfig reports whether settings has exactly these pgParameters, pgHBA and pgIdent.
func hasPostgresConfig(settings cluster.Settings, parameters map[string]string, hba, ident []string) bool {
	sameIdent := (settings.PGIdent == nil) == (ident == nil) && slices.Equal(settings.PGIdent, ident)
	return maps.Equal(settings.PGParameters, parameters) && slices.Equal(settings.PGHBA, hba) && sameIdent
}

// strictRolloutTimeout replaces rolloutTimeout with --strict. It exceeds failInterval, after which a keeper that has
// just failed is no longer waited for.
func strictRolloutTimeout(settings cluster.Settings) time.Duration {
	return max(time.Minute, 3*settings.FailInterval.Duration)
}

// awaitRollout waits until the keepers have applied the settings, and prints what PostgreSQL rejects or applies only
// after a restart. If that isn't known in time, it prints nothing and returns false. If strict is true, it waits
// longer, and for at least one keeper.
func awaitRollout(e *env, settings cluster.Settings, strict bool) (_ rollout, known bool) {
	timeout := rolloutTimeout
	if strict {
		timeout = strictRolloutTimeout(settings)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	for range pollWithBackoff(ctx, rolloutPollInterval, time.Second) {
		st, err := e.store.State(ctx)
		if err != nil || st.Data == nil {
			continue
		}
		r := rolloutOf(st, settings)
		if isComplete := !r.pending && (r.applied > 0 || !strict); isComplete || len(r.problems) > 0 {
			reportRollout(e, r, settings)
			return r, true
		}
	}
	return rollout{}, false
}

// verifyRollout waits until the healthy keepers have applied the settings, and returns an error unless PostgreSQL has
// accepted all of them. It does so even if nothing has changed, so that a failed command fails again when repeated.
func verifyRollout(e *env, before, after cluster.Settings) error {
	outcome := "the cluster spec has changed"
	if len(before.Changes(after)) == 0 {
		outcome = "the cluster spec already had these settings"
	}

	switch r, known := awaitRollout(e, after, true); {
	case !known:
		return &exitError{code: exitUnknown, err: fmt.Errorf("%s, but the keepers have not reported within %s whether "+
			`PostgreSQL accepts the values; see "stolonctl status", and repeat the command`,
			outcome, strictRolloutTimeout(after))}
	case len(r.problems) > 0:
		return fmt.Errorf(`%s, but PostgreSQL rejects a value in it; correct that with "stolonctl update --patch"`, outcome)
	}
	return nil
}

// reportRollout prints the settings that PostgreSQL has rejected, and the restarts that the operator must request.
func reportRollout(e *env, r rollout, settings cluster.Settings) {
	for _, problem := range r.problems {
		e.warnf("%s", cluster.Printable(problem))
	}
	if len(r.needsRestart) > 0 && !settings.AutomaticPgRestart {
		e.notef("PostgreSQL must be restarted on %s to apply this; run \"stolonctl restart --pending\"\n",
			strings.Join(r.needsRestart, ", "))
	}
}

// rollout is what the keepers have reported about new settings.
type rollout struct {
	applied      int      // the number of keepers that have applied the settings
	pending      bool     // some keepers have not applied the settings yet
	problems     []string // about settings that PostgreSQL has rejected
	needsRestart []string // keepers whose PostgreSQL must be restarted, in that order
}

func rolloutOf(st *store.State, settings cluster.Settings) rollout {
	r := rollout{needsRestart: plan.Restarts(st.View, plan.RestartRequest{Pending: true}).Keepers()}
	for _, uid := range cluster.SortedKeys(st.Keepers) {
		info, db := st.Keepers[uid], st.Data.DBOf(uid)
		if db == nil || !db.Status.Healthy || !info.Protocol.IsExtended() {
			continue // the keeper has no DB, is down, or runs 0.17, which doesn't report rejected settings
		}

		report := info.ReportAbout(db)
		applied := report != nil && report.Generation == db.Generation
		if !applied || !hasPostgresConfig(settings, db.Spec.PGParameters, db.Spec.PGHBA, db.Spec.PGIdent) {
			r.pending = true
			continue
		}
		r.applied++
		for _, problem := range info.Problems {
			if problem.Code == event.RefusedSetting && !slices.Contains(r.problems, problem.String()) {
				r.problems = append(r.problems, problem.String())
			}
		}
	}
	return r
}
