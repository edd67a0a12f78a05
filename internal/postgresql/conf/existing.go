package conf

import (
	"maps"
	"slices"
	"strings"
)

// notImported lists the parameters that users may set, but that a cluster doesn't import from existing
// data, with the reasons.
var notImported = map[string]string{
	"restore_command":            "it may lead to the archive of another cluster, whose timelines standbys would follow",
	"recovery_min_apply_delay":   "it would delay every standby",
	"synchronized_standby_slots": "it names the slots of former standbys",
	"ident_file":                 "its lines are in pg_ident.conf in the data directory now",
	"external_pid_file":          "it was for the previous service manager",
	"stats_temp_directory":       "the previous service manager created that directory",
}

// Existing splits the parameters of existing data into those that its new cluster imports and those
// that it skips.
func Existing(params map[string]string) (imported map[string]string, skipped []Warning) {
	imported = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		why := notImported[name]
		if why == "" {
			why = ignoreReason(name, params[name], params)
		}
		if why == "" {
			imported[name] = params[name]
		} else {
			skipped = append(skipped, Warning{Parameter: name, Reason: why})
		}
	}
	return imported, skipped
}

// DropKeepersValues removes the values that a keeper chooses by itself from the parameters of a keeper's data.
func DropKeepersValues(params map[string]string) {
	if params[syncSlots] == "on" {
		delete(params, "hot_standby_feedback")
	}
	for name, values := range map[string][]string{
		"wal_keep_size": {DefaultKeepSize}, RetryInterval: {retryInterval, SlowRetry}, WALLogHints: {"on"},
		"restart_after_crash": {"off"}, "wal_receiver_timeout": {externalReceiverTimeout}, syncSlots: {"on"},
		"wal_sender_shutdown_timeout": {senderShutdownTimeout}, ArchiveCommand: {""}, processTitle: {"on"},
		"wal_level": {"replica"},
	} {
		if slices.Contains(values, params[name]) {
			delete(params, name)
		}
	}
}

// FilterAutoConf returns the lines of a postgresql.auto.conf, as written by ALTER SYSTEM and by backup
// tools, without those that would override the keeper, such as an old recovery target.
func FilterAutoConf(auto string) string {
	var b strings.Builder
	for line := range strings.Lines(auto) {
		line = strings.TrimSpace(line)
		name := line
		if end := strings.IndexAny(line, " \t="); end >= 0 {
			name = line[:end]
		}
		if name != "" && ignoreReason(name, "", nil) == "" && notImported[strings.ToLower(name)] == "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

// ParsePostmasterOpts returns the parameters on the command line in a postmaster.opts (CreateOptsFile in postmaster.c).
// It ignores single-letter options other than -c.
func ParsePostmasterOpts(opts string) map[string]string {
	out := map[string]string{}
	_, args, _ := strings.Cut(strings.TrimSpace(opts), ` "`)
	setting := false // the previous argument was -c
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

// Include returns an include directive for a configuration file.
func Include(path string) string { return "include '" + fileEscaper.Replace(path) + "'\n" }
