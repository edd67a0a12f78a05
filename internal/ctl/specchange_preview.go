package ctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// parameterTimeout is how long a command waits until the keepers report whether PostgreSQL accepts changed parameters.
// That normally takes a fraction of a second.
const parameterTimeout = 3 * time.Second

// specDryRunUsage describes the flag --dry-run of commands that change the spec.
const specDryRunUsage = "only show the changes and the restarts that they require"

// ANSI escape sequences for the lines of a diff.
const (
	colorRemoved = "\x1b[31m"
	colorAdded   = "\x1b[32m"
	colorReset   = "\x1b[0m"
)

// previewSpecChange prints how next differs from the spec in cd, which restarts that requires, and any warnings.
func previewSpecChange(e *env, cd *cluster.ClusterData, next *cluster.Spec) {
	before, after := cd.Cluster.Spec.Settings(), next.Settings()
	check := checkParameters(e, cd, before, after)

	if printSpecDiff(e, cd.Cluster.Spec, next) {
		if names := parametersNeedingRestart(before, after, check); len(names) > 0 {
			e.printf("\n%s", describeRestarts(cd, names, after.AutomaticPgRestart))
		}
	}

	warnIgnoredParameters(e, before, after)
	warnBlockedWrites(e, cd, before, after)
	for _, warning := range check.warnings {
		e.warnf("%s", cluster.Printable(warning))
	}
}

// printSpecDiff prints the removed and added values, and reports whether there are any.
func printSpecDiff(e *env, before, after *cluster.Spec) bool {
	changes := before.Diff(after)
	if len(changes) == 0 {
		e.printf("The cluster spec doesn't change.\n")
		return false
	}

	printLines := func(color, sign, path string, values []string) {
		for _, value := range values {
			line := cluster.Printable(sign + " " + path + ": " + value)
			if e.style().Color {
				line = color + line + colorReset
			}
			e.printf("%s\n", line)
		}
	}
	for _, change := range changes {
		printLines(colorRemoved, "-", change.Path, change.Removed)
		printLines(colorAdded, "+", change.Path, change.Added)
	}
	return true
}

// parametersNeedingRestart returns the sorted names of the changed parameters that require a restart. A value that
// PostgreSQL rejects requires none, because the old one stays in effect.
func parametersNeedingRestart(before, after cluster.Settings, check parameterCheck) []string {
	after.PGParameters = maps.Clone(after.PGParameters)
	for _, name := range check.rejected {
		delete(after.PGParameters, name)
		if value, ok := before.PGParameters[name]; ok {
			after.PGParameters[name] = value
		}
	}
	names := append(conf.Restarts(before, after), check.needsRestart...)
	slices.Sort(names)
	return slices.Compact(names)
}

// describeRestarts says which instances must be restarted for the parameters, and by whom.
func describeRestarts(cd *cluster.ClusterData, parameters []string, automatic bool) string {
	var standbys, master []string
	for _, uid := range keepersWithDB(cd) {
		if cd.DBOf(uid) == cd.Master() {
			master = append(master, uid)
		} else {
			standbys = append(standbys, uid)
		}
	}
	order := slices.Concat(standbys, master)
	if len(order) == 0 {
		return "" // no instance exists yet
	}

	text := fmt.Sprintf("PostgreSQL must be restarted for %s on %s.\n",
		strings.Join(parameters, ", "), strings.Join(order, ", "))
	if automatic {
		return text + "automaticPgRestart is set, so the keepers restart it, one after the other in this order. " +
			"The master's clients are disconnected.\n"
	}
	return text + "automaticPgRestart is not set, so the change takes effect when you restart it: " +
		"stolonctl restart --pending\n"
}

// parameterCheck summarizes the keepers' results of a cluster.OpCheckParameters.
type parameterCheck struct {
	needsRestart []string // parameters that require a restart
	rejected     []string // parameters that PostgreSQL rejects on all keepers
	warnings     []string // about rejected parameters, and keepers that could not check them
}

// notCheckedPrefix begins the warning that a check has failed.
const notCheckedPrefix = "PostgreSQL was not asked about the parameters: "

// checkParameters has the PostgreSQL of each keeper validate the pgParameters that change.
func checkParameters(e *env, cd *cluster.ClusterData, before, after cluster.Settings) parameterCheck {
	op := e.newOperation(cluster.OpCheckParameters, cluster.OperationTarget{})
	op.Args.SetParameters = changedParameters(before, after)
	for _, ignored := range ignoredParameters(before, after) {
		delete(op.Args.SetParameters, ignored.Parameter)
	}
	for _, name := range cluster.SortedKeys(before.PGParameters) {
		if _, kept := after.PGParameters[name]; !kept {
			op.Args.RemovedParameters = append(op.Args.RemovedParameters, name)
		}
	}
	if len(op.Args.SetParameters) == 0 && len(op.Args.RemovedParameters) == 0 {
		return parameterCheck{}
	}

	results, err := collectParameterResults(e, op, keepersWithDB(cd))
	check := summarizeParameterResults(results)
	if err != nil {
		check.warnings = slices.Insert(check.warnings, 0, notCheckedPrefix+err.Error())
	}
	return check
}

// collectParameterResults executes op and returns a result for each of the keepers, which is a failure if the keeper
// can't answer or hasn't in time. With an error, some results are missing.
func collectParameterResults(e *env, op cluster.Operation, keepers []string) (map[string]cluster.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), parameterTimeout)
	defer cancel()
	st, err := e.store.State(ctx)
	if err != nil {
		return nil, err
	}

	results := map[string]cluster.Result{}
	fail := func(uid, reason string) {
		results[uid] = cluster.Result{State: cluster.OperationFailed, Reason: reason}
	}
	var awaited []string
	for _, uid := range keepers {
		switch info, running := st.Keepers[uid]; {
		case !running || info.Stopping:
			fail(uid, "its keeper is not running")
		case !supports(info, op.Kind):
			fail(uid, "its keeper runs a version that doesn't support this")
		default:
			awaited = append(awaited, uid)
		}
	}
	if len(awaited) == 0 {
		return results, nil
	}

	late := fmt.Errorf("its keeper has not answered within %s", parameterTimeout)
	_, err = e.executeContext(ctx, execution{
		op:         op,
		timeout:    parameterTimeout,
		timeoutErr: late,
		done: func(p store.Progress) bool {
			awaited = slices.DeleteFunc(awaited, func(uid string) bool {
				result, ok := p.Keepers[uid].Results.Of(op)
				if ok {
					results[uid] = result
				}
				return ok
			})
			return len(awaited) == 0
		},
	})
	if timedOut := ctx.Err() != nil || errors.Is(err, late); err != nil && !timedOut {
		return results, err
	}
	for _, uid := range awaited {
		fail(uid, late.Error())
	}
	return results, nil
}

// summarizeParameterResults merges equal results of several keepers.
func summarizeParameterResults(results map[string]cluster.Result) parameterCheck {
	var check parameterCheck
	keepersByWarning := map[string][]string{}
	rejections := map[string]int{}
	for _, uid := range cluster.SortedKeys(results) {
		result := results[uid]
		check.needsRestart = append(check.needsRestart, result.Parameters.NeedsRestart...)
		for name, reason := range result.Parameters.Rejected {
			rejections[name]++
			warning := "pgParameters: PostgreSQL refuses " + name + ": " + reason
			keepersByWarning[warning] = append(keepersByWarning[warning], uid)
		}
		if result.State == cluster.OperationFailed {
			warning := notCheckedPrefix + result.Reason
			keepersByWarning[warning] = append(keepersByWarning[warning], uid)
		}
	}

	for name, count := range rejections {
		if count == len(results) {
			check.rejected = append(check.rejected, name)
		}
	}
	for _, warning := range cluster.SortedKeys(keepersByWarning) {
		if keepers := keepersByWarning[warning]; len(keepers) < len(results) {
			warning += " (" + strings.Join(keepers, ", ") + ")"
		}
		check.warnings = append(check.warnings, warning)
	}
	return check
}
