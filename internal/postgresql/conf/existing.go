package conf

import (
	"maps"
	"slices"
	"strings"
)

// notTaken are parameters that users may set, but that a cluster doesn't take
// over from the data that it is made of, and why.
var notTaken = map[string]string{
	"restore_command":            "it may lead to the archive of another cluster, whose timelines standbys would follow",
	"recovery_min_apply_delay":   "it would delay every standby",
	"synchronized_standby_slots": "it names slots of the standbys of before",
	"ident_file":                 "its lines are in pg_ident.conf in the data directory now",
	"external_pid_file":          "it was for what started PostgreSQL before",
	"stats_temp_directory":       "what started PostgreSQL before made that directory",
}

// Existing splits the parameters that existing data was configured with into
// those that its new cluster takes over and those that it leaves, and why.
func Existing(params map[string]string) (taken map[string]string, left []Warning) {
	taken = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		why := notTaken[name]
		if why == "" {
			why = whyIgnored(name, params[name], params)
		}
		if why == "" {
			taken[name] = params[name]
		} else {
			left = append(left, Warning{Parameter: name, Reason: why})
		}
	}
	return taken, left
}

// DropDefaults removes from the parameters of a keeper's data what a keeper sets by
// itself where the user doesn't.
func DropDefaults(params map[string]string) {
	for name, value := range map[string]string{
		"wal_keep_size": DefaultKeepSize, "wal_retrieve_retry_interval": retryInterval, "wal_log_hints": "on", "restart_after_crash": "off",
	} {
		if params[name] == value {
			delete(params, name)
		}
	}
}

// AltersOnly returns the lines of a postgresql.auto.conf, which ALTER SYSTEM and
// programs that restore backups write, without those that would decide for the
// keeper, such as an old recovery target.
func AltersOnly(auto string) string {
	var b strings.Builder
	for line := range strings.Lines(auto) {
		line = strings.TrimSpace(line)
		name := line
		if end := strings.IndexAny(line, " \t="); end >= 0 {
			name = line[:end]
		}
		if name != "" && whyIgnored(name, "", nil) == "" && notTaken[strings.ToLower(name)] == "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

// Started returns the parameters on the command line that PostgreSQL was started
// with, as postmaster.opts in the data directory has it. Options of one letter
// other than -c are left out.
func Started(opts string) map[string]string {
	out := map[string]string{}
	_, args, _ := strings.Cut(strings.TrimSpace(opts), ` "`)
	setting := false // the argument before was -c
	for arg := range strings.SplitSeq(strings.TrimSuffix(args, `"`), `" "`) {
		text, found := arg, setting
		if !setting {
			if text, found = strings.CutPrefix(arg, "--"); !found {
				text, found = strings.CutPrefix(arg, "-c")
			}
		}
		setting = arg == "-c" && !setting
		if name, value, ok := strings.Cut(text, "="); found && ok {
			out[strings.ReplaceAll(name, "-", "_")] = value
		}
	}
	return out
}

// Include returns the line of a configuration file that has PostgreSQL read another
// one.
func Include(path string) string { return "include '" + fileEscaper.Replace(path) + "'\n" }
