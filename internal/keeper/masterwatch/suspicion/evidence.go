package suspicion

import (
	"cmp"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// The delay before a login doubles from minLoginDelay to maxLoginDelay while logins fail, because the server logs each
// failure. Even the first login is delayed, so that it doesn't reach a server that is shutting down or being promoted.
const (
	minLoginDelay = time.Second
	maxLoginDelay = time.Minute
)

// KeeperConnection is the state of the idle connection to the peer port of the master's keeper.
type KeeperConnection int

// A connection that is reset or times out stays Established: a firewall can cause that.
const (
	NeverEstablished KeeperConnection = iota // the port may be blocked
	Established
	ClosedByPeer // with a FIN, as when the process exits
)

// sessionState is the state of the session on the master's PostgreSQL.
type sessionState int

const (
	noSession sessionState = iota
	loggingIn
	idle
	pinging
)

// Probes are the requests that are due.
type Probes struct {
	Ping    bool // a query on the session
	Connect bool // a new connection, without a login
	Queued  bool // instead of a Connect: an earlier connection still waits for its answer
	Login   bool // a new session
	Sample  bool // of the local standby, which may still receive WAL
}

// IsProbing reports whether a master that is alive will answer one of the requests.
func (p Probes) IsProbing() bool { return p.Ping || p.Connect || p.Queued }

// A Loss is a period in which the master has answered no probe and sent no WAL. The zero value means none.
type Loss struct {
	// Since is when the first unanswered probe was sent. It identifies the Loss.
	Since mono.Time
	Cause cluster.SuspicionCause
	// RoundTrip is how long the last answer took.
	RoundTrip time.Duration
}

// Evidence is what a keeper knows about one master under one keeper process (protocol.md D1). The zero value is
// ready for use.
type Evidence struct {
	lostSince mono.Time
	// unaccepted is the time for which probes have been sent since one was last accepted, answered, or refused while the
	// standby streams. That time is counted in intervals between probes, so a pause of this process adds nothing.
	unaccepted time.Duration

	heardAt   mono.Time // when the latest answered probe was sent
	roundTrip time.Duration
	// closed reports that the session has ended or a connection was refused, and none was accepted since.
	closed bool
	// refused is like closed, but the end of a session doesn't count, because a partition can end a session too.
	refused bool
	// foreign reports that the last login has reached another server.
	foreign bool
	keeper  KeeperConnection

	probedAt mono.Time
	urgent   bool // a probe is due at once
	session  sessionState
	pingedAt mono.Time
	queuedAt mono.Time // when the connection was sent that is accepted but not answered; zero if there is none

	loginAt       mono.Time // zero until the server has responded to a connection
	loginFailures int

	standby Standby
}

// Standby is a sample of the keeper's own instance.
type Standby struct {
	Began     mono.Time
	Streaming bool // from the master
	Position  wal.LSN
}

// NextProbes returns the probes to send now, records them as sent, and returns when to call it again.
func (e *Evidence) NextProbes(now mono.Time, t Timing) (Probes, mono.Time) {
	interval := t.probeInterval()
	if dueAt := e.probedAt.Add(interval); now < dueAt && !e.urgent {
		return Probes{}, dueAt
	}

	var p Probes
	switch {
	case e.session == idle:
		p.Ping = true
		e.session, e.pingedAt = pinging, now
	case e.session == pinging:
		// TCP retransmits at growing intervals, so a new connection notices the end of an outage earlier.
		late := now.Sub(e.pingedAt) >= 2*interval
		p.Connect = late || e.urgent
	default:
		p.Connect = true
	}
	if e.session == noSession && !e.loginAt.IsZero() && now >= e.loginAt {
		p.Login = true
		e.session, e.loginAt = loggingIn, 0
	}
	p.Sample = p.Connect && e.standby.Streaming && !e.lostSince.IsZero()

	// Each connection costs the master a fork, and a further one would only wait behind the one that is queued.
	isQueued := !e.queuedAt.IsZero() && now.Sub(e.queuedAt) < t.ProbeTimeout()
	if p.Connect && isQueued {
		p.Connect, p.Queued = false, true
	} else {
		e.unaccepted += min(now.Sub(e.probedAt), interval)
	}

	if p.IsProbing() {
		e.lostSince = cmp.Or(e.lostSince, now)
	}
	e.probedAt, e.urgent = now, false
	return p, now.Add(interval)
}

// Loss returns the current Loss. A Loss begins as soon as a probe is sent, and ends with its answer.
func (e *Evidence) Loss() Loss {
	// If the host refuses new connections but keeps the replication connection, a firewall is the cause, and the master
	// is alive.
	if e.lostSince.IsZero() || (e.closed && e.standby.Streaming) {
		return Loss{}
	}
	return Loss{Since: e.lostSince, Cause: e.cause(), RoundTrip: e.roundTrip}
}

// cause returns CauseSilent unless all evidence indicates that the master has crashed. In particular, a keeper that is
// still connected restarts its PostgreSQL, and a master that has never answered may be starting.
func (e *Evidence) cause() cluster.SuspicionCause {
	switch {
	case !e.closed:
		return cluster.CauseSilent
	case e.keeper == ClosedByPeer:
		return cluster.CauseExited
	case e.keeper == NeverEstablished && !e.heardAt.IsZero():
		return cluster.CauseRefused
	default:
		return cluster.CauseSilent
	}
}

// Closed reports whether the master's address refuses connections, or has another server.
func (e *Evidence) Closed() bool { return e.closed }

// IsRefused reports whether the last connection that the master's address has responded to was refused, or has reached
// another server.
func (e *Evidence) IsRefused() bool { return e.refused || e.foreign }

// HeardAt returns a time at or after which the master was alive; zero if it has never answered.
func (e *Evidence) HeardAt() mono.Time { return e.heardAt }

// Unreachable reports whether the network keeps the keeper from the master's port (protocol.md F1). A PostgreSQL
// that is only slow still has its connections accepted. New WAL doesn't count, because it also arrives if only the
// packets to the master are dropped.
func (e *Evidence) Unreachable(t Timing) bool {
	return e.unaccepted > t.Silence*3/2 && !(e.closed && e.standby.Streaming)
}

// ProbeNow makes a probe due at once.
func (e *Evidence) ProbeNow() { e.urgent = true }

func (e *Evidence) heard(sentAt mono.Time) {
	e.heardAt = max(e.heardAt, sentAt)
	e.lostSince, e.closed, e.refused = 0, false, false
}

func (e *Evidence) answered(sentAt mono.Time) {
	e.unaccepted = 0
	e.heard(sentAt)
}

// PingAnswered records the answer to the last Ping.
func (e *Evidence) PingAnswered(now mono.Time) {
	e.session, e.roundTrip = idle, now.Sub(e.pingedAt)
	e.answered(e.pingedAt)
}

// SessionEnded records that a Ping has failed. closed is false if the ping has timed out.
func (e *Evidence) SessionEnded(closed bool) {
	e.session, e.urgent = noSession, true
	e.queuedAt = 0 // only a new connection shows whether the master still listens
	e.closed = e.closed || closed
}

// Accepted records that the master's address has accepted a connection, which may never be answered.
func (e *Evidence) Accepted(sentAt mono.Time) {
	e.closed, e.refused = e.foreign, false
	e.queuedAt = max(e.queuedAt, sentAt)
	if !e.foreign {
		e.unaccepted = 0
	}
}

// Refused records that no PostgreSQL listens at the master's address.
func (e *Evidence) Refused() {
	e.closed, e.refused, e.foreign = true, true, false
	e.queuedAt, e.loginAt, e.loginFailures = 0, 0, 0
	if e.standby.Streaming {
		e.unaccepted = 0 // a firewall is the cause, and packets pass in both directions
	}
}

// ConnectAnswered records that PostgreSQL has responded to a Connect. PostgreSQL responds even while it starts up, has
// too many clients or rejects logins.
func (e *Evidence) ConnectAnswered(sentAt, now mono.Time) {
	e.queuedAt = 0
	if e.session == noSession && e.loginAt.IsZero() {
		backoff := mono.Backoff{Min: minLoginDelay, Max: maxLoginDelay}
		e.loginAt = now.Add(backoff.Delay(e.loginFailures + 1))
	}
	if !e.foreign {
		e.roundTrip = now.Sub(sentAt)
		e.answered(sentAt)
	}
}

// LoggedIn records that a Login has reached the master.
func (e *Evidence) LoggedIn(sentAt mono.Time) {
	e.session, e.foreign, e.loginFailures = idle, false, 0
	e.answered(sentAt)
}

// LoginFailed records that a Login has failed. foreign reports that it has reached another server, whose answers then
// don't count.
func (e *Evidence) LoginFailed(foreign bool) {
	e.session = noSession
	e.loginFailures++
	if foreign {
		e.foreign, e.closed = true, true
	}
}

// SetKeeperConnection records a change of the connection to the master's keeper.
func (e *Evidence) SetKeeperConnection(c KeeperConnection) {
	e.keeper = c
	e.urgent = e.urgent || c == ClosedByPeer
}

// RecordSample records the latest sample of the keeper's instance. WAL that has arrived during a Loss ends it.
func (e *Evidence) RecordSample(s Standby) {
	previous := e.standby
	e.standby = s
	if !previous.Streaming {
		return
	}

	duringLoss := !e.lostSince.IsZero() && previous.Began >= e.lostSince
	switch {
	case !s.Streaming:
		e.urgent = true
	case duringLoss && s.Position > previous.Position:
		e.heard(previous.Began)
	}
}
