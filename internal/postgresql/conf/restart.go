package conf

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// restartOnly lists the parameters that can be set only at server start in at least one supported
// version (PGC_POSTMASTER in guc_tables.c).
const restartOnly = `
	archive_mode autovacuum_freeze_max_age autovacuum_max_workers autovacuum_multixact_freeze_max_age
	autovacuum_worker_slots bonjour bonjour_name cluster_name commit_timestamp_buffers config_file data_directory
	data_sync_retry debug_io_direct dynamic_shared_memory_type event_source external_pid_file hba_file hosts_file
	hot_standby huge_page_size huge_pages ident_file ignore_invalid_pages io_max_combine_limit io_max_concurrency
	io_method jit_provider listen_addresses logging_collector max_active_replication_origins max_connections
	max_files_per_process max_locks_per_transaction max_logical_replication_workers max_notify_queue_pages
	max_pred_locks_per_transaction max_prepared_transactions max_repack_replication_slots max_replication_slots
	max_wal_senders max_worker_processes min_dynamic_shared_memory multixact_member_buffers
	multixact_offset_buffers notify_buffers old_snapshot_threshold port recovery_target recovery_target_action
	recovery_target_inclusive recovery_target_lsn recovery_target_name recovery_target_time
	recovery_target_timeline recovery_target_xid reserved_connections restore_command serializable_buffers
	shared_buffers shared_memory_type shared_preload_libraries subtransaction_buffers
	superuser_reserved_connections trace_connection_negotiation track_activity_query_size track_commit_timestamp
	transaction_buffers unix_socket_directories unix_socket_group unix_socket_permissions wal_buffers
	wal_decode_buffer_size wal_level wal_log_hints`

// NeedsRestart reports whether a change of a parameter requires a restart. It returns false for the
// parameters of extensions, for which that is unknown.
func NeedsRestart(name string) bool {
	return slices.Contains(strings.Fields(restartOnly), strings.ToLower(name))
}

// Restarts returns the parameters that require a restart if the cluster's settings change from before
// to after.
func Restarts(before, after cluster.Settings) []string {
	changed := Changed(parametersOf(before), parametersOf(after))
	return slices.DeleteFunc(changed, func(name string) bool {
		return !NeedsRestart(name) || name == RestoreCommand // the keeper runs restore_command itself
	})
}

// LowersLimit reports whether a change of the cluster's settings from before to after lowers a cluster.StandbyLimit
// in that major version of PostgreSQL.
func LowersLimit(before, after cluster.Settings, major int) bool {
	oldParams, newParams := parametersOf(before), parametersOf(after)
	return slices.ContainsFunc(cluster.StandbyMinimums(), func(name string) bool {
		from, _ := limitValue(oldParams, name, major)
		to, valid := limitValue(newParams, name, major)
		return valid && to < from
	})
}

func parametersOf(s cluster.Settings) map[string]string {
	out, _ := Parameters(ParametersInput{
		User: s.PGParameters, RestartSettings: s.RestartSettings(), Synchronous: s.Synchronous(),
	})
	return out
}
