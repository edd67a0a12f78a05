package client

import (
	"fmt"
	"slices"
	"strings"
)

// sessionSettings are sent in the startup packet, so that they override postgresql.conf, ALTER ROLE
// and ALTER DATABASE. Settings that users make for all roles must not change the behavior of the
// keeper's sessions or prevent them from starting. Every supported version must know all of these
// names: an unknown one fails the connection.
var sessionSettings = []string{
	// The keeper's commits never wait for a standby.
	"synchronous_commit=local",
	"role=none",
	"default_transaction_read_only=off",
	// No object in another schema can shadow a system function.
	"search_path=pg_catalog",
	"session_replication_role=origin",
	// A hot standby rejects serializable transactions.
	"default_transaction_isolation=read committed",
	"default_transaction_deferrable=off",
	// Errors and idle time must not end the session.
	"exit_on_error=off",
	"lock_timeout=0",
	"idle_in_transaction_session_timeout=0",
	"temp_file_limit=-1",
	// The results of the system views need no temporary files, for which a volume may have no space.
	"work_mem=64MB",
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

// noLibraries are the settings that keep a session from loading libraries, so that a missing library doesn't lock the
// keeper out. Only a test login omits these settings.
var noLibraries = []string{"session_preload_libraries=", "local_preload_libraries="}

// noAudit keeps a session's statements out of the log of the extension pgaudit. A server without that extension accepts
// the setting too, as it does any name with a dot ("Customized Options" in PostgreSQL's manual).
const (
	auditParameter = "pgaudit.log"
	noAudit        = auditParameter + "=none"
)

// startupOptions returns the "options" parameter of the startup packet for a major version.
func (e endpoint) startupOptions(major int) string {
	all := append(slices.Clone(sessionSettings), fmt.Sprintf("statement_timeout=%d", e.timeout().Milliseconds()))
	if major >= 14 {
		all = append(all, "idle_session_timeout=0")
	}
	if major >= 17 {
		all = append(all, "event_triggers=off", "transaction_timeout=0") // a login trigger could reject the keeper
	}
	if e.onlySamples {
		all = append(all, noAudit)
	}
	if !e.testLogin {
		all = append(all, noLibraries...)
	}

	var b strings.Builder
	for _, s := range all {
		b.WriteString(" -c " + optionEscaper.Replace(s))
	}
	return b.String()[1:]
}

var optionEscaper = strings.NewReplacer(`\`, `\\`, " ", `\ `)
