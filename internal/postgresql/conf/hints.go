package conf

import (
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// WALLogHints is the parameter that pg_rewind needs if the data has no checksums.
//
// The keeper decides its value at each start, and passes that on the command line (protocol.md K37). The default is
// therefore not in postgresql.conf, from where a reload would make a restart pending, and mergePgParameters would copy
// it into the cluster spec. That file has the parameter only if the spec asks for a value.
const WALLogHints = "wal_log_hints"

// RequestedHints returns the value that the parameters give to WALLogHints, or false as isSet if they give none.
func RequestedHints(parameters map[string]string) (on, isSet bool) {
	for _, name := range slices.Sorted(maps.Keys(parameters)) { // in the order of File, in which the last line counts
		if strings.EqualFold(name, WALLogHints) {
			on, isSet = !cluster.IsOff(parameters[name]), true
		}
	}
	return on, isSet
}

// HintsNeedRestart reports whether the cluster's settings make a restart pending for an instance in which WALLogHints
// has the value inEffect.
func HintsNeedRestart(s cluster.Settings, inEffect string) bool {
	on, isSet := RequestedHints(parametersOf(s))
	return isSet && on == cluster.IsOff(inEffect)
}
