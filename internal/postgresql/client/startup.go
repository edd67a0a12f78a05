package client

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// sessionSettings are sent in the startup packet, so that they override postgresql.conf, ALTER ROLE
// and ALTER DATABASE. Settings that users make for all roles must not change the behavior of the
// keeper's sessions or prevent them from starting. Every supported version must know all of these
// names: an unknown one fails the connection.
var sessionSettings = []string{
	// The keeper's commits never wait for a standby.
	"synchronous_commit=local",
	"role=none",
	"session_replication_role=origin",
	// A hot standby rejects serializable transactions.
	"default_transaction_isolation=read committed",
	"default_transaction_deferrable=off",
	// Errors and idle time must not end the session.
	"exit_on_error=off",
	"lock_timeout=0",
	"idle_in_transaction_session_timeout=0",
	"temp_file_limit=-1",
	// Results are parsed in the default formats.
	"IntervalStyle=postgres",
	"TimeZone=UTC",
	"bytea_output=hex",
	"extra_float_digits=1",
	"standard_conforming_strings=on",
	"transform_null_equals=off",
	"array_nulls=on",
	"client_min_messages=error",
	// The queries are too small for JIT and parallel workers.
	"jit=off",
	"max_parallel_workers_per_gather=0",
	"commit_delay=0",
	// The keeper's queries stay out of the server log.
	"log_statement=none",
	"log_duration=off",
	"log_min_duration_statement=-1",
	"log_min_duration_sample=-1",
	"log_transaction_sample_rate=0",
	"log_parser_stats=off",
	"log_planner_stats=off",
	"log_executor_stats=off",
	"log_statement_stats=off",
	"log_temp_files=-1",
	"log_disconnections=off",
	"debug_print_parse=off",
	"debug_print_rewritten=off",
	"debug_print_plan=off",
}

// loginTriggersMajor is the first major version with login triggers and transaction_timeout.
const loginTriggersMajor = 17

// keeperSettings are added for the sessions in which the keeper works.
func keeperSettings(major int) []string {
	settings := []string{
		"search_path=pg_catalog", // no object in another schema can shadow a system function
		"default_transaction_read_only=off",
		// A missing library or a login trigger could reject the keeper.
		"session_preload_libraries=",
		"local_preload_libraries=",
	}
	if major >= loginTriggersMajor {
		settings = append(settings, "event_triggers=off", "transaction_timeout=0")
	}
	return settings
}

// testLoginSettings are added for a test login, which loads libraries and fires login triggers as a client's does.
func testLoginSettings(major int, timeout time.Duration) []string {
	if major < loginTriggersMajor {
		return nil
	}
	// A trigger can't write, log, or keep a connection slot by hanging.
	return []string{
		"default_transaction_read_only=on",
		"log_min_messages=panic",
		fmt.Sprintf("transaction_timeout=%d", timeout.Milliseconds()),
	}
}

// startupOptions returns the "options" parameter of the startup packet for a major version.
func startupOptions(major int, timeout time.Duration, testLogin bool) string {
	all := append(slices.Clone(sessionSettings), fmt.Sprintf("statement_timeout=%d", timeout.Milliseconds()))
	if major >= 14 {
		all = append(all, "idle_session_timeout=0")
	}
	if testLogin {
		all = append(all, testLoginSettings(major, timeout)...)
	} else {
		all = append(all, keeperSettings(major)...)
	}

	var b strings.Builder
	for _, s := range all {
		b.WriteString(" -c " + optionEscaper.Replace(s))
	}
	return b.String()[1:]
}

var optionEscaper = strings.NewReplacer(`\`, `\\`, " ", `\ `)
