package cluster

// A StandbyLimit is a parameter that must not be lower on a hot standby than on its primary. Otherwise the standby
// refuses to start, or pauses its replay.
type StandbyLimit struct {
	Name string
	// ControlDataLabel is the line of pg_controldata that shows the primary's value.
	ControlDataLabel string
}

// StandbyLimits returns all such parameters, ordered by name.
func StandbyLimits() []StandbyLimit {
	return []StandbyLimit{
		{"max_connections", "max_connections setting"},
		{"max_locks_per_transaction", "max_locks_per_xact setting"},
		{"max_prepared_transactions", "max_prepared_xacts setting"},
		{"max_wal_senders", "max_wal_senders setting"},
		{"max_worker_processes", "max_worker_processes setting"},
	}
}

// LimitDefault returns PostgreSQL's default for one of the StandbyLimits in that major version. If the version is 0,
// which means unknown, it returns that of the oldest supported one.
func LimitDefault(name string, major int) int {
	switch name {
	case "max_connections":
		return 100
	case "max_locks_per_transaction":
		if major >= 19 {
			return 128
		}
		return 64
	case "max_wal_senders":
		return 10
	case "max_worker_processes":
		return 8
	default:
		return 0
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
