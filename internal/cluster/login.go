package cluster

// Login is the result of a keeper's test of new logins. The zero value means that they work.
type Login struct {
	Failure LoginFailure `json:"failure,omitempty"`
	// Error is the server's message, or what was observed instead.
	Error string `json:"error,omitempty"`
	// TimedOut reports, for LoginFails, that the login has had no result. It is informational.
	TimedOut bool `json:"timedOut,omitempty"`
}

// LoginFailure says why new logins to a running instance fail.
type LoginFailure string

// Failures of an instance that is alive. Neither a restart nor a failover would help, so they are only reported.
const (
	LoginRejected LoginFailure = "rejected" // the keeper's role, password or line in pg_hba.conf is wrong
	LoginNoSocket LoginFailure = "noSocket" // the socket files have been removed; clients connect by TCP
	LoginFull     LoginFailure = "full"     // no connection slot is free
	LoginClosed   LoginFailure = "closed"   // users wait for the synchronous standbys (protocol.md K10)
	LoginFails    LoginFailure = "blocked"  // the postmaster answers, but logins time out or fail for another reason
)

// Failures that make an instance unhealthy.
const (
	LoginBroken     LoginFailure = "broken"     // a system error or an internal error; the keeper restarts it once
	LoginUnanswered LoginFailure = "unanswered" // the postmaster hangs or can't fork
	LoginNoFiles    LoginFailure = "noFiles"    // the files of the database are gone, which no restart repairs
)

// IsFatal reports whether the failure makes the instance unhealthy.
func (l Login) IsFatal() bool {
	return l.Failure == LoginBroken || l.Failure == LoginUnanswered || l.Failure == LoginNoFiles
}

// IsRefused reports whether logins fail although the postmaster answers.
func (l Login) IsRefused() bool { return l.Failure != "" && !l.IsFatal() }

// ExcludesClients reports whether the logins of other roles fail too, although the postmaster answers.
func (l Login) ExcludesClients() bool { return l.Failure == LoginFull || l.Failure == LoginFails }

// ShowsServing reports whether the failure is that of a working server, which may serve other clients.
func (l Login) ShowsServing() bool {
	return l.Failure == LoginRejected || l.Failure == LoginNoSocket || l.Failure == LoginFull
}

// SparesSessions reports whether the failure is fatal, and yet existing sessions continue. The keeper ends them only
// for LoginBroken.
func (l Login) SparesSessions() bool { return l.IsFatal() && l.Failure != LoginBroken }
