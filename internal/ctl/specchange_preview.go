package ctl

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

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
	if printSpecDiff(e, cd.Cluster.Spec, next) {
		if text := describeRestarts(e, cd, next); text != "" {
			e.printf("\n%s", text)
		}
	}
	if e.dryRun && (specChange{before: cd.Cluster.Spec, after: next}).concernsPostgres() {
		e.printf("PostgreSQL checks the values in pgParameters, pgHBA and pgIdent only when they are applied.\n")
	}
	warnOfSpecChange(e, cd, next.Settings())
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

// restartsForHints reports whether an instance may have to restart for the wal_log_hints of these settings. Most have
// it on already, although the spec doesn't say so.
func restartsForHints(view cluster.View, settings cluster.Settings) bool {
	for _, db := range view.Data.DBs {
		checkup := view.Keepers[db.Spec.KeeperUID].Checkup
		if checkup == nil || checkup.Settings == nil || conf.HintsNeedRestart(settings, checkup.Settings[conf.WALLogHints]) {
			return true
		}
	}
	return false
}

// describeRestarts says which instances must be restarted if next replaces the spec in cd, in which order, and by whom.
// It returns "" if there are none.
func describeRestarts(e *env, cd *cluster.ClusterData, next *cluster.Spec) string {
	before, after := cd.Cluster.Spec.Settings(), next.Settings()
	var parameters, keepers []string
	for _, uid := range keepersWithDB(cd) {
		if names := conf.Restarts(before.ForKeeper(uid), after.ForKeeper(uid)); len(names) > 0 {
			parameters, keepers = append(parameters, names...), append(keepers, uid)
		}
	}
	parameters = slices.Compact(slices.Sorted(slices.Values(parameters)))
	if len(parameters) == 0 || cd.Master() == nil {
		return ""
	}

	view := cluster.View{Data: cd.Clone()}
	view.Data.Cluster.Spec = next
	if st, err := e.readState(); err == nil { // otherwise the command's next request reports the error
		view.Keepers = st.Keepers
	}
	if !restartsForHints(view, after) {
		parameters = slices.DeleteFunc(parameters, func(name string) bool { return name == conf.WALLogHints })
	}
	if len(parameters) == 0 {
		return ""
	}

	major := cd.Keepers[cd.Master().Spec.KeeperUID].Status.PostgresBinaryVersion.Maj
	restarts := plan.Restarts(view, plan.RestartRequest{
		Keepers: keepers, InPlace: after.AutomaticPgRestart, LowersLimit: conf.LowersLimit(before, after, major),
	})

	order, notes := restarts.Keepers(), ""
	for _, step := range restarts.Steps {
		if step.WritesWait {
			notes += step.Keeper + ": " + describeImpact(step) + "\n"
		}
	}
	for _, skipped := range restarts.Skipped {
		order = append(order, skipped.Keeper)
		notes += skipped.String() + ", so a rolling restart skips it\n"
	}

	text := fmt.Sprintf("PostgreSQL must be restarted for %s on %s.\n",
		strings.Join(parameters, ", "), strings.Join(order, ", "))
	switch {
	case !after.AutomaticPgRestart:
		return text + "automaticPgRestart is not set, so the change takes effect when you restart it: " +
			"stolonctl restart --pending\n" + notes
	case errors.Is(e.checkLeader(), store.ErrOldLeader):
		return text + "automaticPgRestart is set, so the keepers restart it, all at once, because the leading sentinel " +
			"runs 0.17. The master's clients are disconnected.\n"
	}
	return text + "automaticPgRestart is set, so the keepers restart it, one after the other in this order. " +
		"The master's clients are disconnected.\n" + notes
}
