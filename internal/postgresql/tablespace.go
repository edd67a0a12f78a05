package postgresql

// SharedTablespace is a tablespace to which the data links, although its files are another instance's. The zero value
// means that there is none.
type SharedTablespace struct {
	Location string
	// Owner is the data directory of the other instance, on that instance's machine.
	Owner string
	// OwnerIsPrimary reports that the other instance has last run as a primary.
	OwnerIsPrimary bool
}

// ForbidsRunning reports whether the data must not run, because it would write to the other instance's files
// (protocol.md K41). The master takes the tablespace over instead, unless it replays WAL and the owner is a primary:
// the files then have pages that are newer than the rest of its data.
func (t SharedTablespace) ForbidsRunning(isMaster, standbySignal bool) bool {
	if t.Location == "" {
		return false
	}
	return !isMaster || (standbySignal && t.OwnerIsPrimary)
}
