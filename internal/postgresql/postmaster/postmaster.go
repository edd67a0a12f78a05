// Package postmaster controls the PostgreSQL server process: it starts, stops, reloads and promotes
// it. A postmaster that another process has started, such as an earlier keeper, is adopted.
//
// Start with Postmaster.
package postmaster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/proc"
)

// pollInterval is how often the server's state is checked while waiting for a change.
const pollInterval = 10 * time.Millisecond

var (
	errNotRunning        = errors.New("postgres is not running")
	errCrashedInShutdown = errors.New("postgres crashed before it had written its shutdown checkpoint")
)

// Client is the part of client.Client that a Postmaster uses.
type Client interface {
	InRecovery(ctx context.Context) (bool, error)
	StartupPID(ctx context.Context) (int, error)
	Show(ctx context.Context, name string) (string, error)
	ConfigLoadedBefore(ctx context.Context, t time.Time) (bool, error)
	TerminateLaggingWALSenders(ctx context.Context, keep string) (others []int, err error)
	Suspend() (resume func())
}

// Postmaster is the server process of one data directory, whether or not it is running.
//
// Start, Reload, ReloadCertificates and Promote must be called by one goroutine at a time. The other
// methods may be called concurrently with any method.
type Postmaster struct {
	dir      *datadir.Dir
	sockets  proc.SocketLayout
	tracker  *proc.Tracker
	programs *proc.Runner
	client   Client
	log      *zap.Logger
	// commitGuard is proc.Options.CommitGuard.
	commitGuard bool

	// stderr is the captured output of the latest server whose output was captured, or nil.
	stderr atomic.Pointer[stderrTail]
	// startPending is set from a start until the server is seen to accept connections.
	startPending atomic.Bool
	// skipSharedSockets is set if the last start had a socket in a shared directory and timed out, as a start does if
	// the lock file in that directory is a FIFO.
	skipSharedSockets atomic.Bool
	certificates      certificateState
}

// New returns the postmaster of a data directory. It does no I/O.
func New(
	o proc.Options, tracker *proc.Tracker, programs *proc.Runner, dir *datadir.Dir, client Client,
) *Postmaster {
	return &Postmaster{
		dir:      dir,
		sockets:  proc.NewSocketLayout(o),
		tracker:  tracker,
		programs: programs,
		client:   client,
		log:      o.WithDefaults().Log,

		commitGuard: o.CommitGuard,
	}
}

// SelectVersion selects the programs of the data's major version, if the keeper has two installations. The selection
// applies to everything that shares the proc.Runner. See proc.Runner.Select.
func (p *Postmaster) SelectVersion(major int) { p.programs.Select(major) }

// Version returns the version of the selected server program. Once that is known, Version does no I/O.
func (p *Postmaster) Version(ctx context.Context) (major, minor int, err error) {
	return p.programs.Version(ctx)
}

// Exited returns a channel that is closed when the running postmaster exits, or nil if none is
// running.
func (p *Postmaster) Exited() <-chan struct{} {
	process, err := p.tracker.Running()
	if err != nil {
		p.log.Warn("cannot determine whether postgres is running", zap.Error(err))
	}
	if process == nil {
		return nil
	}
	return process.Exited()
}

// CheckSockets returns an error if the server is stopped and another process of this user listens on
// one of its sockets. Most likely another PostgreSQL server has the same port.
func (p *Postmaster) CheckSockets() error {
	if process, err := p.tracker.Running(); err != nil || process != nil {
		return err
	}
	return p.sockets.CheckUnused()
}

// requireRunning returns the running postmaster, or an error that names the operation.
func (p *Postmaster) requireRunning(operation string) (*proc.Process, error) {
	process, err := p.tracker.Running()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", operation, err)
	}
	if process == nil {
		return nil, fmt.Errorf("%s: %w", operation, errNotRunning)
	}
	return process, nil
}
