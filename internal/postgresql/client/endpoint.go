package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/postgresql/proc"
)

// An endpoint describes how to reach a server and log in to it.
type endpoint struct {
	config pq.Config // without the password; Host and Database are the preferred ones
	// hosts, databases and passwords are each tried in order.
	hosts     func() []string
	databases []string
	passwords func() []string
	dial      func(ctx context.Context, host string) (net.Conn, error)
	// authPolicy and revocationFile are those of a pgwire.Connector.
	authPolicy     pgwire.AuthPolicy
	revocationFile string
	// testLogin makes the session load the configured libraries, as a client's session does. See noLibraries.
	testLogin bool
	// onlySamples is set by forSamples.
	onlySamples bool
	// isStopping reports whether the server is known to be shutting down.
	isStopping func() bool
	// mayBeStandby reports whether replay may hold locks on the server, so that queries need standbyLockTimeout. Only
	// the endpoint of a remote server may leave it nil.
	mayBeStandby func() bool
	// programs provides the server's version. Peers have the same major version as the local server.
	programs *proc.Runner
	// timeout bounds each query. It may change.
	timeout func() time.Duration
}

// newEndpoint returns an endpoint with the fields that all servers have in common.
func newEndpoint(host, port, user string, programs *proc.Runner, timeout func() time.Duration) (endpoint, error) {
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return endpoint{}, fmt.Errorf("port %q is not a number from 0 to 65535", port)
	}
	return endpoint{
		// template1 always exists, whereas postgres may be dropped, renamed or closed to connections.
		databases: []string{"postgres", "template1"},
		programs:  programs,
		timeout:   timeout,
		config: pq.Config{
			Host:               host,
			Port:               uint16(number),
			Database:           "postgres",
			User:               user,
			Passfile:           postgresql.NoFile,
			SSLSNI:             true,
			ApplicationName:    conf.KeeperApplicationName,
			ClientEncoding:     "UTF8",
			MinProtocolVersion: "3.0",
			MaxProtocolVersion: "3.0",
		},
	}, nil
}

// localEndpoint reaches the local server through a socket.
func localEndpoint(o proc.Options, server *localServer, programs *proc.Runner) (endpoint, error) {
	e, err := newEndpoint(server.sockets.PrivateDir(), o.Port, o.Superuser, programs, server.requestTimeout)
	if err != nil {
		return endpoint{}, err
	}
	e.config.SSLMode = pq.SSLModeDisable
	e.hosts = server.sockets.Dirs
	e.passwords = server.currentPasswords
	e.dial = server.dial
	e.mayBeStandby = datadir.ConfigOf(o.DataDir).HasStandbySignal
	// The kernel has identified the server. Its pg_hba.conf may still have the superuser's previous
	// method, which the keeper must be able to replace.
	if e.authPolicy, err = pgwire.ParseAuthPolicy(conf.AnyButCleartext); err != nil {
		return endpoint{}, err
	}
	e.isStopping = func() bool {
		file, err := proc.ReadPIDFile(o.DataDir)
		return err == nil && file.Status == proc.StatusStopping
	}
	return e, nil
}

// peerEndpoint reaches another instance as the source's user.
func (c *Client) peerEndpoint(peer postgresql.Source) (endpoint, error) {
	e, err := newEndpoint(peer.Host, peer.Port, peer.User, c.local.programs, c.local.timeout)
	if err != nil {
		return endpoint{}, err
	}
	e.hosts = func() []string { return []string{peer.Host} }
	e.passwords = func() []string { return []string{peer.Password} }
	e.dial = func(ctx context.Context, host string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, peer.Port))
	}
	if e.authPolicy, err = pgwire.ParseAuthPolicy(conf.RequireAuth(peer.Method)); err != nil {
		return endpoint{}, err
	}
	e.isStopping = func() bool { return false }

	settings := peer.TLS.Settings()
	e.config.SSLMode = pq.SSLMode(settings["sslmode"])
	e.config.SSLRootCert = settings["sslrootcert"]
	e.config.SSLCert = settings["sslcert"]
	e.config.SSLKey = settings["sslkey"]
	return e, nil
}

// in returns an endpoint that connects only to the database.
func (e endpoint) in(database string) endpoint {
	e.databases = []string{database}
	return e
}

// forSamples returns an endpoint whose sessions are not audited. They must change nothing.
func (e endpoint) forSamples() endpoint {
	e.onlySamples = true
	return e
}

// once runs f on a new connection, and closes it.
func (e endpoint) once(ctx context.Context, f queryFunc) error {
	s := newSession(e)
	defer s.disconnect()
	return s.run(ctx, f)
}

// maxEarlierPasswords limits the failed logins of one connection to the local server.
const maxEarlierPasswords = 5

// localServer connects to the local postmaster, and holds the superuser's current passwords.
type localServer struct {
	dataDir string
	sockets proc.SocketLayout
	tracker *proc.Tracker

	// The timeout of a query is the higher of minTimeout and specTimeout.
	minTimeout  time.Duration
	specTimeout atomic.Int64
	// slowQueries counts the running queries of control sessions that have taken longer than lockWaitDelay.
	slowQueries atomic.Int32

	mu        sync.Mutex
	passwords []string // the newest first
}

func (l *localServer) requestTimeout() time.Duration {
	return max(l.minTimeout, time.Duration(l.specTimeout.Load()))
}

func (l *localServer) addPassword(password string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(l.passwords), func(other string) bool { return other == password })
	l.passwords = append([]string{password}, others[:min(len(others), maxEarlierPasswords)]...)
}

func (l *localServer) currentPasswords() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.passwords
}

// dial connects to the running postmaster at host. All its errors satisfy isUnreachable.
func (l *localServer) dial(ctx context.Context, host string) (conn net.Conn, err error) {
	postmaster, err := l.tracker.Running()
	switch {
	case err != nil:
	case postmaster == nil:
		err = errors.New("postgres is not running")
	default:
		conn, err = l.sockets.Dial(ctx, postmaster.PID, host)
		if err != nil && l.hasLostSockets() {
			err = &postgresql.LoginError{Failure: cluster.LoginNoSocket, Cause: err}
		}
	}
	if err != nil && !isUnreachable(err) {
		err = &net.OpError{Op: "dial", Err: err}
	}
	return conn, err
}

// hasLostSockets reports whether all socket files of the server have been removed. The server doesn't notice the
// removal. It removes the files itself only after it has announced its shutdown in postmaster.pid.
func (l *localServer) hasLostSockets() bool {
	for _, dir := range l.sockets.Dirs() {
		if _, err := os.Lstat(l.sockets.Path(dir)); !errors.Is(err, os.ErrNotExist) {
			return false
		}
	}
	file, err := proc.ReadPIDFile(l.dataDir)
	return err == nil && file.Status == proc.StatusReady
}
