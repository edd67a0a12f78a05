package ctl

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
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
	before, after := cd.Cluster.Spec.Settings(), next.Settings()

	if printSpecDiff(e, cd.Cluster.Spec, next) {
		if names := conf.Restarts(before, after); len(names) > 0 {
			e.printf("\n%s", describeRestarts(cd, names, after.AutomaticPgRestart))
		}
	}
	if e.dryRun && !hasPostgresConfig(before, after.PGParameters, after.PGHBA, after.PGIdent) {
		e.printf("PostgreSQL checks the values in pgParameters, pgHBA and pgIdent only when they are applied.\n")
	}
	warnOfSpecChange(e, cd, after)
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
