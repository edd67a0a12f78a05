// Package datadir reads and changes the files of a PostgreSQL instance: it inspects the data
// directory, creates it with initdb, a restore command or a base backup, rewinds it, writes its
// configuration and gives access to its WAL. Data that is replaced is set aside, not deleted.
//
// Start with Dir. layout.go lists the files and directories that stolon adds.
package datadir

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

// Client is the part of client.Client that a Dir uses.
type Client interface {
	ConfigOutside(ctx context.Context, ownFile string) (postgresql.ExistingConfig, error)
	CheckPeerLogin(ctx context.Context, peer postgresql.Source) error
	CheckReplicationLogin(ctx context.Context, peer postgresql.Source) error
	CheckpointPeer(ctx context.Context, peer postgresql.Source) error
	PeerTablespaces(ctx context.Context, peer postgresql.Source) (locations []string, err error)
	PeerSizes(ctx context.Context, peer postgresql.Source) (map[string]uint64, error)
}

// Dir is the data directory of an instance. The methods that only read may be called concurrently
// with any other method; those that write must be called by one goroutine at a time.
type Dir struct {
	layout   layout
	external externalDirs
	tracker  *proc.Tracker
	programs *proc.Runner
	client   Client
	log      *zap.Logger

	inspectTimeout time.Duration
	inspecting     *semaphore.Weighted // held while Inspect reads the files
}

// New returns the data directory o.DataDir, which need not exist. It does no I/O.
func New(o proc.Options, tracker *proc.Tracker, programs *proc.Runner, client Client) *Dir {
	o = o.WithDefaults()
	l := layout{dataDir: o.DataDir}
	return &Dir{
		layout:         l,
		external:       externalDirs{layout: l, walParent: o.WALDir, programs: programs, log: o.Log},
		tracker:        tracker,
		programs:       programs,
		client:         client,
		log:            o.Log,
		inspectTimeout: o.RequestTimeout,
		inspecting:     semaphore.NewWeighted(1),
	}
}

// Path returns the absolute path of the data directory.
func (d *Dir) Path() string { return d.layout.dataDir }

// requireStopped returns an error that names the operation if a postmaster is running.
func (d *Dir) requireStopped(operation string) error {
	postmaster, err := d.tracker.Running()
	if err != nil {
		return err
	}
	if postmaster != nil {
		return fmt.Errorf("%s: postmaster %d is running", operation, postmaster.PID)
	}
	return nil
}

// PrepareStart checks that the stopped data directory can be started with c, cleans up after a
// crashed postmaster, and returns the major version of the data.
//
// It refuses to start a standby's data as a primary: without a promotion it would continue the
// timeline of its former primary.
func (d *Dir) PrepareStart(ctx context.Context, c conf.Config, firstStart bool) (major int, err error) {
	status, err := d.ReadFiles()
	if err != nil {
		return 0, err
	}
	if !status.Initialized {
		return 0, fmt.Errorf("%s is not a complete data directory", d.Path())
	}
	// Kubernetes applies fsGroup again whenever it mounts the volume. A failed start would be blamed on the data.
	if err := RestrictPermissions(d.layout.parent(), d.log); err != nil {
		return 0, err
	}
	// An operator may have completed a restore that was interrupted.
	if err := d.layout.markComplete(); err != nil {
		return 0, err
	}

	inRecovery := status.State == postgresql.ShutDownInRecovery || status.State == postgresql.InArchiveRecovery
	if c.Recovery == nil && status.StandbySignal && inRecovery {
		return 0, fmt.Errorf("%s belongs to a standby (%s): start it as one and promote it", d.Path(), status.State)
	}
	if firstStart {
		if err := d.external.checkNotShared(); err != nil {
			return 0, err
		}
	}
	if err := d.cleanUpAfterCrash(ctx); err != nil {
		return 0, err
	}
	if c.Recovery != nil && c.Recovery.Standby && c.Recovery.TargetTimeline == "latest" {
		err = d.removeUnusedHistoryFiles(status.CheckpointTimeline)
	}
	return status.MajorVersion, err
}

// cleanUpAfterCrash terminates the children of a dead postmaster, completes its installation of a segment, and removes
// its postmaster.pid if that would prevent a start. No postmaster may be running.
func (d *Dir) cleanUpAfterCrash(ctx context.Context) error {
	if err := d.tracker.TerminateOrphans(ctx); err != nil {
		return err
	}
	if err := d.completeInstallation(); err != nil {
		return err
	}
	return proc.RemoveStaleLockFile(d.layout.path(proc.PIDFileName), d.log)
}
