// Package archive archives the WAL that a former master had not archived when it was replaced (protocol.md K18). Both
// that master and its successor do so, because either may be lost.
//
// PostgreSQL would recycle that WAL as a standby (XLogArchiveCheckDone in xlogarchive.c), and a rewind or a base backup
// would delete it. Start with Archiver.
package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// interval is the time between two passes over the backlog or over pg_wal.
	interval = time.Second
	// maxBackoff is the longest delay after a pass in which a file has failed.
	maxBackoff = 8 * time.Second
	// commandTimeout bounds one attempt to archive a file.
	commandTimeout = 5 * time.Minute
)

var (
	errArchivingOff = errors.New("archive_mode is off")
	errNoCommand    = errors.New("archive_command is empty")
)

// Backlog stores the unarchived files of each cluster; see pgwal.Backlog.
type Backlog interface {
	Keep(ctx context.Context, clusterUID string, fork wal.Fork, keepSize uint64) error
	List(clusterUID string) ([]string, error)
	Archive(ctx context.Context, clusterUID, name, command string) error
	RemoveIfEmpty(clusterUID string) error
	PrepareSegments(clusterUID string, own wal.Branch, pad bool) error
	Inherit(ctx context.Context, clusterUID string, own wal.Branch, from wal.LSN) error
	FirstUnarchived(clusterUID string, own wal.Branch) (wal.LSN, error)
}

// Options configures an Archiver.
type Options struct {
	Transitions *log.Transitions
	// Backlog may be nil. Then Keep does nothing, and Run must not be called.
	Backlog Backlog
	// Data returns the current cluster data, or nil.
	Data func() *cluster.ClusterData
	// KeeperUID is that of this keeper.
	KeeperUID func() string
	// Branch returns the history of the running instance, or the zero value.
	Branch func() wal.Branch
	// IsPrimary reports whether the instance runs as a primary.
	IsPrimary func() bool
	// Changed is notified when Status changes.
	Changed mono.Signal
}

// Archiver fills the backlog before a resync, and archives it in the background. It is safe for concurrent use.
type Archiver struct {
	opts Options

	// inheritedBy is the timeline of the primary that has taken over its predecessor's WAL. Only Run uses it.
	inheritedBy uint64

	mu             sync.Mutex
	status         cluster.ArchiveStatus
	unarchivedFrom wal.LSN
}

// New returns an Archiver. It does no I/O.
func New(o Options) *Archiver { return &Archiver{opts: o} }

// CountBacklog makes Status report the files that an earlier process has left for that cluster. The keeper calls it
// before its first heartbeat, because an operator may remove a keeper that reports none.
func (a *Archiver) CountBacklog(clusterUID string) {
	if a.opts.Backlog == nil || clusterUID == "" {
		return
	}
	names, _ := a.opts.Backlog.List(clusterUID) // Run logs the error
	a.setStatus(cluster.ArchiveStatus{Backlog: len(names)})
}

// archiveMode returns cluster.Settings.ArchiveMode, or "" if there is no cluster.
func archiveMode(cd *cluster.ClusterData) string {
	if cd == nil {
		return ""
	}
	return cd.Cluster.Spec.Settings().ArchiveMode()
}

// Keep puts the stopped instance's unarchived files up to the fork into the backlog. It doesn't wait for the archive.
// After an error the data must not be resynced.
func (a *Archiver) Keep(ctx context.Context, cd *cluster.ClusterData, fork wal.Fork) error {
	parameters, mode := cd.Cluster.Spec.Settings().PGParameters, archiveMode(cd)
	leftToStandbys := mode == "always" && parameters["archive_library"] != "" // only PostgreSQL can call a library
	if a.opts.Backlog == nil || mode == "" || leftToStandbys {
		return nil
	}

	if err := a.opts.Backlog.Keep(ctx, cd.Cluster.UID, fork, keepSize(parameters)); err != nil {
		return fmt.Errorf("keep unarchived WAL: %w", err)
	}
	return nil
}

// keepSize returns wal_keep_size in bytes, or 0 if it is invalid.
func keepSize(parameters map[string]string) uint64 {
	text := cmp.Or(parameters["wal_keep_size"], conf.DefaultKeepSize)
	size, err := wal.ParseSize(text + "MB") // the default unit
	if err != nil {
		size, _ = wal.ParseSize(text)
	}
	return size
}

// Run archives the backlog until ctx ends. It changes only the backlog, and the files in pg_wal/archive_status
// that would make PostgreSQL archive WAL past a fork or without its padding.
func (a *Archiver) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for mono.Sleep(ctx, interval) {
			a.prepareSegments(ctx)
			a.trackUnarchived(ctx)
		}
	})

	backoff := mono.Backoff{Min: interval, Max: maxBackoff}
	for mono.Sleep(ctx, backoff.Next()) {
		err := a.drain(ctx)
		a.logOutcome(ctx, "cannot archive the WAL backlog", err)
		if err == nil {
			backoff.Reset()
		}
	}
}

func (a *Archiver) prepareSegments(ctx context.Context) {
	cd, own := a.opts.Data(), a.opts.Branch()
	mode := archiveMode(cd)
	if own.Timeline == 0 || mode == "" {
		return
	}

	// The keeper archives a padded copy only where PostgreSQL would archive the original, and it can't call a library.
	parameters := cd.Cluster.Spec.Settings().PGParameters
	pad := (mode == "always" || a.opts.IsPrimary()) && parameters["archive_library"] == ""
	err := a.opts.Backlog.PrepareSegments(cd.Cluster.UID, own, pad)
	a.logOutcome(ctx, "cannot prepare WAL segments for the archiver", err)
}

// drain attempts to archive each file once, so that one which the archive refuses blocks no other. It returns the
// last failure.
func (a *Archiver) drain(ctx context.Context) (failure error) {
	cd := a.opts.Data()
	if cd == nil {
		return nil
	}
	names, err := a.opts.Backlog.List(cd.Cluster.UID)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		a.setStatus(cluster.ArchiveStatus{})
		return a.opts.Backlog.RemoveIfEmpty(cd.Cluster.UID)
	}

	status := cluster.ArchiveStatus{Backlog: len(names), Failure: a.Status().Failure}
	a.setStatus(status)
	for _, name := range names {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := a.archive(ctx, cd.Cluster.UID, name); err != nil {
			failure = err
			status.Failure = err.Error()
		} else {
			a.opts.Transitions.Logger.Info("WAL file of the backlog archived", zap.String("file", name))
			status.Backlog--
			if failure == nil { // otherwise the file that has failed is still in the backlog
				status.Failure = ""
			}
		}
		a.setStatus(status)
	}
	return failure
}

// archive archives one file with the current archive_command of its cluster.
func (a *Archiver) archive(ctx context.Context, clusterUID, name string) error {
	cd := a.opts.Data()
	if archiveMode(cd) == "" || cd.Cluster.UID != clusterUID {
		return errArchivingOff
	}
	command := cd.Cluster.Spec.Settings().PGParameters[conf.ArchiveCommand]
	if command == "" {
		return errNoCommand
	}

	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return a.opts.Backlog.Archive(ctx, clusterUID, name, command)
}

// logOutcome logs the error of a pass with the message failure, unless the previous pass has failed too.
func (a *Archiver) logOutcome(ctx context.Context, failure string, err error) {
	switch {
	case ctx.Err() != nil:
	case err != nil:
		a.opts.Transitions.LogTransition(failure, "failing", zap.WarnLevel, failure, zap.Error(err))
	default:
		a.opts.Transitions.LogTransition(failure, "", zap.InfoLevel, "")
	}
}

// Status returns what the keeper publishes.
func (a *Archiver) Status() cluster.ArchiveStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	status := a.status
	status.UnarchivedFrom = a.unarchivedFrom
	return status
}

func (a *Archiver) setStatus(status cluster.ArchiveStatus) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.status != status {
		a.status = status
		a.opts.Changed.Notify()
	}
}

// Register registers the metric of doc/reference/metrics.md, unless r is nil.
func (a *Archiver) Register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	return r.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_keeper_wal_files_backlog",
		Help: "Number of WAL files from before its last rejoin that this keeper has yet to archive.",
	}, func() float64 { return float64(a.Status().Backlog) }))
}
