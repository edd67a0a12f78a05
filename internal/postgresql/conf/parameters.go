package conf

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
)

// DefaultSocketDir is the socket directory of stolon 0.17.
const DefaultSocketDir = "/tmp"

// SocketDirs is the parameter that lists the directories with a socket.
const SocketDirs = "unix_socket_directories"

// ParametersInput is the input of Parameters.
type ParametersInput struct {
	// User holds the parameters that users have set.
	User map[string]string

	cluster.RestartSettings

	ListenAddress, Port string
	// Synchronous reports that the cluster uses synchronous replication. PostgreSQL must then not restart itself after
	// a crash, because the keeper has to keep users out until the standbys have caught up.
	Synchronous bool
	SyncNames   string // synchronous_standby_names, see SyncNames
	Major       int    // version of PostgreSQL, or 0 if it is unknown
}

// A RejectedValue is a value of a parameter that PostgreSQL rejects, and the reason.
type RejectedValue struct {
	Value, Reason string
	// UnknownName reports that PostgreSQL has no such parameter.
	UnknownName bool
}

// SyncDatabase is the database from which standbys synchronize logical slots.
const SyncDatabase = "postgres"

// A Warning is a user parameter that was ignored, and the reason.
type Warning struct {
	Parameter, Reason string
}

// Parameters returns the content of postgresql.conf, except for the recovery settings. It also returns
// the user parameters that it has ignored, because they belong to the keeper or would prevent
// PostgreSQL from starting.
func Parameters(in ParametersInput) (map[string]string, []Warning) {
	asked := in.User
	out := map[string]string{}
	var warnings []Warning
	for _, name := range slices.Sorted(maps.Keys(asked)) {
		if reason := ignoreReason(name, asked[name], asked); reason != "" {
			warnings = append(warnings, Warning{Parameter: name, Reason: reason})
			continue
		}
		if r, ok := removed[strings.ToLower(name)]; ok && in.Major >= r.in {
			warnings = append(warnings,
				Warning{Parameter: name, Reason: fmt.Sprintf("PostgreSQL %d doesn't know it any more%s", in.Major, r.instead)})
			continue
		}
		out[name] = asked[name]
	}

	out[SocketDirs] = DefaultSocketDir // Postmaster.Start replaces it with the usable directories
	if out["wal_level"] != "logical" {
		out["wal_level"] = "replica"
	}
	out["hot_standby"] = "on"
	out["wal_keep_size"] = cmp.Or(out["wal_keep_size"], DefaultKeepSize)
	out["wal_retrieve_retry_interval"] = cmp.Or(out["wal_retrieve_retry_interval"], retryInterval)
	out["listen_addresses"] = in.ListenAddress
	out["port"] = in.Port
	out["max_replication_slots"] = strconv.Itoa(int(in.MaxStandbys))
	out["max_wal_senders"] = strconv.Itoa(int(in.MaxStandbys)*2 + 2 + int(in.AdditionalWalSenders))
	if in.UsePgrewind {
		out[WALLogHints] = "on"
	}
	if in.Synchronous {
		// A recovery makes commits visible that no standby has confirmed. So only the keeper may restart the server,
		// and keeps users out meanwhile (protocol.md K10).
		out["restart_after_crash"] = "off"
	}
	out["synchronous_standby_names"] = in.SyncNames
	return out, warnings
}

// retryInterval is the default wal_retrieve_retry_interval. The keeper wakes a standby as soon as its
// primary accepts connections. More frequent attempts would delay failovers: a standby that is
// resolving the name of a killed container can't be promoted until the lookup times out.
const retryInterval = "2s"

// externalReceiverTimeout is the default wal_receiver_timeout toward an external primary. An idle primary sends
// nothing until the WAL receiver asks, after half of this time (WalReceiverMain in walreceiver.c). With PostgreSQL's 60
// s, a network that drops all packets would look like an idle primary for 30 s.
const externalReceiverTimeout = "15s"

// DefaultKeepSize is the default wal_keep_size in MB, equal to the wal_keep_segments of 0.17.
const DefaultKeepSize = "128"

// removed lists the parameters that were removed in a supported version, which refuses to start with
// them.
var removed = map[string]struct {
	in      int
	instead string
}{
	"operator_precedence_warning":       {in: 14},
	"vacuum_cleanup_index_scale_factor": {in: 14},
	"stats_temp_directory":              {in: 15},
	"force_parallel_mode":               {in: 16, instead: "; its name is debug_parallel_query now"},
	"vacuum_defer_cleanup_age":          {in: 16, instead: "; use hot_standby_feedback"},
	"old_snapshot_threshold":            {in: 17, instead: "; idle_in_transaction_session_timeout ends old snapshots"},
	"trace_recovery_messages":           {in: 17},
	"escape_string_warning":             {in: 19},
	"io_workers":                        {in: 19, instead: "; io_min_workers and io_max_workers bound their number"},
}

// defaulted lists the parameters that the keeper sets, but that the user may set too.
var defaulted = map[string]bool{
	"wal_keep_size": true, WALLogHints: true, "recovery_min_apply_delay": true, "restore_command": true,
	"restart_after_crash": true, "wal_retrieve_retry_interval": true, "synchronized_standby_slots": true,
	"wal_receiver_timeout": true,
}

// Managed reports whether the keeper sets the parameter itself or ignores it.
func Managed(name string) bool {
	return defaulted[name] || keeperOwned[name] != "" || unsupported[name] != ""
}

// Reported returns the settings of the configuration files that a keeper publishes: those that are not managed. asked
// has the DB's own parameters. Those of them that are managed, but that a user may set, such as restore_command, are
// added to the result, because they must survive the merge at the end of an initialization.
func Reported(file, asked map[string]string) map[string]string {
	out := map[string]string{}
	for name, value := range file {
		if !Managed(name) {
			out[name] = value
		}
	}
	for name, value := range asked {
		if Managed(name) && ignoreReason(name, value, asked) == "" {
			out[name] = value
		}
	}
	return out
}

// Changed returns the sorted names whose values differ, or that only one map has.
func Changed(a, b map[string]string) []string {
	var out []string
	for name, value := range a {
		if other, ok := b[name]; !ok || other != value {
			out = append(out, name)
		}
	}
	for name := range b {
		if _, ok := a[name]; !ok {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// The range of supported major versions.
const (
	MinMajor = 13
	MaxMajor = 19
)

// CheckVersion returns an error if a major version is not supported.
func CheckVersion(major int) error {
	if major < MinMajor || major > MaxMajor {
		return fmt.Errorf("PostgreSQL %d is not supported; use one of %d to %d", major, MinMajor, MaxMajor)
	}
	return nil
}

// UsesTLS reports whether the parameters turn ssl on.
func UsesTLS(parameters map[string]string) bool {
	return parameters["ssl"] != "" && !cluster.IsOff(parameters["ssl"])
}
