package routing

import (
	"cmp"
	"strconv"

	"stolon/internal/cluster"
)

const (
	// keeperSessions is how many connection slots a keeper uses on its own instance. Each other keeper uses one.
	keeperSessions = 2
	// spareSlots is how many connection slots one source leaves to the others. It is small, because the only
	// application host or connection pool of a cluster may be sized to use nearly all.
	spareSlots = 2
	// minSlots is the max_connections below which a source may need all of them.
	minSlots = 20
)

// SessionsPerSource returns how many sessions one IP address may have with a server, so that it doesn't take every
// connection slot. It returns 0, for no limit, if their number is unknown or tiny. cd may be nil. It returns previous
// while the master's parameters are not reported or not in effect.
//
// A standby has at least as many slots as the master.
func SessionsPerSource(cd *cluster.ClusterData, previous int) int {
	if cd == nil || cd.Master() == nil {
		return previous
	}
	status := cd.Master().Status
	if len(status.PGParameters) == 0 || status.RestartDue { // the parameters are those of the configuration files
		return previous
	}

	known := true
	parameter := func(name, byDefault string) int {
		n, err := strconv.Atoi(cmp.Or(status.PGParameters[name], byDefault))
		known = known && err == nil
		return n
	}
	slots := parameter("max_connections", "100")
	reserved := parameter("superuser_reserved_connections", "3") + parameter("reserved_connections", "0")
	if !known || slots < minSlots {
		return 0
	}
	return max(0, slots-reserved-keeperSessions-(len(cd.DBs)-1)-spareSlots)
}
