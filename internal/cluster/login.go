package cluster

// Login is the result of a keeper's test of new logins. The zero value means that they work.
type Login struct {
	Failure Cause `json:"failure,omitempty"`
	// Error is the server's message, or what was observed instead.
	Error string `json:"error,omitempty"`
	// TimedOut reports, for LoginFails and LoginUnanswered, that the login has had no result. It is informational.
	TimedOut bool `json:"timedOut,omitempty"`
}

// Failures of an instance that is alive. Neither a restart nor a failover would help, so they are only reported.
const (
	LoginRejected Cause = "rejected" // the keeper's role, password or line in pg_hba.conf is wrong
	LoginNoSocket Cause = "noSocket" // the socket files have been removed; clients connect by TCP
	LoginFull     Cause = "full"     // no connection slot is free
	LoginClosed   Cause = "closed"   // users wait for the synchronous standbys (protocol.md K10)
	LoginFails    Cause = "blocked"  // the postmaster answers, but logins time out or fail for another reason
	// LoginNoProcess means that the postmaster can't fork, while it has clients' sessions and their commits complete.
	// Those clients would exhaust the processes of the next master too.
	LoginNoProcess Cause = "noProcess"
)

// Failures that make an instance unhealthy.
const (
	LoginBroken     Cause = "broken"     // a system error or an internal error; the keeper restarts it once
	LoginUnanswered Cause = "unanswered" // the postmaster hangs, or can't fork and serves no session
	LoginNoFiles    Cause = "noFiles"    // the files of the database are gone, which no restart repairs
)

// IsFatal reports whether the failure makes the instance unhealthy.
func (l Login) IsFatal() bool {
	return l.Failure == LoginBroken || l.Failure == LoginUnanswered || l.Failure == LoginNoFiles
}

// IsRefused reports whether logins fail although the postmaster answers.
func (l Login) IsRefused() bool { return l.Failure != "" && !l.IsFatal() }

// RefusesLogins reports whether this is the cause of a Login that IsRefused.
func (c Cause) RefusesLogins() bool {
	return c == LoginRejected || c == LoginNoSocket || c == LoginClosed || c.ExcludesClients()
}

// ExcludesClients reports whether the logins of other roles fail too, although the postmaster answers.
func (c Cause) ExcludesClients() bool {
	return c == LoginFull || c == LoginNoProcess || c == LoginFails
}
