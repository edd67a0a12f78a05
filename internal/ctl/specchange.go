package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// This file has what init, update, edit and promote share: reading a spec, applying it, and warnings about it. Its
// errors are as in 0.17.

// readSpecInput returns the spec or patch that is the command's argument, or the content of file, as JSON. The file
// "-" is standard input.
func readSpecInput(e *env, args []string, file string) ([]byte, error) {
	text, err := readSpecText(e, args, file)
	if err != nil {
		return nil, err
	}
	input, err := cluster.SpecJSON(text)
	if err != nil {
		return nil, fmt.Errorf("failed to unmarshal cluster spec: %w", err)
	}
	return input, nil
}

func readSpecText(e *env, args []string, file string) ([]byte, error) {
	switch {
	case len(args) == 0 && file == "":
		return nil, errors.New("no cluster spec provided as argument and no file provided (--file/-f option)")
	case len(args) > 0 && file != "":
		return nil, errors.New("only one of cluster spec provided as argument or file must provided (--file/-f option)")
	case len(args) > 0:
		return []byte(args[0]), nil
	case file == "-":
		input, err := io.ReadAll(e.Stdin)
		if err != nil {
			return nil, fmt.Errorf("cannot read from stdin: %w", err)
		}
		return input, nil
	default:
		input, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("cannot read file: %w", err)
		}
		return input, nil
	}
}

// parseSpecInput returns the spec in input or, if patch is set, base with input merged into it.
func parseSpecInput(input []byte, base *cluster.Spec, patch bool) (*cluster.Spec, error) {
	if patch {
		spec, err := base.Patch(input)
		if err != nil {
			return nil, fmt.Errorf("failed to patch cluster spec: %w", err)
		}
		return spec, nil
	}

	spec, err := cluster.ParseSpec(input)
	if err != nil {
		return nil, fmt.Errorf("failed to unmarshal cluster spec: %w", err)
	}
	return spec, nil
}

// setSpec replaces the spec in cd with next, if that is a valid change.
func setSpec(cd *cluster.ClusterData, next *cluster.Spec, now time.Time) error {
	oldParameters := cd.Cluster.Spec.PGParameters
	if err := cmp.Or(cd.UpdateSpec(next, now), conf.CheckNames(next.PGParameters, oldParameters)); err != nil {
		return legacyError("Cannot update cluster spec: " + err.Error())
	}
	return nil
}

// specChangeEntry returns the history's entry for a change of the spec. It is empty if no setting has changed.
func specChangeEntry(before, after cluster.Settings) cluster.HistoryEntry {
	changes := before.Changes(after)
	if len(changes) == 0 {
		return cluster.HistoryEntry{}
	}
	return cluster.HistoryEntry{What: event.SpecChanged, Why: strings.Join(changes, ", ")}
}

// changedParameters returns the pgParameters that are new or have a new value.
func changedParameters(before, after cluster.Settings) map[string]string {
	changed := maps.Clone(after.PGParameters)
	maps.DeleteFunc(changed, func(name, value string) bool {
		old, existed := before.PGParameters[name]
		return existed && old == value
	})
	return changed
}

// ignoredParameters returns the changed pgParameters that stolon doesn't pass on to PostgreSQL.
func ignoredParameters(before, after cluster.Settings) []conf.Warning {
	_, ignored := conf.Parameters(conf.ParametersInput{User: changedParameters(before, after)})
	return ignored
}

func warnIgnoredParameters(e *env, before, after cluster.Settings) {
	for _, ignored := range ignoredParameters(before, after) {
		e.warnf("pgParameters: %s is ignored: %s", ignored.Parameter, ignored.Reason)
	}
}

// warnUnknownFields warns about fields that don't exist, which are usually misspelled.
func warnUnknownFields(e *env, input []byte) {
	for _, field := range cluster.UnknownFields(input) {
		e.warnf("the cluster spec has no field %q; it is ignored; %s", field, fieldHint(field))
	}
}

// fieldHint says what to try instead of a field that doesn't exist.
func fieldHint(path string) string {
	if nearest := cluster.NearestField(path); nearest != "" {
		return "did you mean " + nearest + "?"
	}
	return `"stolonctl spec --explain all" lists all fields`
}

// warnShortFailInterval warns if failInterval is so short that sentinels use a longer one, because a keeper might not
// have had the time to report.
func warnShortFailInterval(e *env, settings cluster.Settings) {
	minimum := 2*settings.SleepInterval.Duration + e.flags.Timeout
	if settings.FailInterval.Duration < minimum {
		e.warnf("failInterval is %s, but %s applies: twice sleepInterval plus the sentinels' --store-timeout "+
			"(assumed to be %s)", settings.FailInterval.Duration, minimum, e.flags.Timeout)
	}
}

// warnBlockedWrites warns if a change makes all writes wait, because the cluster has too few standbys.
func warnBlockedWrites(e *env, cd *cluster.ClusterData, before, after cluster.Settings) {
	unchanged := before.Synchronous() && before.MinSynchronousStandbys == after.MinSynchronousStandbys
	if unchanged || !after.Synchronous() || cd.Master() == nil {
		return
	}

	standbys := cd.CountSynchronousCandidates()
	if standbys < int(after.MinSynchronousStandbys) {
		e.warnf("ALL WRITES WAIT with this change, until there are more standbys: minSynchronousStandbys is %d, and "+
			"the number of healthy standbys that can be synchronous is %d", after.MinSynchronousStandbys, standbys)
	}
}
