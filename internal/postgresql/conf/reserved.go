package conf

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// unsupported lists the user parameters that must not be written to the file, with the reasons: no
// supported version knows them, or they would override something that the keeper manages.
// testdata/parameters.txt shows how each parameter of the supported versions is treated.
var unsupported = map[string]string{
	"wal_keep_segments":        "PostgreSQL has wal_keep_size since version 13",
	"checkpoint_segments":      "PostgreSQL has max_wal_size since version 9.5",
	"standby_mode":             "PostgreSQL has standby.signal since version 12; the keeper decides",
	"trigger_file":             "PostgreSQL has removed it; the keeper decides",
	"primary_conninfo":         "the keeper decides",
	"primary_slot_name":        "the keeper decides",
	"recovery_target":          "the keeper decides",
	"recovery_target_lsn":      "the keeper decides",
	"recovery_target_name":     "the keeper decides",
	"recovery_target_time":     "the keeper decides",
	"recovery_target_timeline": "the keeper decides",
	"recovery_target_xid":      "the keeper decides",
	"recovery_target_action":   "the keeper decides",
	TokenParameter:             "the keeper decides",

	"hba_file":             "the keeper writes pg_hba.conf; use pgHBA in the cluster spec",
	"data_directory":       "it is a directory below the keeper's --data-dir",
	"config_file":          "the keeper writes postgresql.conf",
	"include":              "the keeper writes postgresql.conf; use pgParameters in the cluster spec instead",
	"include_dir":          "the keeper writes postgresql.conf; use pgParameters in the cluster spec instead",
	"include_if_exists":    "the keeper writes postgresql.conf; use pgParameters in the cluster spec instead",
	"promote_trigger_file": "only the keeper promotes",
	"db_user_namespace":    "stolon's own roles could not log in",
	"pre_auth_delay":       "it would delay the keeper's health checks",
	"post_auth_delay":      "it would delay the keeper's health checks",
}

// keeperOwned lists the parameters that the keeper sets regardless of the user's value, with the
// reasons.
var keeperOwned = map[string]string{
	"unix_socket_directories":   "the keeper decides where its sockets are",
	"listen_addresses":          "the keeper's --pg-listen-address decides",
	"port":                      "the keeper's --pg-port decides",
	"hot_standby":               "standbys always accept connections: the keeper needs one",
	"max_replication_slots":     "maxStandbys in the cluster spec decides",
	"max_wal_senders":           "maxStandbys and additionalWalSenders in the cluster spec decide",
	"synchronous_standby_names": "synchronousReplication in the cluster spec decides",
	ReadLease:                   "directClients in the cluster spec decides",
	"allow_alter_system":        "ALTER SYSTEM would make instances differ; use pgParameters in the cluster spec",
}

// reservedConnections is the minimum of superuser_reserved_connections, and PostgreSQL's default.
// Without reserved connections, users could lock the keeper out.
const reservedConnections = 3

// minConnectionsToReserve is the max_connections from which that minimum is enforced.
const minConnectionsToReserve = 10

// parameterName matches a valid name (QUALIFIED_ID in guc-file.l). Any other is a syntax error, for which PostgreSQL
// rejects the whole file.
var parameterName = regexp.MustCompile(`^` + identifier + `(\.` + identifier + `)?$`)

const identifier = `[A-Za-z_\x{80}-\x{10ffff}][A-Za-z0-9_\x{80}-\x{10ffff}]*`

// CheckNames returns an error for the first user parameter with a syntactically invalid name. An invalid name that is
// already in before causes no error; the keeper ignores that parameter.
func CheckNames(user, before map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(user)) {
		if _, there := before[name]; !there && !parameterName.MatchString(name) {
			return fmt.Errorf("pgParameters: %q is not a valid parameter name: use letters, digits and underscores", name)
		}
	}
	return nil
}

// CheckWALLevel returns an error for a changed wal_level that is misspelled. PostgreSQL can't reject it, because
// Parameters replaces every value but logical. The names in both maps must be in lower case.
func CheckWALLevel(user, before map[string]string) error {
	level := user["wal_level"]
	meansReplica := slices.Contains([]string{"", "minimal", "archive", "hot_standby", "replica"}, strings.ToLower(level))
	if meansReplica || level == "logical" || level == before["wal_level"] {
		return nil
	}
	return fmt.Errorf(`pgParameters: wal_level can't be %q; use "replica" or "logical"`, level)
}

// canReserveConnections reports whether max_connections leaves room for reservedConnections.
func canReserveConnections(parameters map[string]string) bool {
	value, set := parameters["max_connections"]
	n, err := strconv.Atoi(value)
	return !set || (err == nil && n >= minConnectionsToReserve)
}

// ignoreReason returns why a user parameter is not passed to PostgreSQL, or "" if it is.
func ignoreReason(name, value string, asked map[string]string) string {
	if !parameterName.MatchString(name) {
		return "this is not a valid parameter name: use letters, digits and underscores"
	}
	if strings.ContainsRune(value, 0) {
		return "its value contains a zero byte"
	}
	// Names are case-insensitive.
	switch name = strings.ToLower(name); name {
	case "unix_socket_permissions":
		if mode, err := strconv.ParseUint(value, 0, 32); err == nil && mode&0o200 == 0 {
			return "it would lock the keeper out"
		}
	case "superuser_reserved_connections":
		if n, err := strconv.Atoi(value); err == nil && n < reservedConnections && canReserveConnections(asked) {
			return "users could use every connection and lock the keeper out; it is 3"
		}
	}
	if why := unsupported[name]; why != "" {
		return why
	}
	return keeperOwned[name]
}
