package ctl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// plan returns the changes of the cluster spec as text, and the restarts that they require.
// said is PostgreSQL's answer about its parameters: a value that it refuses requires none.
func (c *ctl) plan(cd *cluster.ClusterData, before, next *cluster.Spec, said parametersSaid) string {
	changes := before.Diff(next)
	if len(changes) == 0 {
		return "The cluster spec doesn't change.\n"
	}
	var b strings.Builder
	line := func(colour, sign, path, value string) {
		text := cluster.Printable(sign + " " + path + ": " + value)
		if c.style().Colour {
			text = colour + text + "\x1b[0m"
		}
		b.WriteString(text + "\n")
	}
	for _, d := range changes {
		for _, v := range d.Removed {
			line("\x1b[31m", "-", d.Path, v)
		}
		for _, v := range d.Added {
			line("\x1b[32m", "+", d.Path, v)
		}
	}
	was, set := before.Settings(), next.Settings()
	set.PGParameters = maps.Clone(set.PGParameters)
	for _, name := range said.refused { // what is in force stays
		delete(set.PGParameters, name)
		if value, had := was.PGParameters[name]; had {
			set.PGParameters[name] = value
		}
	}
	names := append(conf.Restarts(was, set), said.restart...)
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > 0 {
		b.WriteString("\n" + restarts(cd, names, set.AutomaticPgRestart))
	}
	return b.String()
}

// restarts says which instances must be restarted for the parameters, and who does it.
func restarts(cd *cluster.ClusterData, names []string, automatic bool) string {
	var standbys []string
	master := ""
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		switch db := cd.DBOf(uid); {
		case db == nil:
		case db.UID == cd.Cluster.Status.Master:
			master = uid
		default:
			standbys = append(standbys, uid)
		}
	}
	all := strings.Join(append(standbys, master), ", ")
	if master == "" {
		all = strings.Join(standbys, ", ")
	}
	if all == "" {
		return "" // no instance exists yet
	}
	text := fmt.Sprintf("PostgreSQL must be restarted for %s on %s.", strings.Join(names, ", "), all)
	if automatic {
		return text + "\nautomaticPgRestart is set, so the keepers restart it, one after the other in this order. The master's clients are disconnected.\n"
	}
	return text + "\nautomaticPgRestart is not set, so the change takes effect when you restart it: stolonctl restart --pending\n"
}

// tellIgnored warns about new pgParameters that stolon doesn't pass on to PostgreSQL.
func (c *ctl) tellIgnored(before, after cluster.Settings) {
	_, ignored := conf.Parameters(conf.ParametersInput{User: newParameters(before, after)})
	for _, w := range ignored {
		fmt.Fprintf(c.stderr, "WARNING: pgParameters: %s is ignored: %s\n", w.Parameter, w.Reason)
	}
}

// newParameters returns the pgParameters that are new or have another value than before.
func newParameters(before, after cluster.Settings) map[string]string {
	changed := maps.Clone(after.PGParameters)
	maps.DeleteFunc(changed, func(name, value string) bool {
		old, had := before.PGParameters[name]
		return had && old == value
	})
	return changed
}
