package execute

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// rejoiner makes the data directory that of a standby. reconcile.Next chooses the method (chooseMethod in
// reconcile/method.go), and each method has its code in one of these files:
//
//	rejoiner_inplace.go     Follow and Rewind, and the search for the end of the WAL that precedes them
//	rejoiner_crash.go       the end of the WAL and the recovery of data that has crashed as a primary
//	rejoiner_restore.go     FromBackup
//	rejoiner_basebackup.go  BaseBackup
//	rejoiner_space.go       the disk space for the last two
type rejoiner struct {
	sql interface {
		CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
	}
	dataDir     rejoinDirectory
	credentials Credentials
	archiver    Archiver
	grants      interface{ RecordAnonymous() }

	instance interface {
		launch(ctx context.Context, run reconcile.Run) error
		waitStarted(ctx context.Context, lacksWAL walShortage) error
		waitReady(ctx context.Context, lacksWAL walShortage) error
		stopAndReset(ctx context.Context) error
	}
	oldData   *oldData
	timelines timelineReader
	// withoutAside allows the old data to be removed before a base backup if both don't fit.
	withoutAside bool

	reader  *clusterview.Reader
	monitor *monitor.Monitor
	stored  *statefile.Store
	origin  originWriter
	memory  *Memory

	activity *progress.Activity
	history  *progress.History
	metrics  *progress.Metrics
	log      *zap.Logger
	clock    mono.Clock

	backups backupAttempts
}

// rejoinDirectory is the part of DataDirectory that the rejoiner uses.
type rejoinDirectory interface {
	Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
	LastWrittenSegment() (start wal.LSN, size uint64, err error)
	WALEndAtCrash(ctx context.Context, timeline uint64, recorded wal.LSN) (postgresql.WALEnd, error)
	RecoverCrash(ctx context.Context, c conf.Config, end wal.LSN, progress func(string)) error
	CheckRewind(ctx context.Context, source wal.Branch) error
	HasNoTransactions(ctx context.Context, timeline uint64, from, to wal.LSN) (bool, error)
	RemoveLeftoverFiles(ctx context.Context, timeline uint64, fork wal.LSN) (removed bool, err error)
	PrepareRewind(ctx context.Context, from postgresql.Source) error
	Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error
	CheckResyncFromBackup(tablespaces []string, inPlace bool) error
	ResyncFromBackup(ctx context.Context, command, id string, progress func(string)) error
	EstimateSpace(ctx context.Context, from postgresql.Source) (postgresql.Space, error)
	BaseBackup(ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, progress func(string)) error
	FinishBaseBackup(id string) (bool, error)
	KeepLogs(ctx context.Context) error
}

// An outcome is how an attempt with the local data or with a backup has ended.
type outcome struct {
	verdict verdict
	cause   error // nil if the attempt has succeeded
}

type verdict int

const (
	succeeded verdict = iota + 1
	// dataUnsuitable means that the method can't succeed with this data, so that the next method is tried.
	dataUnsuitable
	// mustRetry means that the host, the source or the store has failed, or that the step was canceled. Another method
	// would fail too, so the same step is repeated.
	mustRetry
)

func success() outcome               { return outcome{verdict: succeeded} }
func unsuitable(cause error) outcome { return outcome{dataUnsuitable, cause} }
func retry(cause error) outcome      { return outcome{mustRetry, cause} }

// retryIf returns success if err is nil.
func retryIf(err error) outcome {
	if err != nil {
		return retry(err)
	}
	return success()
}

// resync executes reconcile.Resync, which is one attempt with one method. If the method turns out to be unsuitable,
// resync returns nil, and reconcile.Next chooses another method. After an error the same step is retried.
//
// Only a rewind and a restore in place change the old data before the new data is complete.
func (r *rejoiner) resync(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	// Each method ends by using the DB's slot, so the master's keeper knows the DB by then (protocol.md L5).
	defer r.grants.RecordAnonymous()

	complete, err := r.resumeBaseBackup(in)
	if err != nil {
		return err
	}
	if complete {
		return r.finishResync(step.Run)
	}
	if err := r.beginResync(ctx, in, step); err != nil {
		return err
	}

	followed := in.Data.DBs[step.FollowedDB]
	from := r.credentials.AsReplication(postgresql.Source{
		Host:  followed.Status.ListenAddress,
		Port:  followed.Status.Port,
		Slot:  conf.SlotName(step.DB.UID),
		Major: in.Data.Keepers[followed.Spec.KeeperUID].Status.PostgresBinaryVersion.Maj,
		// Not the standby's name: pg_basebackup reports its flush position, and PostgreSQL would take
		// that for a synchronous standby's confirmation (ReceiveXlogStream in receivelog.c).
		ApplicationName: conf.CopyApplicationName(step.DB.UID),
	})
	if step.Method != reconcile.Follow {
		r.log.Info("syncing from followed db",
			zap.String("followedDB", step.FollowedDB), zap.String("keeper", followed.Spec.KeeperUID))
	}

	began := r.clock()
	var result outcome
	switch step.Method {
	case reconcile.Follow:
		result = r.follow(ctx, step.Run, from)
	case reconcile.Rewind:
		result = r.rewind(ctx, step, followed, from)
	case reconcile.FromBackup:
		result = r.resyncFromBackup(ctx, in, step, from)
	case reconcile.BaseBackup:
		if err = r.baseBackup(ctx, in, step, from); err != nil { // the last method is never unsuitable
			r.memory.apply(reconcile.ResyncFailed(step, err.Error()))
		}
		return err
	}

	switch {
	case result.verdict == mustRetry:
		return result.cause
	case result.verdict == dataUnsuitable && ctx.Err() != nil:
		return ctx.Err() // the cancellation may be what has made the attempt fail
	case result.verdict == dataUnsuitable:
		r.metrics.RecordResync(step.Method, false)
		r.memory.apply(reconcile.ResyncFailed(step, summarize(result.cause)))
		return nil
	}

	if err := r.finishResync(step.Run); err != nil {
		return err
	}
	r.reportResync(step, followed.Spec.KeeperUID, began)
	return nil
}

// resumeBaseBackup reports whether the data is the complete base backup of an interrupted resync, after moving the
// backup into place if necessary.
func (r *rejoiner) resumeBaseBackup(in reconcile.Input) (complete bool, err error) {
	if id := in.Stored.Rejoin.BackupID; !in.HasCompleteBackup() && in.Stored.IsCompleteBackup(id) {
		return r.dataDir.FinishBaseBackup(id)
	}
	return in.HasCompleteBackup(), nil
}

// beginResync keeps the unarchived WAL and the log, and records that the data directory is to become the step's DB. The
// keeper then publishes that DB's address, which strict access needs.
func (r *rejoiner) beginResync(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	if step.Fork != nil {
		if err := r.archiver.Keep(ctx, in.Data, *step.Fork); err != nil {
			return err
		}
	}
	hasOwnLog := !in.Stored.IsRewound() && !in.HasRestoredData()
	if step.Method != reconcile.Follow && hasOwnLog {
		if err := r.dataDir.KeepLogs(ctx); err != nil {
			r.log.Warn("cannot keep PostgreSQL's log from before the resync", zap.Error(err))
		}
	}

	log := r.log.With(zap.String("db", step.DB.UID), zap.String("method", string(step.Method)))
	if step.Cause != "" {
		log = log.With(zap.String("why", step.Cause))
	}
	log.Info("resyncing the database cluster")
	return r.origin.update(state.ResyncBegun(step.DB.UID, step.Found.Role.MustBeKept(), step.Forced))
}

// finishResync records that the data directory is now a standby's data of the DB.
func (r *rejoiner) finishResync(run reconcile.Run) error {
	r.memory.apply(reconcile.Resynced)
	r.monitor.Record(monitor.DataReplaced{})
	if err := r.origin.update(state.ResyncCompleted(run.Followed(r.stored.State().Followed))); err != nil {
		return err
	}
	if err := r.stored.Update(state.ResyncEnded); err != nil {
		return err
	}
	r.log.Info("sync succeeded", zap.String("db", run.DB.UID))
	return nil
}

// reportResync adds a successful resync to the metrics and the history. source describes the followed DB.
func (r *rejoiner) reportResync(step reconcile.Resync, source string, began mono.Time) {
	r.metrics.RecordResync(step.Method, true)

	duration := r.clock.Since(began).Round(10 * time.Millisecond)
	switch step.Method {
	case reconcile.Follow:
		closeOutage(r.memory, r.history, false) // the instance is already running
		r.history.Add(event.StandbyKeptData, "it follows "+source)
	case reconcile.Rewind:
		closeOutage(r.memory, r.history, false)
		r.history.Add(event.StandbyRewound, fmt.Sprintf("it follows %s. That took %s", source, duration))
	case reconcile.FromBackup:
		r.history.Add(event.StandbyRestored,
			fmt.Sprintf("it follows %s. That took %s, and was needed because %s", source, duration, step.Cause))
	case reconcile.BaseBackup:
		r.history.Add(event.StandbyFromBaseBackup, fmt.Sprintf("of %s in %s, because %s", source, duration, step.Cause))
	}
}

// summarize returns the message of err as one line of limited length, for the history. A program's output ends with
// its error, so the middle is left out.
func summarize(err error) string {
	const head, tail = 100, 300
	message := []rune(strings.Join(strings.Fields(err.Error()), " "))
	if len(message) <= head+tail {
		return string(message)
	}
	return string(message[:head]) + " ... " + string(message[len(message)-tail:])
}

// recordTransferProgress parses a line of output of pg_basebackup or pg_rewind.
func (r *rejoiner) recordTransferProgress(line string) {
	if done, total, ok := postgresql.ParseProgress(line); ok {
		r.activity.RecordProgress()
		r.activity.SetTransfer(&cluster.BaseBackupProgress{Done: done, Total: total})
	}
}
