package cluster

import "fmt"

// ConnectionTests has a keeper's or a proxy's latest tests of new connections, by the UID of the DB that it would
// have to connect to if that became the master (protocol.md W7). It is nil if the process can't be asked for tests.
type ConnectionTests map[string]ConnectionTest

// ConnectionTest is the result of one new connection. The zero value means that no failure is known.
type ConnectionTest struct {
	// Request is the ID of the last ConnectionRequest that preceded the test.
	Request string `json:"request,omitempty"`
	Error   string `json:"error,omitempty"`
	// MasterError is why a login at the master has failed. Error has only a rejection there, because the master's other
	// errors say nothing about its successor.
	MasterError string `json:"masterError,omitempty"`
	// Unauthenticated reports that the server checks no credentials before its promotion, so that only a login at the
	// master can test them.
	Unauthenticated bool `json:"unauthenticated,omitempty"`
}

// ConnectionRequest asks the keepers and the proxies for new ConnectionTests. The zero value is no request.
type ConnectionRequest struct {
	ID string
	// Target is the UID of the only DB whose test is awaited, or "" if any standby may take over.
	Target string
}

// ConnectionRequestOf returns the request of a switchover, or else that of an OpTestConnections. Both may be absent.
func ConnectionRequestOf(sw *Switchover, dryRun Operation) ConnectionRequest {
	switch {
	case sw == nil:
		return ConnectionRequest{ID: dryRun.ID, Target: dryRun.Target.DBUID}
	case sw.Phase == Preparing && sw.Purpose == ForSwitchover:
		return ConnectionRequest{ID: sw.Attempt, Target: sw.Target}
	}
	return ConnectionRequest{}
}

// RestartRequestID returns the ID of the ConnectionRequest with which the automatic restarts ask the standby's keeper
// for a login at the master (protocol.md S25). That request exists while the RollingRestart is not zero.
func RestartRequestID(standby *DB) string { return fmt.Sprint("restart-", standby.Generation) }
