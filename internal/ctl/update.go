package ctl

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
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
}

func newUpdateCommand(e *env) *cobra.Command {
	o := &updateOptions{}
	cmd := &cobra.Command{
		Use:   "update [cluster spec as JSON or YAML]",
		Short: "replace or patch the cluster spec",
		Example: examples(
			`stolonctl update --patch '{"failInterval": "10s"}'`,
			`stolonctl update --patch --dry-run '{"pgParameters": {"max_connections": "300"}}'`,
			"stolonctl update --patch 'pgParameters: {work_mem: 16MB}'",
			"stolonctl update --file spec.yaml",
		),
		RunE: e.withStore(1, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.file, "file", "f", "", `file with the cluster spec or patch, "-" for standard input`)
	flags.BoolVarP(&o.patch, "patch", "p", false, "merge the fields into the spec (RFC 7386) instead of replacing it")
	flags.BoolVar(&o.noWait, "no-wait", false,
		"do not wait until PostgreSQL has accepted changed pgParameters, pgHBA and pgIdent")
	flags.BoolVar(&e.dryRun, "dry-run", false, specDryRunUsage)
	return cmd
}

func (o *updateOptions) run(e *env, args []string) error {
	input, err := readSpecInput(e, args, o.file)
	if err != nil {
		return err
	}
	cd, err := e.readDataWithFullSpec()
	if err != nil {
		return err
	}
	updated := cd.Clone()
	if err := o.apply(e, updated, input); err != nil {
		return err
	}
	warnUnknownFields(e, input)
	if e.dryRun {
		previewSpecChange(e, cd, updated.Cluster.Spec)
		return nil
	}

	before, after := cd.Cluster.Spec.Settings(), updated.Cluster.Spec.Settings()
	warnOfSpecChange(e, cd, after)
	if removed := removedParameters(before, after); len(removed) > 0 && !o.patch {
		e.announce("Without --patch, these pgParameters are removed: " + strings.Join(removed, ", ") + ".")
	}
	if names := conf.Restarts(before, after); len(names) > 0 && after.AutomaticPgRestart {
		e.notef("%s", describeRestarts(cd, names, true))
	}

	// The input is applied again, because another user may have changed the spec since it was read.
	err = e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		before = cd.Cluster.Spec.Settings()
		if err := o.apply(e, cd, input); err != nil {
			return cluster.HistoryEntry{}, err
		}
		after = cd.Cluster.Spec.Settings()
		return specChangeEntry(before, after), nil
	})
	if err != nil {
		return err
	}

	reportSpecChange(e, before, after)
	if !o.noWait && !hasPostgresConfig(before, after.PGParameters, after.PGHBA, after.PGIdent) {
		awaitRollout(e, after)
	} else if names := conf.Restarts(before, after); len(names) > 0 && !after.AutomaticPgRestart {
		e.notef("%s", describeRestarts(cd, names, false))
	}
	return nil
}

// apply changes the spec in cd as input says.
func (o *updateOptions) apply(e *env, cd *cluster.ClusterData, input []byte) error {
	next, err := parseSpecInput(input, cd.Cluster.Spec, o.patch)
	if err != nil {
		return err
	}
	return setSpec(cd, next, e.Now())
}

// hasPostgresConfig reports whether settings has exactly these pgParameters, pgHBA and pgIdent.
func hasPostgresConfig(settings cluster.Settings, parameters map[string]string, hba, ident []string) bool {
	sameIdent := (settings.PGIdent == nil) == (ident == nil) && slices.Equal(settings.PGIdent, ident)
	return maps.Equal(settings.PGParameters, parameters) && slices.Equal(settings.PGHBA, hba) && sameIdent
}

// awaitRollout waits until the keepers have applied the settings, and prints what PostgreSQL rejects or
// applies only after a restart. It prints nothing if that isn't known within rolloutTimeout.
func awaitRollout(e *env, settings cluster.Settings) {
	ctx, cancel := context.WithTimeout(context.Background(), rolloutTimeout)
	defer cancel()

	for range poll(ctx, rolloutPollInterval) {
		st, err := e.store.State(ctx)
		if err != nil || st.Data == nil {
			return
		}
		if r := rolloutOf(st, settings); !r.pending || len(r.problems) > 0 {
			reportRollout(e, r, settings)
			return
		}
	}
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
	pending      bool     // some keepers have not applied the settings yet
	problems     []string // about settings that PostgreSQL has rejected
	needsRestart []string // keepers whose PostgreSQL must be restarted
}

func rolloutOf(st *store.State, settings cluster.Settings) rollout {
	var r rollout
	for _, uid := range cluster.SortedKeys(st.Keepers) {
		info, db := st.Keepers[uid], st.Data.DBOf(uid)
		if db == nil || !db.Status.Healthy || info.Protocol.IsLegacy() {
			continue // the keeper has no DB, is down, or runs 0.17, which doesn't report rejected settings
		}

		postgres := info.PostgresState
		applied := postgres != nil && postgres.UID == db.UID && postgres.Generation == db.Generation
		if !applied || !hasPostgresConfig(settings, db.Spec.PGParameters, db.Spec.PGHBA, db.Spec.PGIdent) {
			r.pending = true
			continue
		}
		if postgres.RestartDue {
			r.needsRestart = append(r.needsRestart, uid)
		}
		for _, problem := range info.Problems {
			if problem.Code == event.RefusedSetting && !slices.Contains(r.problems, problem.String()) {
				r.problems = append(r.problems, problem.String())
			}
		}
	}
	return r
}
