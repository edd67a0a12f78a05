package cluster

// A StandbyLimit is a parameter that must not be lower on a hot standby than on its primary. Otherwise the standby
// refuses to start, or pauses its replay.
type StandbyLimit struct {
	Name    string
	Default int // PostgreSQL's
	// ControlDataLabel is the line of pg_controldata that shows the primary's value.
	ControlDataLabel string
}

// StandbyLimits returns all such parameters, ordered by name.
func StandbyLimits() []StandbyLimit {
	return []StandbyLimit{
		{"max_connections", 100, "max_connections setting"},
		{"max_locks_per_transaction", 64, "max_locks_per_xact setting"},
		{"max_prepared_transactions", 0, "max_prepared_xacts setting"},
		{"max_wal_senders", 10, "max_wal_senders setting"},
		{"max_worker_processes", 8, "max_worker_processes setting"},
	}
}

// StandbyMinimums returns the names of the StandbyLimits.
func StandbyMinimums() []string {
	var names []string
	for _, limit := range StandbyLimits() {
		names = append(names, limit.Name)
	}
	return names
}
